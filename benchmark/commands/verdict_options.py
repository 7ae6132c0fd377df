"""The options by which `pdmd bench` and `pdmd compare` turn their verdicts into an exit code."""

import sys
from collections.abc import Mapping
from typing import Annotated

import typer

UNDECIDED_HELP = "Exit with code {} for an undecided verdict, or with {}.  [--fail-if-undecided]"
#: `pdmd compare` lists the option under the name by which CI jobs know it.
FailIfUndecided = Annotated[
    bool, typer.Option("--fail-if-undecided/--allow-undecided", help=UNDECIDED_HELP.format(1, 0), show_default=False)
]
AllowUndecided = Annotated[
    bool, typer.Option("--allow-undecided/--fail-if-undecided", help=UNDECIDED_HELP.format(0, 1), show_default=False)
]
ReportOnly = Annotated[
    bool, typer.Option("--report-only", help="Exit with code 0 whatever the verdict, as for a paper's table.")
]


def exit_unless_passed(verdicts: Mapping[str, str], allow_undecided: bool, report_only: bool) -> None:
    """End the command with exit code 1 if a student has not passed, and say which. `verdicts` are by student."""
    from pdmd.io.console.terminal import log

    from ..judging.checks import exit_code, word

    reasons = []
    for student, verdict in verdicts.items():
        if exit_code([verdict], allow_undecided, report_only):
            reasons.append(f"{student}: {word(verdict)}")
    if reasons:
        sys.stdout.flush()  # so that this line is the last in a log of both streams
        log(f"not passed (exit code 1): {'; '.join(reasons)}")
        raise typer.Exit(1)
