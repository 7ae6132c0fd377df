"""The first step of a comparison: reads two results, and lines up each metric's values prompt by prompt.

`align` returns an `Aligned`, which is all that judge.py needs. The steps are in `align_saved`:

1. Pair the samples of the base and the student, and refuse results that did not measure the same thing.
2. Pair each metric's values. The metrics of motion are then corrected (motion_values.py). For an interval over seeds,
   this step is repeated for single clips.
3. Write the notes that tell the user how the samples were paired, and which were left out (notes.py).
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.outputs import is_set_aside

from ...results.saved import FIRST_BASELINE, SavedResult, locate, read_saved
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .comparable import check_comparable
from .corrected_values import notes_on_moved_figures
from .measure_again import NO_OPTIONS, NetworkOptions, with_same_versions
from .motion_values import values_by_clip, with_motion_corrected
from .notes import background_of, notes_on
from .pair_metrics import pair_all
from .same_measuring import check_measuring


def align(baseline: Path, new: Path, same_noise: bool = True, options: NetworkOptions = NO_OPTIONS) -> Aligned:
    """Read and line up the results of the base (`baseline`) and the student (`new`).

    Each path is a result.json or its folder. With `same_noise`, both must have been sampled with the same seeds. The
    `options` only matter if samples have to be measured again (measure_again.py).

    Raises UserError if a result is incomplete, or if the two cannot be compared.
    """
    base, student = read_saved(baseline), read_saved(new)
    return with_first_baseline(align_saved(base, student, same_noise, options=options), student, options)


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

    Turn `by_prompt` off to compare the two results' means instead of single prompts. The means must then be over
    samples of the same size and frame rate.
    """
    results = replace(check_comparable(base, student, same_noise, by_prompt), waived_networks=options.waived)
    results = with_same_versions(results, options)
    check_measuring(results.base, results.student)  # also what has just been measured again
    all_values, noise_notes = with_motion_corrected(pair_all(results), results)
    if results.is_over_seeds:
        clips = values_by_clip(results, [values.metric for values in all_values if not values.problem])
        all_values = [replace(values, clips=clips.get(values.metric)) for values in all_values]

    notes, background = list(notes_on(results, all_values)), [*noise_notes, *background_of(results, all_values)]
    # A correction that has moved a figure far gets a longer note, with the uncorrected figure, in place of its own.
    longer_notes = notes_on_moved_figures(all_values)
    notes = [note for note in notes if note not in longer_notes]
    background = [note for note in background if note not in longer_notes] + [*longer_notes.values()]
    return Aligned(results, all_values, notes, background)


def with_first_baseline(aligned: Aligned, student: SavedResult, options: NetworkOptions) -> Aligned:
    """Return `aligned` with its field `first` filled in, if the base keeps a first baseline or should keep one. The
    first baseline may have other seeds, since the user may have accepted a result with --other-noise."""
    first = first_of(aligned.results.base)
    if first is None:
        return aligned
    try:
        return replace(aligned, first=align_saved(read_saved(first), student, same_noise=False, options=options))
    except UserError as error:
        return replace(aligned, first=str(error))


def first_of(baseline: SavedResult) -> Path | None:
    """Return the folder in which a baseline keeps the first baseline, or None if it keeps none. If its history says
    that it keeps one, the folder is returned even if it is gone."""
    folder = baseline.path.parent
    is_superseded = folder.name == FIRST_BASELINE or is_set_aside(folder.parent)  # its own first/ has not moved with it
    should_exist = baseline.result.keeps_first_baseline and not is_superseded
    return folder / FIRST_BASELINE if should_exist or locate(folder / FIRST_BASELINE).is_file() else None
