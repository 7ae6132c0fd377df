"""The base class that writes a comparison in five formats: the terminal, Markdown, JUnit XML, JSON and an HTML page.

There are three kinds of comparison: prompt by prompt, of samples from the same seed, and of unpaired sets. Each kind
has a subclass of `Reporter`, whose abstract methods supply the words, the table and the pictures.
"""

import json
import re
import xml.etree.ElementTree as ET
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from enum import Enum, auto
from pathlib import Path
from typing import Any, ClassVar

from rich.console import Console

from ...judging.checks import FAILED, NOT_MEASURED, PASSED, UNDECIDED, CheckedResult, Statement
from . import findings as findings_layout
from . import markup
from .findings import Findings
from .public_text import public

#: Markdown and JUnit XML get this check for an undecided verdict, so that they agree with the exit code.
UNDECIDED_FAILS = Statement("verdict", FAILED, "The verdict is undecided, so the student has not passed.")


class Medium(Enum):
    """Where people read the findings. A subclass of Reporter fits its text to the room that the medium has."""

    SCREEN = auto()  # a terminal, or the log of a CI job
    MARKDOWN = auto()
    PAGE = auto()


class Reporter[Result: CheckedResult[Any]](ABC):
    """Writes a `comparison`. An undecided verdict is a failure in JUnit XML, unless `allow_undecided` is set."""

    template: ClassVar[str]  # the page's template, which extends findings.html.j2
    # Programs read the JSON and the JUnit XML, so each kind of comparison keeps the layout that it was released with.
    json_layout: ClassVar[Mapping[str, Any]] = {"indent": 1, "ensure_ascii": False}  # arguments of json.dumps
    has_junit_root: ClassVar[bool] = True  # whether an element `testsuites` holds the suites

    def __init__(self, comparison: Result, allow_undecided: bool = False) -> None:
        self.comparison = comparison
        self.undecided_fails = comparison.verdict == UNDECIDED and not allow_undecided

    @property
    @abstractmethod
    def suite(self) -> str:
        """The name of the test suite in JUnit XML."""

    @abstractmethod
    def findings(self, medium: Medium) -> Findings:
        """Return the headline, the sentences and the table that people read in this medium."""

    @abstractmethod
    def cases(self) -> Sequence[Statement]:
        """Return the checks that become test cases, with their texts for JUnit XML."""

    @abstractmethod
    def record(self) -> dict[str, Any]:
        """Return the content of the JSON file."""

    def exhibits(self) -> dict[str, Any]:
        """Return the variables that the page's template needs besides the comparison and its findings, such as
        pictures."""
        return {}

    def cases_since_first(self) -> Sequence[Statement]:
        """Return the test cases of the checks against the first baseline, if there are any.

        A student is judged against the first result that a project accepted too, because small losses add up.
        """
        return []

    def show(self, console: Console | None = None, quiet: bool = False) -> None:
        """Print the findings, or with `quiet` only their headline."""
        on_screen = self.findings(Medium.SCREEN)
        if quiet:
            findings_layout.show_headlines([on_screen.headline], console)
        else:
            findings_layout.show(on_screen, console)

    def markdown(self) -> str:
        """Return the findings as Markdown, for a pull-request comment or a job summary."""
        alert = UNDECIDED_FAILS.text if self.undecided_fails else ""
        return findings_layout.markdown(self.findings(Medium.MARKDOWN), alert)

    def junit(self) -> str:
        """Return the checks as JUnit XML.

        The checks against the first baseline get a separate suite and class, because GitLab and Jenkins show only one
        of two tests with the same class and name.
        """
        current, since_first = list(self.cases()), self.cases_since_first()
        if self.undecided_fails:
            current.append(UNDECIDED_FAILS)
        if self.comparison.caveats:
            current.append(Statement("caveats", NOT_MEASURED, "; ".join(self.comparison.caveats)))
        name, classname = f"pdmd compare {self.suite}", f"pdmd.{self.suite}"
        suites = [_junit_suite(name, classname, current)]
        if since_first:
            suites.append(_junit_suite(f"{name}, since the first baseline", f"{classname}.first", since_first))
        root = _junit_root(suites) if self.has_junit_root else suites[0]
        ET.indent(root)
        return ET.tostring(root, encoding="utf-8", xml_declaration=True).decode() + "\n"

    def json(self) -> str:
        return json.dumps(self.record(), allow_nan=False, **self.json_layout) + "\n"

    def page(self, folder: Path = Path()) -> str:
        """Return the HTML of a page that will be saved in `folder`."""
        page_findings = self.findings(Medium.PAGE)
        return markup.render(
            self.template,
            title=page_findings.headline,
            comparison=self.comparison,
            findings=page_findings,
            **self.exhibits(),
        )


# JUnit XML, from which a CI system shows each check as a test.

NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # characters that XML 1.0 forbids


def _junit_suite(name: str, classname: str, checks: Sequence[Statement]) -> ET.Element:
    """Return an element `testsuite` with a test case for each check.

    A check that has neither passed nor failed counts as skipped. JUnit has no status "undecided", and such a check must
    never look as if it had passed.
    """
    statuses = [check.status for check in checks]
    failed, passed = statuses.count(FAILED), statuses.count(PASSED)
    element = ET.Element(
        "testsuite",
        name=_xml(name),
        tests=str(len(checks)),
        failures=str(failed),
        errors="0",
        skipped=str(len(checks) - failed - passed),
    )
    for check in checks:
        case = ET.SubElement(element, "testcase", {"classname": _xml(classname), "name": _xml(check.name)})
        if check.status == PASSED:
            output = "; ".join(text for text in (check.text, check.details) if text)
            ET.SubElement(case, "system-out").text = _xml(output)
        else:
            tag = "failure" if check.status == FAILED else "skipped"
            ET.SubElement(case, tag, {"message": _xml(check.text)}).text = _xml(check.details)
    return element


def _junit_root(suites: Sequence[ET.Element]) -> ET.Element:
    """Return the element `testsuites` that holds the suites and their totals. It has no total of skipped tests, because
    the schema junit-10.xsd allows that only on a suite."""
    element = ET.Element("testsuites", name=suites[0].attrib["name"])
    for key in "tests", "failures", "errors":
        element.set(key, str(sum(int(suite.attrib[key]) for suite in suites)))
    element.extend(suites)
    return element


def _xml(text: str) -> str:
    """Return a text with its control characters made visible, and any other character that XML forbids replaced."""
    return NOT_XML.sub("\ufffd", public(text))
