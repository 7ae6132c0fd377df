"""The first step of a comparison: reads two results, and lines up each metric's values prompt by prompt.

`align` returns an `Aligned`, which is all that judge.py needs. `align_saved` has the steps.

The base may be a baseline that `pdmd compare --accept` has stored (compare/accept.py). The student is then lined up
with the project's first baseline too, so that small losses cannot add up unnoticed. A baseline's folder has:

    BASELINE/result.json    today's baseline, which is the base
    BASELINE/first/         the first baseline; absent while today's baseline is itself the first
    BASELINE/earlier/NAME/  each other baseline that has been replaced
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pdmd.errors import UserError

from ...results.saved import FIRST_BASELINE, SavedResult, locate, read_saved
from ...results.seal import FIRST_RESULT, changed_files
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .comparable import check_comparable
from .measure_again import NO_OPTIONS, NetworkOptions, measure_outdated_again
from .motion_values import with_motion_corrected
from .notes import notes_and_background
from .over_seeds import values_by_seed
from .pair_metrics import pair_all
from .same_measuring import check_measuring


def align(
    base_path: Path, student_path: Path, same_noise: bool = True, options: NetworkOptions = NO_OPTIONS
) -> Aligned:
    """Read and line up the results of the base and the student. Each path is a result.json or its folder.

    `same_noise` demands that both models started from the same noise, that is, with the same seeds. The user turns it
    off with --other-noise. The `options` say which networks are waived, and where to find the others.

    Raises UserError if a result is incomplete, or if the two cannot be compared.
    """
    base, student = read_saved(base_path), read_saved(student_path)
    aligned = align_saved(base, student, same_noise, options=options)
    return with_first_baseline(aligned, student, options)


@dataclass(frozen=True)
class Aligned:
    """Two results that are ready to be judged.

    results     the base and the student, with their samples paired
    values      the paired values of each metric that both results have
    notes       lines that name the samples that were left out or look wrong
    background  lines that say how the other samples were compared and corrected
    first       the student's alignment with the first baseline, or the reason why the two cannot be compared; None if
                no first baseline is kept
    """

    results: AlignedResults
    values: Sequence[PairedValues]
    notes: Sequence[str]
    background: Sequence[str]
    first: Aligned | str | None = None


def align_saved(
    base: SavedResult,
    student: SavedResult,
    same_noise: bool,
    by_prompt: bool = True,
    options: NetworkOptions = NO_OPTIONS,
) -> Aligned:
    """Line up two results that are already loaded. Raises UserError if they cannot be compared.

    `by_prompt` is off only for a table of several models (`judge_all`), which prints the results' stored means side by
    side. That adds one demand: those means must be over samples of the same size and frame rate.
    """
    results = check_comparable(base, student, same_noise, by_prompt)
    results = replace(results, waived_networks=options.waived)
    results = measure_outdated_again(results, options)  # slow, but only if a metric's two versions differ
    check_measuring(results.base, results.student)  # once more, for the values that have just been measured
    return with_values(results)


def with_values(results: AlignedResults) -> Aligned:
    """Pair each metric's values, for two results that are known to be comparable."""
    all_values = pair_all(results)
    all_values, grain_notes = with_motion_corrected(all_values, results)
    if results.is_over_seeds:
        by_seed = values_by_seed(results)
        all_values = [replace(each, clips=None if each.problem else by_seed.get(each.metric)) for each in all_values]

    notes, background = notes_and_background(results, all_values, grain_notes)
    return Aligned(results, all_values, notes, background)


def with_first_baseline(aligned: Aligned, student: SavedResult, options: NetworkOptions) -> Aligned:
    """Return `aligned` with its field `first` filled in, if the base has a first baseline.

    `student` is the result as it was read, since pairing with the base may have renamed the samples in `aligned`.
    """
    base = aligned.results.base
    folder = base.path.parent / FIRST_BASELINE
    if change := changed_files(base).get(FIRST_RESULT):
        return replace(aligned, first=f"{base.path.parent / FIRST_RESULT} {change}")
    if not locate(folder).is_file():
        return aligned
    try:
        first = read_saved(folder)
        # The seeds may have changed since the first baseline, if the user accepted a result with --other-noise.
        against_first = align_saved(first, student, same_noise=False, options=options)
    except UserError as error:
        return replace(aligned, first=str(error))
    return replace(aligned, first=against_first)
