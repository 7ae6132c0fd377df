"""Knows the reports of versions up to 0.8.0, which have no marker, by their wording. These patterns are frozen."""

from __future__ import annotations

import re

PAGE = rb"<!doctype html>\s*<html lang=.en.>\s*<head>\s*<meta[^>]*>\s*<meta[^>]*&#39;none&#39;; style-src &#39;sha256-"
DETAILS = rb"<summary>What was compared, and how</summary>"
COMMENT = rb"## [^\n]* against [^\n]*: (passed|undecided|FAILED).*" + DETAILS
#: What a comparison of pairs or of sets wrote: JUnit XML, a comment and a page.
COMPARISONS = (
    rb'<\?xml[^>]*>\s*<testsuites? name="pdmd compare ',
    COMMENT + rb".*</details>\s*\Z",
    rb"## [^\n]* against [^\n]*, as sets of \d+ and \d+ images",
    PAGE + rb'.*<p class="quiet">pdmd compare ',
    PAGE + rb".*<title>[^<]*, as sets of \d+ and \d+ images",
)
#: A comment to which a job has added something.
EDITED_COMMENTS = (rb"(?=.*" + DETAILS + rb").*?" + COMMENT,)
#: Every page and plot, the Markdown of results and of unconditional models, and the paper's tables.
OTHER_REPORTS = (
    PAGE,
    rb"\x89PNG.{,64}tEXtSoftware\0pdmd",
    rb"# .*\n\| model \| n \|.*\nBrackets: 95 % confidence intervals over ",
    rb"## \d+ images of each model against ",
    rb"# .*\[Legend\]\(README\.md#how-to-read-the-pages\)",
    rb"# (The methods on fast motion|Learning rates|One-step DMD, SGTS and Phased DMD|Phased DMD against the paper's)"
    rb".*\n\| --- \|.*\n`[^\n]*pdmd reproduce [^\n]*`, commit [^\n]*\.\s*\Z",
)


def matches(head: bytes, patterns: tuple[bytes, ...]) -> bool:
    return any(re.match(pattern, head, re.DOTALL) for pattern in patterns)
