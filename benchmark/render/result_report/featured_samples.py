"""Chooses the row of samples at the top of an HTML page, which readers see before they scroll.

The row has as many prompts as fit. For each prompt, it shows the sample of the base, which is the model that the others
are compared with, beside the students' samples. `choose_opening` picks the models and the prompts, and `opening_scenes`
then loads their samples. A label is the name under which the page shows a model.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ..formats.embedded_media import Shown

#: The heading of ordinary samples. It avoids the word "typical", which reports use for a mean of the optical flow.
ORDINARY = "Near the median"
ROW_ASPECT = 7.4  # the greatest width of the row's samples together, over their height
MAX_PROMPTS = 4
MAX_MODELS = 6
MAX_IMAGES = 4  # of one model for one prompt; they share the room of one sample


@dataclass(frozen=True)
class Scene:
    """One prompt in the row: the `reason` why it is shown, its text, and its samples by the model's label."""

    reason: str
    prompt: str
    samples: Mapping[str, Sequence[Shown]]

    @property
    def aspect(self) -> float:
        """The width of all models' samples together, over their height."""
        return sum(samples[0].width / samples[0].height for samples in self.samples.values())


@dataclass(frozen=True)
class Opening:
    """The plan of the row: the `labels` of the models to show, and the `reasons` to show each prompt, by prompt id."""

    labels: Sequence[str]
    reasons: Mapping[str, str]


def choose_opening(
    saved: Mapping[str, SavedResult], ordinary: Sequence[str], evidence: Mapping[str, str], failed: str
) -> Opening:
    """Choose the models and the prompts of the row. `saved` has the results by label, with the base first.

    `failed` is the label of a model with faults. `evidence` has the prompts that show these faults, as prompt id -> a
    description of the fault, and the row begins with them. `ordinary` has the ids of prompts with values near the
    median, which fill the row up to MAX_PROMPTS. If there are none, the base's first prompts fill it.
    """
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
    """Return a scene for each prompt of the `opening`, as far as they fit into the row.

    `show(label, prompt id)` loads a model's samples of a prompt. A model is left out if its files cannot be read,
    as when a result was stored without its samples.
    """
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
    """Return one clip of each model, or equally many images of each. Seeds that more models have are preferred."""
    all_samples = list(chain.from_iterable(by_label.values()))
    models_by_seed = Counter(sample.seed for sample in all_samples)
    has_clips = any(sample.strip for sample in all_samples)  # only a clip has a strip of frames
    count = 1 if has_clips else min(MAX_IMAGES, *map(len, by_label.values()))
    matched = {}
    for label, samples in by_label.items():
        matched[label] = sorted(samples, key=lambda sample: (-models_by_seed[sample.seed], sample.seed))[:count]
    return matched


def _labels_to_show(saved: Mapping[str, SavedResult], failed: str) -> list[str]:
    """Return the labels of up to MAX_MODELS models: the base, the student that `failed`, and then the other students.

    Undistilled baselines, which are teachers sampled with few steps, are only shown if there is no student.
    """
    base, *others = saved
    students = [label for label in others if not is_undistilled(saved[label].result)]
    students.sort(key=lambda label: label != failed)
    return [base, *(students or others)][:MAX_MODELS]
