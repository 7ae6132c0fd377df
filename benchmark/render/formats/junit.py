"""Writes the checks of a comparison as JUnit XML, so that a CI system shows each check as a test."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Sequence

from pdmd.errors import visible

from ...judging.checks import FAILED, PASSED, Check

NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # characters that XML 1.0 forbids


def suite(name: str, classname: str, checks: Sequence[Check]) -> ET.Element:
    """Return an element `testsuite` with a test case for each check.

    A check that has neither passed nor failed counts as skipped. JUnit has no status "undecided", and such a check must
    never look as if it had passed.
    """
    statuses = [check.status for check in checks]
    failed, passed = statuses.count(FAILED), statuses.count(PASSED)
    attributes = {
        "name": _xml(name),
        "tests": str(len(checks)),
        "failures": str(failed),
        "errors": "0",
        "skipped": str(len(checks) - failed - passed),
    }
    element = ET.Element("testsuite", attributes)
    for check in checks:
        case = ET.SubElement(element, "testcase", {"classname": _xml(classname), "name": _xml(check.name)})
        if check.status == PASSED:
            output = "; ".join(text for text in (check.text, check.details) if text)
            ET.SubElement(case, "system-out").text = _xml(output)
        else:
            tag = "failure" if check.status == FAILED else "skipped"
            ET.SubElement(case, tag, {"message": _xml(check.text)}).text = _xml(check.details)
    return element


def root(suites: Sequence[ET.Element]) -> ET.Element:
    """Return the element `testsuites` that holds the suites and their totals. It has no total of skipped tests, because
    the schema junit-10.xsd allows that only on a suite."""
    element = ET.Element("testsuites", name=suites[0].attrib["name"])
    for key in "tests", "failures", "errors":
        element.set(key, str(sum(int(suite.attrib[key]) for suite in suites)))
    element.extend(suites)
    return element


def document(root: ET.Element) -> str:
    """Return the text of the XML file, indented and with its declaration."""
    ET.indent(root)
    return ET.tostring(root, encoding="utf-8", xml_declaration=True).decode() + "\n"


def _xml(text: str) -> str:
    """Return a text with its control characters made visible, and any other character that XML forbids replaced."""
    return NOT_XML.sub("\ufffd", visible(text))
