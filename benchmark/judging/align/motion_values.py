"""Corrects the paired values of the metrics of motion, so that only motion which a viewer sees is compared.

    optical flow    slow drift is ignored, the two sides' grain is made equal, and tiny flows get a floor
    steadiness      slow drift is ignored
    subject_motion  see subjects.py; the metric is dropped if only the camera moves

`corrected(before, after, rule, note)` returns `after`, with a record of what the rule has changed for the report.
"""

from collections.abc import Sequence
from dataclasses import replace

from ..corrections import Rule
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .corrected_values import ON_FLOOR, corrected
from .equal_noise import under_equal_noise
from .subjects import compared_subject_motion


def with_motion_corrected(
    stored: Sequence[PairedValues], results: AlignedResults
) -> tuple[list[PairedValues], list[str]]:
    """Return the `stored` values of all metrics with those of motion corrected, and the notes on grainy clips."""
    all_values: list[PairedValues] = []
    grain_notes: list[str] = []
    for values in stored:
        values = replace(values, same_files=results.same_files)
        if values.is_flow:
            measured, values = values, _without_slow_drift(values, results)
            if not results.base.result.is_toy_world:  # its clips have no grain
                values, grain_notes = under_equal_noise(values, results)
            values = _with_measured_means(values, measured.of_prompts(values.ids))
            all_values.append(corrected(values, replace(values, has_floor=True), Rule.FLOOR, ON_FLOOR))
        elif values.quantity == "steadiness":
            all_values.append(_without_slow_drift(values, results))
        elif results.is_subject_motion(values.metric):
            subjects = compared_subject_motion(_with_measured_means(values, values), results)
            if subjects:
                all_values.append(subjects)
        else:
            all_values.append(values)
    return all_values, grain_notes


def _with_measured_means(values: PairedValues, measured: PairedValues) -> PairedValues:
    """Return the values with both sides' `measured` means, from before a correction adjusts one side to the other."""
    if not measured.ids:
        return values
    return replace(values, measured_means=(float(measured.base.mean()), float(measured.student.mean())))


def _without_slow_drift(values: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values with the prompts marked in which no clip of either side does more than drift slowly. These
    count as no loss or gain."""
    nearly_still = set(results.base_samples.prompts.tolist())
    for samples in results.samples:
        nearly_still -= set(samples.prompts[~samples.nearly_still].tolist())
    note = f"in {len(nearly_still)} of the prompts, both sides drift too slowly for anybody to see"
    return corrected(values, replace(values, nearly_still=frozenset(nearly_still)), Rule.SLOW_DRIFT, note)
