"""The row of samples on a page's first screen: as many prompts as fit, each with base and students side by side."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from ..results.saved import SavedResult
from .exhibits import Shown
from .markdown import is_untrained

ROW_ASPECT = 7.4  # the greatest width of the row's samples together, over their height
MAX_PROMPTS = 4
MAX_MODELS = 6
GRID_IMAGES = 4  # a prompt with this many images shows them as a square; otherwise it shows its first sample


@dataclass(frozen=True)
class Scene:
    """A prompt, the `reason` why it is shown, and its samples by the model's label."""

    reason: str
    prompt: str
    samples: Mapping[str, Sequence[Shown]]

    @property
    def aspect(self) -> float:
        """The width of all models' samples together, over their height."""
        return sum(samples[0].width / samples[0].height for samples in self.samples.values())


def opening_scenes(
    saved: Mapping[str, SavedResult], reasons: Mapping[str, str], show: Callable[[str, str], Sequence[Shown]]
) -> list[Scene]:
    """The scenes of the first prompts in `reasons`, which is by id. `show` returns the samples for a label and an id.
    A model whose files are gone, as a baseline's are, is left out."""
    scenes: list[Scene] = []
    for key, reason in reasons.items():
        samples = {}
        for label in _labels_to_show(saved):
            readable = [sample for sample in show(label, key) if not sample.problem]
            is_grid = len(readable) >= GRID_IMAGES and not readable[0].strip
            if readable:
                samples[label] = readable[: GRID_IMAGES if is_grid else 1]
        if not samples:
            continue
        rows = saved[next(iter(samples))].by_prompt[key]
        scenes.append(Scene(reason, rows[0]["prompt"] or key, samples))
        if (len(scenes) + 1) * scenes[-1].aspect > ROW_ASPECT:
            break
    return scenes


def _labels_to_show(saved: Mapping[str, SavedResult]) -> list[str]:
    """The base and the first students. Undistilled baselines are only shown if there is no student."""
    base, *others = saved
    students = [label for label in others if not is_untrained(saved[label].result)]
    return [base, *(students or others)][:MAX_MODELS]
