"""Lays out the `Findings` of a report for people: a headline, a list, a table, notes and advice.

`show` prints them with rich, and `markdown` writes them for a pull request. The texts may hold names from users'
files, so they are escaped here, or their control characters are made `visible`.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from rich import box
from rich.cells import cell_len
from rich.console import Console, Group, RenderableType
from rich.constrain import Constrain
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible
from pdmd.io.console.terminal import print_for_people, width_for_tables

from .markdown_text import escape, folded, grid, with_code
from .suggested_commands import split_commands

MIN_TITLE_WIDTH = 12  # characters; in a terminal with less room, a table wraps after all


@dataclass(frozen=True)
class Findings:
    """What a report says, as plain text.

    headline          the first line, with the verdict
    answers           the sentences that are listed below the headline
    head, rows        the column heads and the cells of the table of metrics
    legend            how to read the table
    notes             further remarks, which are listed below the table
    next_step         the advice after "What to do:"
    folded            collapsed sections at the end of the Markdown, each a heading and its Markdown

    The other fields only concern the terminal and pipes:

    failed_answers    the indices of the answers that are red
    failed_rows       the indices of the rows that are red
    titles_wrap       whether a long title in the table's first column wraps; otherwise it is shortened
    left_out          a line that says what is not shown, and where to find it
    narrow            the same findings with a narrower table, which replace these if the table does not fit
    """

    headline: str
    answers: Sequence[str]
    head: Sequence[str]
    rows: Sequence[Sequence[str]]
    legend: str
    notes: Sequence[str]
    next_step: str = ""
    folded: Sequence[tuple[str, str]] = ()
    failed_answers: Collection[int] = ()
    failed_rows: Collection[int] = ()
    titles_wrap: bool = True
    left_out: str = ""
    narrow: Findings | None = None


def show(findings: Findings, console: Console | None = None) -> None:
    """Print the findings. In a pipe or a file, sentences are not wrapped."""
    console = console or Console()
    print_for_people(terminal(findings, width_for_tables(console)), console)


def show_headlines(headlines: Sequence[str], console: Console | None = None) -> None:
    print_for_people(Group(*(_plain(headline, "bold") for headline in headlines)), console)


def terminal(findings: Findings, width: int) -> Group:
    """Lay out the headline, the answers, a table of at most `width` characters, the notes and the next step."""
    while findings.narrow and _table_width(_column_widths(findings), gap=1) > width:
        findings = findings.narrow
    parts: list[RenderableType] = [_plain(findings.headline, "bold")]
    if findings.answers:
        parts += [Text(), bullets(findings.answers, red=findings.failed_answers)]
    if findings.rows:
        parts += [Text(), Constrain(_terminal_table(findings, width), width)]
    below_table = [line for line in (findings.legend, findings.left_out) if line]
    if below_table:
        parts += [Text(), *(_plain(line, "dim") for line in below_table)]
    if findings.notes:
        parts.append(bullets(findings.notes))
    if findings.next_step:
        parts += [Text(), with_commands(f"What to do: {findings.next_step}")]
    return Group(*parts)


def _column_widths(findings: Findings) -> list[int]:
    widths = []
    for column in zip(findings.head, *findings.rows, strict=True):
        widths.append(max(cell_len(visible(cell)) for cell in column))
    return widths


def _table_width(column_widths: Sequence[int], gap: int) -> int:
    return sum(column_widths) + gap * (len(column_widths) - 1)


def _terminal_table(findings: Findings, width: int) -> Table:
    """Return the table of metrics for a terminal. Its first column has the rows' titles.

    In a table that is too wide, the gaps get narrower, and then the titles wrap or are shortened. If the titles would
    have no more than MIN_TITLE_WIDTH, the other columns wrap too.
    """
    widths = _column_widths(findings)
    gap = 2 if _table_width(widths, gap=2) <= width else 1
    width_without_titles = _table_width(widths, gap) - widths[0]
    room_for_titles = max(MIN_TITLE_WIDTH, width - width_without_titles)
    other_columns_wrap = room_for_titles == MIN_TITLE_WIDTH

    # rich puts one space between two columns, and the padding on a cell's right adds the rest of the gap.
    table = Table(box=box.SIMPLE, padding=(0, gap - 1, 0, 0), show_edge=False, pad_edge=False)
    for index, name in enumerate(findings.head):
        wraps = findings.titles_wrap if index == 0 else other_columns_wrap
        table.add_column(name, overflow="fold", no_wrap=not wraps)
    for index, (title, *cells) in enumerate(findings.rows):
        shown_title = visible(title) if findings.titles_wrap else shortened(visible(title), room_for_titles)
        table.add_row(Text(shown_title), *map(_plain, cells), style="red" if index in findings.failed_rows else "")
    return table


def shortened(name: str, width: int) -> str:
    """Return a name in at most `width` characters. An ellipsis replaces its middle, because similar names often differ
    at their ends, as "wan-lora-step-100" and "wan-lora-step-200" do."""
    if cell_len(name) <= width:
        return name
    start, end = name[: len(name) // 2], name[len(name) // 2 :]
    while start + end and cell_len(f"{start}…{end}") > width:
        if cell_len(start) >= cell_len(end):
            start = start[:-1]
        else:
            end = end[1:]
    return f"{start}…{end}"


def _plain(text: str, style: str = "") -> Text:
    """Return a text with its control characters made visible, so that they have no effect on the terminal."""
    return Text(visible(text), style)


def with_commands(text: str) -> Group:
    """Return a text for the terminal, with each command that it suggests indented on a separate line."""
    suggestions, rest = split_commands(visible(text))
    lines = []
    for words, command in suggestions:
        lines += [Text(f"{words}:"), _unwrapped(f"  {command}")]
    if rest:
        lines.append(Text(rest))
    return Group(*lines)


def bullets(items: Sequence[str], red: Collection[int] = ()) -> Group:
    """Return a list with a dash before each item. An item that wraps stays indented, and a command that it suggests
    gets a separate line. `red` has the indices of the items that are red.

    For example, the item "to check, run: pdmd doctor; then retry" becomes:

        - to check, run:
            pdmd doctor
          then retry
    """
    lines: list[RenderableType] = []
    for index, item in enumerate(items):
        style = "red" if index in red else ""
        suggestions, rest = split_commands(visible(item))
        marker = "-"
        for words, command in suggestions:
            lines += [_indented(marker, Text(f"{words}:", style)), _unwrapped(f"    {command}")]
            marker = " "
        if rest:
            lines.append(_indented(marker, Text(rest, style)))
    return Group(*lines)


def _indented(marker: str, text: Text) -> Table:
    table = Table.grid(padding=(0, 1, 0, 0))
    table.add_row(marker, text)
    return table


def _unwrapped(command: str) -> Text:
    """Return a command that stays on one line however long it is, because a wrapped command cannot be pasted."""
    return Text(command, no_wrap=True, overflow="ignore")


def markdown(findings: Findings, alert: str = "") -> str:
    """Lay out the findings as Markdown. An `alert`, if there is one, stands in bold below the headline."""
    paragraphs = [
        f"## {escape(findings.headline)}" if findings.headline else "",
        f"**{alert}**" if alert else "",
        markdown_list(findings.answers),
        f"**What to do:** {with_code(findings.next_step)}" if findings.next_step else "",
        markdown_table(findings.head, findings.rows) if findings.rows else "",
        escape(findings.legend),
        markdown_list(findings.notes),
        *(folded(heading, body) for heading, body in findings.folded),
    ]
    return "\n\n".join(paragraph for paragraph in paragraphs if paragraph) + "\n"


def markdown_list(lines: Sequence[str]) -> str:
    return "\n".join(f"- {with_code(line)}" for line in lines)


def markdown_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return grid(list(map(escape, head)), [list(map(escape, row)) for row in rows])
