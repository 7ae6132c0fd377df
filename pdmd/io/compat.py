"""Recognises the reports that pdmd wrote up to version 0.8.0, by their wording.

The patterns describe what released versions wrote, so they must never change.

A "page" is an HTML report, and a "comment" is the Markdown summary of a comparison, which a CI job can post.
"""

from __future__ import annotations

import re

#: How every page begins, up to its content security policy.
PAGE = rb"<!doctype html>\s*<html lang=.en.>\s*<head>\s*<meta[^>]*>\s*<meta[^>]*&#39;none&#39;; style-src &#39;sha256-"
DETAILS = rb"<summary>What was compared, and how</summary>"
#: A comment, from its headline with the verdict to the start of its details.
COMMENT = rb"## [^\n]* against [^\n]*: (passed|undecided|FAILED).*" + DETAILS
#: What `pdmd compare` wrote. It compares either pairs of samples, or two sets of images without pairs.
COMPARISONS = (
    rb'<\?xml[^>]*>\s*<testsuites? name="pdmd compare ',  # JUnit XML
    COMMENT + rb".*</details>\s*\Z",  # the comment on pairs
    rb"## [^\n]* against [^\n]*, as sets of \d+ and \d+ images",  # the comment on sets
    PAGE + rb'.*<p class="quiet">pdmd compare ',  # the page on pairs
    PAGE + rb".*<title>[^<]*, as sets of \d+ and \d+ images",  # the page on sets
)
#: A comment before or after which a CI job has added some text.
EDITED_COMMENTS = (rb"(?=.*" + DETAILS + rb").*?" + COMMENT,)
#: What the other commands wrote.
OTHER_REPORTS = (
    PAGE,  # any other page
    rb"\x89PNG.{,64}tEXtSoftware\0pdmd",  # a plot
    rb"# .*\n\| model \| n \|.*\nBrackets: 95 % confidence intervals over ",  # the Markdown report of results
    rb"## \d+ images of each model against ",  # the Markdown report of unconditional models
    # The remaining two patterns are for the paper's tables.
    rb"# .*\[Legend\]\(README\.md#how-to-read-the-pages\)",
    rb"# (The methods on fast motion|Learning rates|One-step DMD, SGTS and Phased DMD|Phased DMD against the paper's)"
    rb".*\n\| --- \|.*\n`[^\n]*pdmd reproduce [^\n]*`, commit [^\n]*\.\s*\Z",
)


def matches(head: bytes, patterns: tuple[bytes, ...]) -> bool:
    """Return whether `head`, the first bytes of a file, begins with one of the patterns."""
    return any(re.match(pattern, head, re.DOTALL) for pattern in patterns)
