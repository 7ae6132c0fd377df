"""Pairs the values of one metric that two results have stored in their CSV files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set

import numpy as np

from pdmd.errors import listed

from ...results.judging import is_custom, judging_of
from ...results.saved import Key
from ...results.stored_user_metrics import user_metrics_of
from ...results.values import prompt_means, without_blank
from ..paired_tests import PairedValues
from .aligned_results import AlignedResults
from .missing_values import explain_missing_values


def pair_values(results: AlignedResults, metric: str, recomputed: Set[str] = frozenset()) -> PairedValues:
    """Return each prompt's mean of a stored metric in the base and in the student, in the order of the base's prompts.

    A prompt counts if it has a value on both sides, and if its samples have the same format (size and frame rate).
    The returned object notes harmless gaps in `left_out`. Serious gaps become its `problem`, which fails the gate.

    `recomputed` names the prompts whose values the caller will compute again from single samples.
    """
    base_column, student_column = without_blank(results.base, metric), without_blank(results.student, metric)
    base_values, student_values = results.in_both(base_column.samples, student_column.samples)
    base_means, student_means = prompt_means(base_values), prompt_means(student_values)
    shared = [prompt for prompt in base_means if prompt in student_means]
    ids = tuple(prompt for prompt in shared if prompt not in results.other_format)

    user_spec = user_metrics_of(results.student.result).get(metric)
    gaps, left_out = explain_missing_values(results, metric, base_column, student_column, user_spec)
    availability = results.availability(metric)
    problem = availability.why_incomparable or _why_gate_fails(results, gaps, shared)
    if availability.has_other_code:  # values from different code are not paired at all
        ids = ()

    if not is_custom(results.base.result, metric):  # a user's metric is judged on all samples
        ids, notes = _without_black_images(results, ids)
        left_out += notes
        if results.ruined_in_base:  # a ruined sample cannot serve as a reference, so its pair is skipped
            skipped = _keys_with_ruined_base(results, ids, recomputed)
            base_means, student_means = _means_without(skipped, base_values), _means_without(skipped, student_values)
            ids = tuple(prompt for prompt in ids if prompt in base_means and prompt in student_means)
            if recomputed or not skipped.isdisjoint(base_values):
                files = listed([*results.ruined_in_base.values()])
                left_out.append(f"pairs in which the base is noise or blank: {files}")

    base_metric = results.base.result.metric(metric)
    assert base_metric is not None
    return PairedValues(
        metric=metric,
        direction=base_metric.direction,
        base=np.array([base_means[prompt] for prompt in ids]),
        student=np.array([student_means[prompt] for prompt in ids]),
        ids=ids,
        unit=base_metric.unit,
        problem=problem,
        scale_name=judging_of(metric, results.base.result, results.student.result).scale,
        left_out=tuple(left_out),
        user_spec=user_spec,
    )


def _why_gate_fails(results: AlignedResults, gaps: list[str], shared: Sequence[str]) -> str | None:
    """Return why a metric's values are too incomplete to be judged, or None if they are not.

    `gaps` describes the serious gaps in its values, and `shared` has the prompts with a value on both sides.
    """
    other_formats = [results.other_format[prompt] for prompt in shared if prompt in results.other_format]
    both_made_by_pdmd = not (results.base.is_from_another_tool or results.student.is_from_another_tool)
    problems = gaps + other_formats if both_made_by_pdmd else gaps  # other tools' samples may differ in format
    if problems:
        return listed(problems, "; ")
    if len(other_formats) == len(shared):
        return "no prompt has it on both sides"
    return None


def _without_black_images(results: AlignedResults, ids: tuple[str, ...]) -> tuple[tuple[str, ...], list[str]]:
    """Return the prompts whose values no black image distorts, and a note if that leaves any out.

    All prompts stay if fewer than two would remain.
    """
    undistorted = tuple(prompt for prompt in ids if prompt not in results.averaged_with_black)
    if 2 <= len(undistorted) < len(ids):
        return undistorted, ["prompts whose values include black images"]
    return ids, []


def _keys_with_ruined_base(results: AlignedResults, ids: Sequence[str], recomputed: Set[str]) -> set[Key]:
    """Return the keys of the values to skip because a sample of the base is noise or blank.

    For example, if the base's sample ("m003", "1") is noise, that key is skipped. The prompt's diversity was computed
    with that sample, so the key of the whole prompt, ("m003", ""), is skipped too.

    The value of a whole prompt stays if the caller will replace it anyway (`recomputed`). All values of whole prompts
    stay if skipping them would lose more than half of the prompts `ids`.
    """
    skipped = set(results.ruined_in_base)
    whole_prompts = {(prompt, "") for prompt, _ in skipped if prompt in ids and prompt not in recomputed}
    if 2 * len(whole_prompts) <= len(ids):
        skipped |= whole_prompts
    return skipped


def _means_without(skipped: Set[Key], values: Mapping[Key, float]) -> dict[str, float]:
    return prompt_means({key: value for key, value in values.items() if key not in skipped})
