"""Escapes text for Markdown, and writes tables and folded sections.

Reports may be posted as comments on GitHub, and they quote prompts and file names, which can hold any character.
"""

import html
import re
from collections.abc import Iterable, Sequence

from .public_text import public
from .suggested_commands import split_commands

#: The start of anything that GitHub turns into a link or a notification: @name, mail and web addresses, issues.
#: An empty HTML comment after the match prevents that, and is invisible.
AUTOLINK = re.compile(r"@(?=\S)|www(?=\.)|:(?=//)|#(?=\d)|GH-(?=\d)", re.IGNORECASE)
SPECIAL_CHARACTER = re.compile(r"[\\`*_{}\[\]#!|<>&~$]")


def escape(text: str) -> str:
    """Escape any text for one line of Markdown, or for a table's cell.

    The text then has no effect as markup, HTML, mathematics or a link, and does not notify the people or issues that it
    seems to name.
    """
    one_line = public(" ".join(text.split()))  # without this machine's paths, credentials and control characters
    with_backslashes = SPECIAL_CHARACTER.sub(r"\\\g<0>", one_line)
    return AUTOLINK.sub(r"\g<0><!-- -->", with_backslashes)


def code(text: str) -> str:
    """Return any text as inline code. The backticks around it outnumber any run of backticks within it."""
    longest_run = max(map(len, re.findall("`+", text)), default=0)
    fence = "`" * (longest_run + 1)
    space = " " if longest_run else ""  # keeps a backtick at the text's edge apart from the fence
    return f"{fence}{space}{public(text)}{space}{fence}"


def with_code(text: str) -> str:
    """Escape a text like `escape`, but set each command that it suggests as inline code."""
    suggestions, rest = split_commands(text)
    clauses = [f"{escape(words)}: {code(command)}" for words, command in suggestions]
    if escaped_rest := escape(rest):
        clauses.append(escaped_rest)
    return "; ".join(clauses)


def grid(head: Sequence[object], rows: Iterable[Sequence[object]]) -> str:
    """Return a Markdown table. The caller has to escape the cells."""
    separator = ["---"] * len(head)
    return "\n".join("| " + " | ".join(map(str, row)) + " |" for row in (head, separator, *rows))


def folded(heading: str, body: str) -> str:
    """Return a collapsed section, whose Markdown `body` only shows once the plain text `heading` is clicked."""
    text = AUTOLINK.sub(r"\g<0><!-- -->", html.escape(public(heading)))
    return f"<details><summary>{text}</summary>\n\n{body}\n\n</details>"
