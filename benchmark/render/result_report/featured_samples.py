"""Chooses the opening of an HTML page: the samples at its top, which show what the headline is about.

The opening consists of scenes. A scene shows one prompt, with the base before the students. It has one of three
layouts:

    SEEDS         a row for each model and a column for each seed, which shows a loss of diversity
    OVER_TIME     a row for each model and a column for each moment of its clip, which shows decay
    SIDE_BY_SIDE  one large sample of each model. As many such scenes as fit share one row
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain

from pdmd.errors import UserError

from ...artefacts.faults import DRIFTING
from ...judging.decaying_clips import duration_of
from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ...samples.preview import STRIP, evenly, preview_of
from ...suites import DIVERSITY
from ..formats.embedded_media import (
    IMAGE_SIDE,
    PageMedia,
    SamplesByModel,
    Shown,
    estimator_for_pictures,
    load_sample,
    picture_uri,
)
from .visible_artefacts import ArtefactTable

#: The heading of ordinary samples. It avoids the word "typical", which reports use for a mean of the optical flow.
ORDINARY = "Near the median"
SEEDS, OVER_TIME, SIDE_BY_SIDE = "seeds", "over-time", "side-by-side"
#: The greatest width of a row of samples, over their height. Tiny samples can be judged at a lower height.
ROW_ASPECT, SMALL_ROW_ASPECT = 3.6, 6.0
MAX_PROMPTS = 4
MAX_MODELS = 6
MAX_SEEDS, MAX_SMALL_SEEDS = 4, 8  # the columns of the layout SEEDS, and its columns if the samples are tiny

Row = Mapping[str, str]  # a sample's row of items.csv


@dataclass(frozen=True)
class Scene:
    """One prompt of the opening: the `reason` why it is shown, its text, and its samples by the model's label."""

    layout: str
    reason: str
    id: str
    prompt: str
    samples: SamplesByModel

    @property
    def is_small(self) -> bool:
        return all(samples[0].small for samples in self.samples.values())

    @property
    def aspect(self) -> float:
        """The width of one sample of each model together, over their height."""
        return sum(samples[0].width / samples[0].height for samples in self.samples.values())


@dataclass(frozen=True)
class Opening:
    """The plan of the opening: the `labels` of the models to show, and the `reasons` to show each prompt, by prompt id.

    If a student decays, `decaying` has the reason to show its worst clip over time, by that clip's prompt id.
    """

    labels: Sequence[str]
    reasons: Mapping[str, str]
    decaying: Mapping[str, str] = field(default_factory=dict)


def choose_opening(
    results: Mapping[str, SavedResult],
    ordinary: Sequence[str],
    artefacts: ArtefactTable,
    evidence: Mapping[str, str],
    failed: str,
) -> Opening:
    """Choose the models and the prompts of the opening.

    `failed` is the label of a model with faults. `evidence` has the prompts that show these faults, as prompt id -> a
    description of the fault, and the opening begins with them. `ordinary` has the ids of prompts with values near the
    median, which fill it up to MAX_PROMPTS. If there are none, the base's first prompts fill it.
    """
    labels = _labels_to_show(results, failed)
    whose = f", in {failed}" if len(labels) > 2 else ""
    reasons = {prompt_id: reason + whose for prompt_id, reason in evidence.items()}
    for prompt_id in ordinary or results[labels[0]].by_prompt:
        if len(reasons) == MAX_PROMPTS:
            break
        reasons.setdefault(prompt_id, ORDINARY if ordinary else "Example")

    decaying = {}
    for description, count in artefacts.columns.get(failed, {}).items():
        if count.name == DRIFTING and count.stands_out and count.prompts:
            decaying = {count.prompts[0]: f"Clips that {description}{whose}"}
    return Opening(labels, reasons, decaying)


def _labels_to_show(results: Mapping[str, SavedResult], failed: str) -> list[str]:
    """Return the labels of up to MAX_MODELS models: the base, the student that `failed`, and then the other students.

    Undistilled teachers are only shown if there is no student.
    """
    base, *others = results
    students = [label for label in others if not is_undistilled(results[label].result)]
    students.sort(key=lambda label: label != failed)
    return [base, *(students or others)][:MAX_MODELS]


