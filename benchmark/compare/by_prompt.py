"""The usual kind of `pdmd compare`, which judges a student against its base model prompt by prompt.

Each of the two sides is a folder of samples, or a result: the result.json and CSV files of an earlier benchmark.

1. `pair` matches the files of both sides, and finds out which sides have to be measured.
2. `results_of` measures these, so that both sides have a result.
3. `align` puts the two results' values side by side, for each metric and prompt.
4. `judge` applies the gates. A gate fails if the student has lost more in one metric than the gate's margin allows.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, warn
from pdmd.io.files import write_text
from pdmd.io.prompt_files.prompt_file import read_rows

from ..features.dis import VERSIONS
from ..features.without import networks_waived_by
from ..judge import judge_strictly
from ..judging.align.estimators import flow_of
from ..judging.align.measure_again import NetworkOptions
from ..judging.align.values import align
from ..judging.base import why_swapped
from ..judging.checks import Caveat
from ..judging.comparison import Comparison
from ..judging.gate_files import Gates
from ..judging.votes import Ballots
from ..metrics.table import parse_name
from ..render.wording.summary import with_summary
from ..results.causes import causes_of
from ..results.judging import recorded_gates, with_recorded_gates
from ..results.saved import SavedResult, is_result, locate, read_saved
from ..results.schema import load, save
from ..results.stale import STALE, why_stale
from ..results.stored_user_metrics import user_metrics_of
from ..samples.folder import Folder
from .ignored import warn_for_sides
from .pair.sides import Sides, pair


def compare_sides(
    base: Path,
    student: Path,
    gates: Gates | None = None,
    same_noise: bool = True,
    ballots: Ballots | None = None,
    folders: Mapping[Path, Folder] | None = None,
    allow_swapped: bool = False,
    **settings: Any,
) -> Comparison:
    """Compare two folders of media or saved results, and return the comparison with its summary in words.

    Without `gates`, the suite's default gates are used. `same_noise` demands that paired samples have the same seeds,
    and `ballots` are the votes of people. `folders` are the two sides, if the caller has read them already. `settings`
    say how folders are measured: `suite`, `out`, `clips`, and the fields of a benchmark Request. A teacher or a
    baseline is only taken as the student with `allow_swapped`.

    Raises NoPairsError if no prompt or name is on both sides, and UserError for other bad input.
    """
    user_metrics = checked_metrics(settings["metrics"], student) if settings.get("metrics") else ()
    settings["metrics"] = user_metrics
    if is_result(student) and not is_result(base) and not allow_swapped:
        _refuse_swapped(None, read_saved(student))
    sides = pair([base, student], gates, same_noise, folders=folders, **settings)
    warn_for_sides(sides, settings)
    if sides.request and sides.request.prompts:
        read_rows(sides.request.prompts, warn)  # warns of anything in the file that is left out
    base_result, student_result = results_of(sides)
    waived = networks_waived_by(settings.get("without", ()), settings.get("flow"))
    options = NetworkOptions(settings.get("weights") or {}, settings.get("device") or "cpu", waived)
    aligned = align(base_result, student_result, same_noise, options)
    if not allow_swapped:  # a folder of samples shows only now which model has made it
        _refuse_swapped(aligned.results.base, aligned.results.student)
    comparison = judge_strictly(aligned, gates, ballots)

    measured = {parse_name(name).quantity for name in user_metrics_of(aligned.results.student.result)}
    for metric in user_metrics:
        # A margin means that the user wants a gate on this metric, so say if it was not even measured.
        if metric.spec.margin and metric.name not in measured:
            comparison = comparison.with_caveats(Caveat(f"{metric.name} was not judged", "it is for another suite"))
    if comparison.is_unfinished and aligned.results.student.result.stopped_early:
        raise UserError(
            f"{student} stopped after {comparison.round}, which do not decide this comparison; continue it with "
            "pdmd bench --until-decided, and give both commands the same base and --gates"
        )
    return with_summary(comparison)


def _refuse_swapped(base: SavedResult | None, student: SavedResult) -> None:
    if reason := why_swapped(base, student):
        raise UserError(f"the sides are swapped, since {reason}; name the base first, or add --allow-swapped")


def checked_metrics(metrics: Any, *students: Path) -> tuple[Any, ...]:
    """Load the user's metrics from --metric. Raises UserError if a stored student was not measured with them."""
    from ..running.load_user_metrics import check_measured, load_metrics  # slow to import

    loaded = load_metrics(metrics)
    for student in filter(is_result, students):
        check_measured(read_saved(student), loaded)
    return loaded


def results_of(sides: Sides) -> list[Path]:
    """Return the result.json of each side. A side without a usable result is first scored, as in any benchmark.

    Raises UserError if nothing in a folder can be measured.
    """
    new_results = {}  # by the resolved path of the samples
    if sides.request:
        from ..run import make_results  # slow to import, and a comparison of results does not need it

        results = make_results(sides.request, list(sides.to_measure.values()), sides.gates)
        new_results = dict(zip(sides.to_measure, results, strict=True))
    for folder, new_result in new_results.items():
        old_file = sides.replaced[folder].path if folder in sides.replaced else folder / "result.json"
        _copy_stale_mark(old_file, new_result)
    for folder, old_result in sides.replaced.items():  # a result that was measured again keeps its gates
        if recorded := recorded_gates(old_result.result):
            save(with_recorded_gates(load(new_results[folder]), *recorded), new_results[folder])
    return [new_results.get(path.resolve(), locate(path)) for path in sides.paths]


def _copy_stale_mark(old_result: Path, new_result: Path) -> None:
    """Mark a new result as stale if, and only if, the old result of its samples is stale, or would be if it existed.

    A result is stale if a later benchmark in its folder broke off. Measuring its samples again makes them no newer.
    """
    mark = new_result.with_name(STALE)
    mark.unlink(missing_ok=True)
    if error := why_stale(old_result):
        write_text(mark, error)


def with_flow_of_base(base: SavedResult, student: SavedResult, metrics: Any = ()) -> SavedResult:
    """Return the student's result, measured again with the base's estimator of optical flow if that is needed.

    Values from two versions of the estimator cannot be compared, and a stored base may be older than today's default.
    This only concerns pdmd's toy data sets (`is_world`), and a student for which nobody has chosen the version. In all
    other cases, and if its clips are gone, the result stays as it is.
    """
    domain = domain_of(student.result.made.prompts.domain or "open")
    got_default = domain.is_world and flow_of(student) == domain.flow and not causes_of(student.result).chose_flow
    if got_default and flow_of(base) in VERSIONS and flow_of(base) != domain.flow:
        _, student_result = results_of(pair([base.path, student.path], metrics=metrics))
        return read_saved(student_result)
    return student
