"""Writes a student's comparison for a CI job: --markdown, --junit and --html, and its part of --json.

The files are those of `pdmd compare`, and are written by the same reporter.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError
from pdmd.io.files import parse_json
from pdmd.io.markers import COMPARISON
from pdmd.io.outputs import check_output, write_output

from ..compare_pages import remove_answers
from .options import Options

if TYPE_CHECKING:
    from ...judging.comparison import Comparison
    from ...render.comparison_reporter import ComparisonReporter
    from ...run import SuiteRun
    from ...running.request import Request


def clear_files(options: Options) -> None:
    """Remove an earlier comparison's files, so that CI cannot publish them after an error. Raises UserError if a file
    cannot be written."""
    if not options.dry_run:
        remove_answers(list(options.comparison_files.values()))
    for option, path in options.comparison_files.items():
        check_output(option, path)


def check_one_student(options: Options, requests: Sequence[Request]) -> None:
    """Raise UserError if the user asks for a comparison's files, but the benchmark's verdicts would not fit them."""
    if not options.comparison_files:
        return
    # Several students share one page, but the other files describe a single student.
    option = next((option for option in options.comparison_files if option != "--html"), "--html")
    request, *other_suites = requests
    undistilled = [model.name for model in request.models if model.identity.get("untrained")]
    rows = [name for name in request.names if name not in undistilled]
    has_earlier_base = request.base_file is not None and request.base not in rows
    students = len(rows) if has_earlier_base else len(rows) - 1
    if students < 1:
        raise UserError(f"{option} needs a verdict; add --base BASELINE, --with-teacher or a second --model")
    if other_suites or (students > 1 and option != "--html"):
        raise UserError(f"{option} is for one student and one suite; give it to pdmd compare for each student instead")


def write_files(options: Options, run: SuiteRun) -> None:
    """Write the files that the options name. A student without a verdict gets none."""
    from ...render.page.report_page import page
    from ...report import write_page

    if not options.comparison_files:
        return
    if options.html and run.report and len(run.verdicts) > 1:
        write_output(options.html, page(run.report, options.html.parent), COMPARISON)
        return
    for comparison in run.comparisons.values():  # at most one, by `check_one_student`
        reporter = _reporter(options, comparison)
        if options.markdown:
            write_output(options.markdown, reporter.markdown(), COMPARISON)
        if options.junit:
            write_output(options.junit, reporter.junit(), COMPARISON)
        if options.html:
            write_page(reporter, options.html, quiet=options.quiet)


def numbers_of(options: Options, run: SuiteRun) -> dict[str, Any]:
    """Return what --json writes: each result by its path. A student's result also gets its `comparison`."""
    numbers = {str(path): parse_json(path.read_bytes()) for path in run.files}
    if options.json:
        for comparison in run.comparisons.values():
            numbers[str(comparison.results.student.path)]["comparison"] = _reporter(options, comparison).record()
    return numbers


def _reporter(options: Options, comparison: Comparison) -> ComparisonReporter:
    from ...render.comparison_reporter import ComparisonReporter
    from ...render.wording.summary import with_summary

    return ComparisonReporter(with_summary(comparison), options.allow_undecided)
