"""Lists the pairs of files of a same-seed comparison, and checks them all in parallel.

Such a comparison asks whether a change to a model, such as quantisation, has left its samples the same. The samples of
the base are the references. Each is paired with the "new" sample of the student for the same prompt and seed.

`pairs_of_results` lists the pairs of two saved benchmark results, and `pairs_of_table` those of any two sides whose
files have been matched. `check_all` then gives each pair its verdict, by a `Rule`, which has the user's tolerance.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from pdmd.errors import UserError, listed
from pdmd.io.console.progress import add_bar, progress_bars
from pdmd.io.modes import ordinary_modes
from pdmd.media import Clip, read_through

from .. import features
from ..features.without import networks_left_out
from ..judging.align.comparable import with_same_ids
from ..judging.align.pair_checks import check_any_pair
from ..metrics.quality.to_base import LPIPS_TO_BASE
from ..results.saved import SavedResult
from ..results.stale import why_stale
from ..samples.manifest import Sample
from ..samples.matching.pairing import JointTable, without_common_seed
from ..scoring.workers import TaskProgress, in_parallel
from .check import CheckedPair, Pair, PairCheck, Rule, check_pair

#: A function that returns the path of a sample's file, and raises UserError if the file cannot be used.
FileOf = Callable[[Sample], Path]
KEEP_SAMPLES = "--same-seed needs the samples themselves, so keep them in a folder of their own, and name that folder"


@dataclass
class Pairs:
    """The `pairs` to check. `caveats` say what the check does not cover, and `notes` say how file names were read."""

    pairs: list[Pair] = field(default_factory=list)
    caveats: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def pairs_of_results(base: SavedResult, student: SavedResult) -> Pairs:
    """Pair the samples of two saved results. If the student's run stopped early, only its prompts count.

    Raises UserError if there is no pair, if the seeds differ, or if a result's samples are gone.
    """
    if student.result.stopped_early:
        base = base.with_prompts(student.by_prompt)
    table = with_same_ids(require_samples(base), require_samples(student)).pairs
    pairs = pairs_of_table(table, [base.path, student.path], [files_of(base), files_of(student)])
    if student.result.stopped_early:
        pairs.caveats.append(f"only {student.result.round} were checked (--until-decided left out the others)")
    return pairs


def pairs_of_table(table: JointTable, paths: Sequence[Path], files: Sequence[FileOf]) -> Pairs:
    """Return a pair for each of the base's samples, even if the student's sample is missing or unusable.

    `table.sides`, `paths` and `files` each have the base's entry and then the student's. Errors name the `paths`.
    Raises UserError if there is no pair, if the seeds differ, or if a reference is unusable.
    """
    check_any_pair(table, paths)
    if with_other_seeds := without_common_seed(*table.sides):
        raise UserError(
            f"--same-seed: the seeds of prompt {with_other_seeds[0]} differ; sample both from the same seeds"
        )
    references, new_samples = table.sides
    file_of_reference, file_of_new = files
    unpaired = {(sample.id, sample.seed): sample for sample in new_samples}
    pairs = []
    for reference in references:
        try:
            pair = Pair(reference.file, file_of_reference(reference), new=None, prompt=reference.id)
        except UserError as error:
            raise UserError(f"{paths[0]}: {error}; {KEEP_SAMPLES}") from error
        new = unpaired.pop((reference.id, reference.seed), None)
        if new:
            try:
                pair = replace(pair, new=file_of_new(new))
            except UserError as error:
                pair = replace(pair, problem=str(error))
        pairs.append(pair)
    without_reference = [sample.file for sample in unpaired.values()]
    caveats = [f"there is no reference for {listed(without_reference)}"] if without_reference else []
    return Pairs(pairs, caveats, notes=list(table.readings))


def require_samples(saved: SavedResult) -> SavedResult:
    """Return the result unchanged. Raises UserError if it is stale, has no prompts, or has lost its samples."""
    if error := why_stale(saved.path):
        raise UserError(f"{saved.path} is stale, so run its benchmark again; the last one ended with: {error}")
    if not saved.result.has_prompts:
        raise UserError(f"{saved.path} has no prompts, and so no pairs; {KEEP_SAMPLES}")
    if not any((saved.home / row["file"]).exists() for row in saved.items):
        raise UserError(f"{saved.path.parent} has only the numbers of its samples; {KEEP_SAMPLES}")
    return saved


def files_of(saved: SavedResult) -> FileOf:
    """Return the function that finds the file of each sample of a saved result."""
    rows = {row["file"]: row for row in saved.items}
    return lambda sample: saved.file_of(rows[sample.file])


# Checking the pairs.

LPIPS_TRUNK = "lpips_trunk"  # the name of the network behind LPIPS, as in --weights


def check_all(pairs: Sequence[Pair], rule: Rule, quiet: bool = False) -> list[PairCheck]:
    """Check pairs of files in parallel, and return their verdicts, the worst first. `quiet` hides the progress bar.

    A new sample that cannot be read fails its pair. Raises UserError if a reference cannot be read.
    """

    def check(pair: Pair, task: TaskProgress) -> CheckedPair:
        try:
            return check_pair(pair, rule, task)
        except UserError as error:
            # One of the two files cannot be read. If it is the reference, decoding it alone raises, which ends the
            # comparison. Otherwise it is the new sample, and a check with that `problem` gives the failed pair.
            read_through(pair.reference, _decode_all)
            return check_pair(replace(pair, problem=str(error)), rule)

    with progress_bars(quiet) as bars, ordinary_modes():  # without the caller's torch modes, such as autocast
        outcomes = in_parallel(pairs, check, add_bar(bars, "checking pairs"))
    outcomes.sort(key=lambda checked: (not checked.damage, -checked.excess))  # failed pairs first, then by difference
    return [checked.as_check() for checked in outcomes]


def _decode_all(clip: Clip) -> None:
    """Decode every frame and keep none, so that a damaged file raises its error."""
    for _ in clip:
        pass


def with_metrics(
    rule: Rule, weights: Mapping[str, Path], device: str, fetch: bool, without: Sequence[str] = ()
) -> Rule:
    """Return a copy of the rule that also measures PSNR and SSIM, and LPIPS if the user asks for it.

    The user asks by `fetch`, by a path in `weights`, or by a limit on LPIPS in the rule. Raises UserError if the
    network cannot be had then, or if the rule has such a limit and LPIPS is among the metrics of `without`.
    """
    features.weights.check_paths(weights)
    if device != "cpu":
        from pdmd.teachers.interface import check_device

        check_device(device)
    if LPIPS_TRUNK in networks_left_out(without):
        if LPIPS_TO_BASE in rule.limits:
            raise UserError("the gates have a limit max_lpips_to_base; remove it, or leave out --without lpips")
        return replace(rule, has_metrics=True, lpips=None)
    if not (fetch or LPIPS_TRUNK in weights or LPIPS_TO_BASE in rule.limits):
        return replace(rule, has_metrics=True, lpips=None)
    if not fetch:
        features.weights.check_in_reach(LPIPS_TRUNK, weights)
    return replace(rule, has_metrics=True, lpips=features.load(LPIPS_TRUNK, weights, device, fetch=True))
