"""The base class that writes a comparison in five formats: the terminal, Markdown, JUnit XML, JSON and an HTML page.

There are three kinds of comparison: prompt by prompt, of samples from the same seed, and of unpaired sets. Each kind
has a subclass of `Reporter`, whose abstract methods supply the words, the table and the pictures.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Any, ClassVar, Generic, TypeVar

from rich.console import Console

from pdmd.errors import visible
from pdmd.io.terminal import print_for_people, width_for_tables

from ...judging.checks import FAILED, NOT_MEASURED, UNDECIDED, Check, CheckedResult
from . import findings, junit, markup
from .findings import Findings

Result = TypeVar("Result", bound=CheckedResult)
#: With --fail-if-undecided, this check is added to the Markdown and the JUnit XML, so that they agree with the exit
#: code.
UNDECIDED_FAILS = Check("verdict", FAILED, "The verdict is undecided, which fails the job with --fail-if-undecided.")


class Medium(Enum):
    """Where people read the findings. A subclass of Reporter fits its text to the room that the medium has."""

    TERMINAL = auto()
    PIPE = auto()  # or a file, such as the log of a CI job
    MARKDOWN = auto()
    PAGE = auto()


class Reporter(ABC, Generic[Result]):
    """Writes a `comparison`. With `fail_if_undecided`, Markdown and JUnit XML say that "undecided" fails the CI job."""

    template: ClassVar[str]  # the page's template, which extends findings.html.j2
    json_layout: ClassVar[Mapping[str, Any]] = {"indent": 1, "ensure_ascii": False}  # arguments of json.dumps
    has_junit_root: ClassVar[bool] = True  # whether an element `testsuites` holds the suites

    def __init__(self, comparison: Result, fail_if_undecided: bool = False) -> None:
        self.comparison = comparison
        self.undecided_fails = fail_if_undecided and comparison.verdict == UNDECIDED

    @property
    @abstractmethod
    def suite(self) -> str:
        """The name of the test suite in JUnit XML."""

    @abstractmethod
    def findings(self, medium: Medium) -> Findings:
        """Return the headline, the sentences and the table that people read in this medium."""

    @abstractmethod
    def cases(self) -> Sequence[Check]:
        """Return the checks that become test cases, with their texts for JUnit XML."""

    @abstractmethod
    def record(self) -> dict[str, Any]:
        """Return the content of the JSON file."""

    @abstractmethod
    def exhibits(self) -> dict[str, Any]:
        """Return the variables that the page's template needs besides the comparison and its findings, such as
        pictures."""

    def script_lines(self) -> list[str]:
        """Return further lines with the words that users' scripts search for. They are not printed to a terminal."""
        return []

    def show(self, console: Console | None = None) -> None:
        """Print the findings. In a pipe or a file, sentences are not wrapped, and the `script_lines` follow."""
        console = console or Console()
        medium = Medium.TERMINAL if console.is_terminal else Medium.PIPE
        print_for_people(findings.terminal(self.findings(medium), width_for_tables(console)), console)
        if not console.is_terminal:
            for line in self.script_lines():
                print(visible(line), file=console.file)

    def markdown(self) -> str:
        """Return the findings as Markdown, for a pull-request comment or a job summary."""
        return findings.markdown(self.findings(Medium.MARKDOWN), UNDECIDED_FAILS.text if self.undecided_fails else "")

    def junit(self) -> str:
        """Return the checks as JUnit XML.

        If the base is a stored baseline that has replaced earlier ones, the student is also checked against the first
        of them, so that a series of small losses is noticed. These checks get a separate suite and class, because
        GitLab and Jenkins show only one of two tests with the same class and name.
        """
        cases = self.cases()
        current = [case for case in cases if not case.since_first]
        since_first = [case for case in cases if case.since_first]
        if self.undecided_fails:
            current.append(UNDECIDED_FAILS)
        if self.comparison.caveats:
            current.append(Check("caveats", NOT_MEASURED, "; ".join(self.comparison.caveats)))
        name, classname = f"pdmd compare {self.suite}", f"pdmd.{self.suite}"
        suites = [junit.suite(name, classname, current)]
        if since_first:
            suites.append(junit.suite(f"{name}, since the first baseline", f"{classname}.first", since_first))
        return junit.document(junit.root(suites) if self.has_junit_root else suites[0])

    def json(self) -> str:
        return json.dumps(self.record(), allow_nan=False, **self.json_layout) + "\n"

    def page(self) -> str:
        page_findings = self.findings(Medium.PAGE)
        return markup.render(
            self.template,
            title=page_findings.headline,
            comparison=self.comparison,
            findings=page_findings,
            **self.exhibits(),
        )
