"""Checks as the test cases of JUnit XML."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Sequence

from pdmd.errors import visible

from ...judging.checks import FAILED, PASSED, Check

NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # characters that XML 1.0 forbids


def suite(name: str, classname: str, checks: Sequence[Check]) -> ET.Element:
    """A check that has neither passed nor failed counts as skipped: JUnit has no status "undecided", and such a check
    must never look as if it had passed."""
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
    """The element around the suites, with their totals. The schema junit-10.xsd allows `skipped` only on a suite."""
    element = ET.Element("testsuites", name=suites[0].attrib["name"])
    for key in "tests", "failures", "errors":
        element.set(key, str(sum(int(suite.attrib[key]) for suite in suites)))
    element.extend(suites)
    return element


def document(root: ET.Element) -> str:
    ET.indent(root)
    return ET.tostring(root, encoding="utf-8", xml_declaration=True).decode() + "\n"


def _xml(text: str) -> str:
    return NOT_XML.sub("\ufffd", visible(text))
