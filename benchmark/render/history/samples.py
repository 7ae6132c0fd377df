"""Loads one prompt's samples from the results of a history, so that the page can show how they changed."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from pdmd.errors import UserError, suggest

from ...results.saved import SavedResult, read_saved
from ...results.values import values
from ...samples.preview import evenly
from ..formats.embedded_media import clip_preview, image_preview
from .points import Point

MAX_RESULTS, MAX_SEEDS = 8, 4  # that the page shows
PREVIEW_SIDE = 360  # pixels: the largest short side of a sample


@dataclass(frozen=True)
class PromptSamples:
    """One prompt's samples in a few results of a history.

    id, text  of the prompt
    rows      the page has a row for each of these points, with the data URLs of the point's samples by seed
    """

    id: str
    text: str
    rows: Sequence[tuple[Point, Mapping[str, str]]]


def samples_by_suite(by_suite: Mapping[str, Sequence[Point]], prompt_id: str | None) -> dict[str, PromptSamples]:
    """Return the samples of a prompt, for each suite that has them. The default is the prompt that changed most.

    Raises UserError if no result has the prompt `prompt_id`, or none has its samples.
    """
    samples = {}
    known_ids: set[str] = set()
    for suite, points in by_suite.items():
        results = [(point, read_saved(point.path)) for point in points if point.path]  # a replaced baseline has none
        for _, saved in results:
            known_ids.update(saved.by_prompt)
        if suite_samples := _samples_of(results, prompt_id):
            samples[suite] = suite_samples
    if prompt_id and prompt_id not in known_ids:
        raise UserError(f"--prompt {prompt_id}: no result has it; {suggest(prompt_id, sorted(known_ids))}")
    if prompt_id and not samples:
        raise UserError(f"--prompt {prompt_id}: a baseline has no clips or images; also name the results of pdmd bench")
    return samples


def _samples_of(results: Sequence[tuple[Point, SavedResult]], prompt_id: str | None) -> PromptSamples | None:
    """Return a prompt's samples in one suite, or None if no result has them.

    Of a long history, only MAX_RESULTS results are used, `evenly` spaced from the first to the last.
    """
    with_files = [(point, saved) for point, saved in results if point.metrics and _has_files(saved)]
    if not with_files:
        return None
    if not prompt_id:
        prompt_id = _most_changed_prompt([saved for _, saved in evenly(with_files, MAX_RESULTS)])
    with_prompt = [(point, saved) for point, saved in with_files if prompt_id in saved.by_prompt]
    if not with_prompt:
        return None
    rows = [(point, _previews(saved, prompt_id)) for point, saved in evenly(with_prompt, MAX_RESULTS)]
    _, earliest = with_prompt[0]
    return PromptSamples(id=prompt_id, text=earliest.first("prompt")[prompt_id], rows=rows)


def _has_files(saved: SavedResult) -> bool:
    return any(row["file"] and (saved.home / row["file"]).exists() for row in saved.items)


def _most_changed_prompt(results: Sequence[SavedResult]) -> str:
    """Return the id of the prompt whose value varies most between the results.

    The candidates are the prompts of the earliest result, and the value is that of its first metric.
    """
    metric = results[0].result.metrics[0].name
    by_prompt: dict[str, list[float]] = {}
    for saved in results:
        if saved.result.has_prompts and saved.result.metric(metric):
            for prompt_id, mean in values(saved, metric).means.items():
                by_prompt.setdefault(prompt_id, []).append(mean)
    ranges = {prompt_id: max(means) - min(means) for prompt_id, means in by_prompt.items()}
    return max(results[0].by_prompt, key=lambda prompt_id: ranges.get(prompt_id, 0))


def _previews(saved: SavedResult, prompt_id: str) -> dict[str, str]:
    """Return a small copy of each readable sample of a prompt, as a data URL, by seed."""
    by_seed = {}
    for row in saved.by_prompt[prompt_id][:MAX_SEEDS]:
        with suppress(UserError, OSError, ValueError):
            file = saved.file_of(row)
            preview = image_preview if row["frames"] == "1" else clip_preview
            by_seed[row["seed"]] = preview(file, PREVIEW_SIDE)
    return by_seed
