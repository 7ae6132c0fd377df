"""`pdmd compare`, from two paths to an answer. The command and `pdmd.compare` call it through pairs_or_sets.py."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from pdmd.errors import UserError

from ..judge import judge
from ..judging.align.values import align
from ..judging.comparison import Comparison
from ..judging.gate_files import Gates
from ..judging.gate_fit import check_directions
from ..judging.votes import Ballots
from ..render.headline import with_summary
from ..results.saved import is_result, locate, read_saved
from .pair.sides import Sides, pair


def compare_sides(
    base: Path,
    student: Path,
    gates: Gates | None = None,
    same_noise: bool = True,
    ballots: Ballots | None = None,
    **settings: Any,
) -> Comparison:
    """Compare two folders of media, or saved results. `settings` say how folders are measured: `suite`, `out`, `clips`,
    and the fields of a benchmark Request.

    Raises NoPairsError if no prompt or name is on both sides, and UserError for other bad input.
    """
    if settings.get("metrics"):
        from ..running.user_metrics import check_measured, load_metrics  # slow to import

        settings["metrics"] = load_metrics(settings["metrics"])
        if gates:
            check_directions(gates, {metric.name: metric.code for metric in settings["metrics"]})
        if is_result(student):  # a base that lacks them gets a caveat
            check_measured(read_saved(student), settings["metrics"])
    sides = pair([base, student], gates, same_noise, **settings)
    base_result, student_result = results_of(sides)
    aligned = align(base_result, student_result, same_noise)
    comparison = judge(aligned, gates, ballots)
    if comparison.is_unfinished:  # exit code 0 would let a student through that the other prompts may fail
        raise UserError(
            f"{student} stopped after {comparison.round}, which do not decide this comparison; continue it with "
            "pdmd bench --until-decided, and give both commands the same base and --gates"
        )
    return with_summary(comparison)


def results_of(sides: Sides) -> list[Path]:
    """The result.json of each side. A side without one is scored as in any benchmark. Raises UserError if nothing in
    a folder can be measured."""
    measured = {}
    if sides.request:
        from ..run import make_results  # slow to import, and a comparison of results does not need it

        results = make_results(sides.request, list(sides.to_measure.values()), sides.gates)
        measured = dict(zip(sides.to_measure, results, strict=True))
    return [measured.get(path.resolve(), locate(path)) for path in sides.paths]
