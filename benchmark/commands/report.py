"""The command `pdmd report`, which puts stored results into one table, and judges them against a base among them."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from pdmd.errors import UserError, visible

if TYPE_CHECKING:
    from ..render.record.report import Report


def report(
    results: Annotated[
        list[Path],
        typer.Argument(
            metavar="RESULT",
            help="The results to show: folders that pdmd bench wrote, or their result.json files. All must come from "
            "the same suite.",
        ),
    ],
    out: Annotated[
        Path, typer.Option(metavar="DIR", help="The folder that gets report.html, report.md, table.csv and table.tex.")
    ] = Path("report"),
    base: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="The result that the others are judged against. Give its name in the table, or its folder.  [a "
            "student's teacher if it is among the results, or else the first result]",
        ),
    ] = None,
) -> None:
    """Show several stored results in one table and one page.

    Use this command for models that you measured separately with pdmd bench. It judges each result against one of them,
    the base, and generates no samples. A failed verdict does not change the exit code. To fail a CI job, use pdmd
    compare.
    """
    check_results_exist(results)

    from ..render.text import show
    from ..results.reports import tables_in_words

    paths, record = report_on(results, out, base)
    if record.students:
        show(record)
        if tables := tables_in_words(out, full_paths=True):  # for one result, scripts expect only the paths below
            print(f"table: {tables}")
    for path in paths:  # scripts take the page's path from the last line
        print(visible(path))


def report_on(paths: Sequence[Path], out: Path, base: str | None = None) -> tuple[list[Path], Report]:
    """Judge stored results against their `base`, and write their joint report into `out`.

    Returns the report's files, and its record. Raises UserError if `out` is a file, or if the results cannot be
    compared.
    """
    from ..compare.by_prompt import with_flow_of_base
    from ..judge import judge_all
    from ..judging.base import with_base_first
    from ..judging.guessed_base import check_guessed_among
    from ..report import joint_report, write_joint_report

    if out.exists() and not out.is_dir():
        raise UserError(f"--out {out} is a file; reports need a folder")
    results = with_base_first(paths, base)
    if base is None and len(paths) > 1:
        check_guessed_among(results)
    base_result = next(iter(results.values()))
    # Values of optical flow are only comparable if one estimator has measured them. So a result that got a newer
    # default estimator than the base is measured again with the base's.
    results = {label: with_flow_of_base(base_result, saved) for label, saved in results.items()}
    # One path has nothing to be judged against. A sets.json may hold several results, but it has no samples to pair.
    record = joint_report(results, judge_all(results) if len(paths) > 1 else {})
    return write_joint_report(record, out), record


def check_results_exist(results: Sequence[Path]) -> None:
    for path in results:
        if not path.exists():
            raise UserError(f"there is no result {path}")