def opening_scenes(results: Mapping[str, SavedResult], opening: Opening, media: PageMedia) -> list[Scene]:
    """Return the scenes of the `opening`, and take their room from `media`.

    Frames over time follow the other scenes. They replace scenes of single clips if the decay is the first reason.
    """
    models = {label: results[label] for label in opening.labels}
    over_time = []
    for prompt_id, reason in opening.decaying.items():
        scene = _over_time(models, prompt_id, reason)
        if scene and media.add_pictures(scene.samples):
            over_time.append(scene)
    decay_leads = bool(over_time) and next(iter(opening.reasons), None) in opening.decaying
    if decay_leads and _suite_of(models) != DIVERSITY.name:
        return over_time

    scenes: list[Scene] = []
    for prompt_id, reason in opening.reasons.items():
        scene = _scene(models, prompt_id, reason)
        if scene is None or not media.add_pictures(scene.samples):
            continue
        scenes.append(replace(scene, samples=media.with_videos(scene.samples)))
        width_with_one_more = (len(scenes) + 1) * scene.aspect
        if scene.layout == SEEDS or width_with_one_more > (SMALL_ROW_ASPECT if scene.is_small else ROW_ASPECT):
            break
    return [*scenes, *over_time]


def _suite_of(models: Mapping[str, SavedResult]) -> str:
    return next(iter(models.values())).result.suite


def _scene(models: Mapping[str, SavedResult], prompt_id: str, reason: str) -> Scene | None:
    """Return a prompt's scene without videos, or None if none of its samples can be read.

    Several seeds are shown if the samples are images, or if the suite is about diversity. A model is left out if its
    files cannot be read, as when a result was stored without its samples.
    """
    rows = _shared_seeds_first(models, prompt_id)
    all_rows = list(chain.from_iterable(rows.values()))
    are_images = all(row["frames"] == "1" for row in all_rows)
    has_seeds = any(len(of_model) > 1 for of_model in rows.values())
    shows_seeds = has_seeds and (are_images or _suite_of(models) == DIVERSITY.name)

    samples = {}
    for label, of_model in rows.items():
        if readable := _readable_samples(models[label], of_model, shows_seeds):
            samples[label] = readable
    if not samples:
        return None
    count = min(map(len, samples.values()))  # one image beside four would look like a collapse
    samples = {label: of_model[:count] for label, of_model in samples.items()}
    return Scene(SEEDS if count > 1 else SIDE_BY_SIDE, reason, prompt_id, all_rows[0]["prompt"], samples)


def _shared_seeds_first(models: Mapping[str, SavedResult], prompt_id: str) -> dict[str, list[Row]]:
    """Return the rows of a prompt's samples by label, beginning with the seeds that the most models have."""
    rows: dict[str, list[Row]] = {}
    for label, entry in models.items():
        rows[label] = [row for row in entry.by_prompt.get(prompt_id, []) if row["file"] and row["frames"] != "0"]
    models_by_seed = Counter(row["seed"] for row in chain.from_iterable(rows.values()))
    for of_model in rows.values():
        of_model.sort(key=lambda row: (-models_by_seed[row["seed"]], len(row["seed"]), row["seed"]))  # 9 before 10
    return rows


def _readable_samples(saved: SavedResult, rows: Sequence[Row], shows_seeds: bool) -> list[Shown]:
    """Load the first readable sample of these `rows`, or as many as fill a row if the scene `shows_seeds`."""
    # The flow is not shown here. But the gallery shows it for a single seed, and then finds these pictures cached.
    estimator = estimator_for_pictures(saved.result) if len(rows) == 1 else None
    samples = []
    for row in rows:
        sample = load_sample(saved.home, row, estimator, IMAGE_SIDE // 2 if shows_seeds else IMAGE_SIDE)
        if sample.problem:
            continue
        samples.append(sample.without_strips())
        if not shows_seeds or len(samples) >= (MAX_SMALL_SEEDS if sample.small else MAX_SEEDS):
            break
    return samples


def _over_time(models: Mapping[str, SavedResult], prompt_id: str, reason: str) -> Scene | None:
    """Return the scene with some frames of each model's clip for a prompt, or None if no such clip can be read."""
    samples, text = {}, ""
    for label, rows in _shared_seeds_first(models, prompt_id).items():
        frames = _frames_of(models[label], rows[0]) if rows else []
        if frames:
            samples[label], text = frames, rows[0]["prompt"]
    return Scene(OVER_TIME, reason, prompt_id, text, samples) if samples else None


def _frames_of(saved: SavedResult, row: Row) -> list[Shown]:
    """Return evenly spaced frames of a clip, each with its `moment`. Return [] if the clip cannot be read."""
    try:
        preview = preview_of(saved.file_of(row))
    except UserError:
        return []  # the page's gallery says why the clip cannot be shown
    duration, unit = duration_of(row)
    frames = []
    for index, frame in zip(evenly(range(preview.length), STRIP), preview.strip, strict=True):
        moment = f"{duration * index / preview.length:.1f} s" if unit == "second" else f"frame {index}"
        picture = picture_uri(frame)
        frames.append(Shown(row["seed"], preview.width, preview.height, picture, file=row["file"], moment=moment))
    return frames
