"""The row of samples on a page's first screen: as many prompts as fit, each with base and students side by side."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ..formats.embedded_media import Shown

ORDINARY = "Near the median"  # the heading of ordinary samples; "typical" names a row of the flow
ROW_ASPECT = 7.4  # the greatest width of the row's samples together, over their height
MAX_PROMPTS = 4
MAX_MODELS = 6
MAX_IMAGES = 4  # of one model for one prompt; they share the room of one sample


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


@dataclass(frozen=True)
class Opening:
    """What a page opens with: the `labels` of the models, and by prompt id the `reasons` to show each prompt."""

    labels: Sequence[str]
    reasons: Mapping[str, str]


def choose_opening(
    saved: Mapping[str, SavedResult], ordinary: Sequence[str], evidence: Mapping[str, str], failed: str
) -> Opening:
    """Choose the prompts that open a page: any `evidence` against the model labelled `failed`, and then the first
    `ordinary` prompts. Without ordinary prompts, the base's first prompts are shown."""
    labels = _labels_to_show(saved, failed)
    has_several_students = len(labels) > 2
    reasons = {}
    for prompt_id, reason in evidence.items():
        reasons[prompt_id] = f"{reason}, in {failed}" if has_several_students else reason
    for prompt_id in ordinary or saved[labels[0]].by_prompt:
        if len(reasons) == MAX_PROMPTS:
            break
        reasons.setdefault(prompt_id, ORDINARY if ordinary else "Example")
    return Opening(labels, reasons)


def opening_scenes(
    saved: Mapping[str, SavedResult], opening: Opening, show: Callable[[str, str], Sequence[Shown]]
) -> list[Scene]:
    """The scenes that fit into the row. `show` returns the samples for a label and an id. A model whose files are gone,
    as a baseline's are, is left out."""
    scenes: list[Scene] = []
    for prompt_id, reason in opening.reasons.items():
        samples = {}
        for label in opening.labels:
            readable = [sample for sample in show(label, prompt_id) if not sample.problem]
            if readable:
                samples[label] = readable
        if not samples:
            continue
        first_label = next(iter(samples))
        text = saved[first_label].by_prompt[prompt_id][0]["prompt"]
        scenes.append(Scene(reason, text or prompt_id, _matching_samples(samples)))
        width_with_one_more = (len(scenes) + 1) * scenes[-1].aspect
        if width_with_one_more > ROW_ASPECT:
            break
    return scenes


def _matching_samples(by_label: Mapping[str, Sequence[Shown]]) -> dict[str, list[Shown]]:
    """One clip or equally many images of each model, from the seeds that most models have."""
    all_samples = list(chain.from_iterable(by_label.values()))
    models_by_seed = Counter(sample.seed for sample in all_samples)
    has_clips = any(sample.strip for sample in all_samples)  # only a clip has a strip of frames
    count = 1 if has_clips else min(MAX_IMAGES, *map(len, by_label.values()))
    matched = {}
    for label, samples in by_label.items():
        matched[label] = sorted(samples, key=lambda sample: (-models_by_seed[sample.seed], sample.seed))[:count]
    return matched


def _labels_to_show(saved: Mapping[str, SavedResult], failed: str) -> list[str]:
    """The base, the student that `failed`, and the next students. Undistilled baselines only stand in for students."""
    base, *others = saved
    students = [label for label in others if not is_undistilled(saved[label].result)]
    students.sort(key=lambda label: label != failed)
    return [base, *(students or others)][:MAX_MODELS]
