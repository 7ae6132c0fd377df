"""The first step of a comparison: reads two results, and lines up each metric's values prompt by prompt.

`align` returns an `Aligned`, which is all that judge.py needs. The steps are in `align_saved`:

1. Pair the samples of the base and the student, and refuse results that did not measure the same thing.
2. Pair each metric's values. The metrics of motion are then corrected for grain, which would count as motion. For an
   interval over seeds, this step is repeated for single clips.
3. Write the notes that tell the user how the samples were paired, and which were left out (notes.py).
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np

from pdmd.errors import UserError
from pdmd.io.outputs import is_set_aside

from ...results.saved import FIRST_BASELINE, SavedResult, locate, read_saved
from ..corrections import Rule
from ..paired_values import PairedValues
from ..scales import Halves
from .aligned_results import AlignedResults, clip_id
from .comparable import check_comparable
from .corrected_values import ON_FLOOR, corrected, notes_on_moved_figures
from .equal_noise import under_equal_noise
from .measure_again import NO_OPTIONS, NetworkOptions, with_same_versions
from .notes import background_of, notes_on
from .pair_metrics import pair_all, pair_stored
from .same_measuring import check_measuring
from .subjects import compared_subject_motion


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
    all_values, noise_notes = _corrected_values(pair_all(results), results)
    if results.is_over_seeds:
        clips = values_by_clip(results, [values.metric for values in all_values if not values.problem])
        all_values = [replace(values, clips=clips.get(values.metric)) for values in all_values]

    notes, background = notes_on(results, all_values), [*noise_notes, *background_of(results, all_values)]
    # A correction that has moved a figure far gets a longer note, with the uncorrected figure, in place of its own.
    longer_notes = notes_on_moved_figures(all_values)
    notes = [note for note in notes if note not in longer_notes]
    background = [note for note in background if note not in longer_notes] + [*longer_notes.values()]
    return Aligned(results, all_values, notes, background)


def values_by_clip(results: AlignedResults, metrics: Sequence[str]) -> dict[str, PairedValues]:
    """Return the paired values of single clips, with their `halves`, for those `metrics` that have a value for each.

    For a whole large suite, the interval is "over seeds": it compares two halves of each prompt's seeds. It needs
    single clips, because the logarithm of a prompt's mean depends on how many seeds went into it. Each pair of clips
    is corrected as if it were a prompt.
    """
    clips, base = results.by_clip, results.base
    # A metric such as diversity has no value for a single clip: its rows are those of prompts.csv.
    per_clip = [metric for metric in metrics if base.result.metric(metric) and base.rows(metric) is base.items]
    all_values, _ = _corrected_values([pair_stored(clips, metric) for metric in per_clip], clips)

    indices = {}  # of each clip's prompt and seed
    for prompt_index, (prompt, seeds) in enumerate(results.shared_seeds.items()):
        for seed_index, seed in enumerate(seeds):
            indices[clip_id(prompt, seed)] = prompt_index, seed_index
    by_metric = {}
    for values in all_values:
        if values.ids:
            prompts, seed_indices = np.array([indices[clip] for clip in values.ids]).T
            by_metric[values.metric] = replace(values, halves=Halves(prompts, seed_indices, results.seed_count))
    return by_metric


def _corrected_values(stored: Sequence[PairedValues], results: AlignedResults) -> tuple[list[PairedValues], list[str]]:
    """Return the `stored` values with the metrics of motion corrected, and the notes on equal noise.

    optical flow    slow drift is ignored, the two sides' grain is made equal, and tiny flows get a floor
    steadiness      slow drift is ignored
    subject_motion  see subjects.py; the metric is dropped if only the camera moves
    """
    is_toy_world = results.base.result.metric("fidelity") is not None  # only the built-in toys have that metric
    all_values, noise_notes = [], list[str]()
    for values in stored:
        values = replace(values, same_files=results.same_files)
        if values.is_flow:
            values = _without_slow_drift(_with_measured_means(values), results)
            if not is_toy_world:  # a toy world's clips have no grain
                values, noise_notes = under_equal_noise(values, results)
            all_values.append(corrected(values, replace(values, has_floor=True), Rule.FLOOR, ON_FLOOR))
        elif values.quantity == "steadiness":
            all_values.append(_without_slow_drift(values, results))
        elif not results.is_subject_motion(values.metric):
            all_values.append(values)
        elif subjects := compared_subject_motion(_with_measured_means(values), results):
            all_values.append(subjects)
    return all_values, noise_notes


def _with_measured_means(values: PairedValues) -> PairedValues:
    """Return the values with a record of both means, before the corrections that depend on the other side."""
    means = (float(values.base.mean()), float(values.student.mean())) if values.ids else None
    return replace(values, measured_means=means)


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


def _without_slow_drift(values: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values with the prompts marked in which both sides hardly move. These count as no loss or gain."""
    note = f"in {len(results.nearly_still)} of the prompts, both sides drift too slowly for anybody to see"
    return corrected(values, replace(values, nearly_still=results.nearly_still), Rule.SLOW_DRIFT, note)
