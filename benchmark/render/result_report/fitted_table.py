"""Fits the table of several models (overview.py) into a given width, with one line for each model.

A table that is too wide loses these things in turn, until it fits:

1. the minor columns, which neither decide a verdict nor answer the suite's question;
2. the intervals;
3. the speed-up, and the means of the metrics;
4. the middle of long names;
5. the remaining shares, and the NFE.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from rich import box
from rich.cells import cell_len
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible

from ...metrics.table import TOPICS
from ..formats.findings import shortened
from .overview import ACCURACY, NFE, SECONDS, SPEEDUP, Overview

COLUMN_GAP = 2  # characters
MIN_NAME_WIDTH = 16  # characters
VERDICT_STYLES = {"passed": "green", "FAILED": "bold red", "undecided": "yellow"}
Columns = Mapping[str, list[str]]  # the cells of each column, by head


@dataclass(frozen=True)
class FittedTable:
    """What is left of the table in `width` characters."""

    columns: Columns
    width: int
    has_intervals: bool
    has_false_gain: bool  # whether a cell has the star of `Overview.footnotes`

    def renderable(self) -> Table:
        """Return the table for rich. The heads take several lines if there is no room for them in one."""
        one_line = [max(map(cell_len, [head, *cells])) for head, cells in self.columns.items()]
        wraps_heads = _with_gaps(one_line) > self.width
        table = Table(box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False, show_edge=False)
        for head, cells in self.columns.items():
            text = textwrap.fill(head, _column_width(head, cells)) if wraps_heads else head
            table.add_column(Text(text), justify="left" if head in ("model", "verdict") else "right", overflow="fold")
        for *cells, verdict in zip(*self.columns.values(), strict=True):
            table.add_row(*map(Text, cells), Text(verdict, VERDICT_STYLES.get(verdict, "")))
        return table


def fitted_table(overview: Overview, width: int) -> FittedTable:
    """Return as much of the overview's table as fits into `width` characters."""
    minor, means, last = _heads_by_need(overview)
    with_intervals, without_intervals = _columns(overview, " ({})"), _columns(overview, "")
    columns = _dropping(minor, with_intervals, width)
    if _width(columns) > width:
        columns = _dropping([*minor, *means], without_intervals, width)
    if _width(columns) > width:
        room_for_names = _column_width("model", columns["model"]) - (_width(columns) - width)
        columns["model"] = [shortened(name, max(room_for_names, MIN_NAME_WIDTH)) for name in columns["model"]]
        columns = _dropping(last, columns, width)

    values = {head: cells for head, cells in columns.items() if head != "model"}
    return FittedTable(
        columns,
        width,
        has_intervals=any(cells != without_intervals[head] for head, cells in values.items()),
        has_false_gain=any("%*" in " ".join(cells) for cells in values.values()),
    )


def _heads_by_need(overview: Overview) -> tuple[list[str], list[str], list[str]]:
    """Return the heads of the columns that steps 1, 3 and 5 may drop, each list in the order of dropping them."""
    key_shares, minor_shares = [], []
    for topic, head in zip(overview.topics, overview.shares_head, strict=True):
        if topic in overview.key_topics:
            key_shares.append(head)
        else:
            minor_shares.append(head)

    accuracy, key_means, other_means = [], [], []
    for name, head in overview.metrics.items():
        if name in TOPICS[ACCURACY]:  # if the accuracy decides a verdict, it has a share too
            accuracy.append(head)
        elif any(name in row.key_metrics for row in overview.rows):
            key_means.append(head)
        else:
            other_means.append(head)

    minor = [SECONDS, *overview.distance_head, *accuracy, *reversed(minor_shares)]
    # --same-seed adds the columns `to_base_head`, such as PSNR. The user has asked for them, so they stay long.
    last = [*reversed(overview.to_base_head), NFE, *reversed(key_shares), *overview.prompts_head]
    return minor, [*reversed(other_means), SPEEDUP, *reversed(key_means)], last


def _columns(overview: Overview, interval: str) -> dict[str, list[str]]:
    """Return all columns. `interval` is the format string of an interval after its value."""
    rows = [overview.cells(row, interval) for row in overview.rows]
    columns = {}
    for head, *cells in zip(overview.head, *rows, strict=True):
        columns[visible(head)] = [visible(cell) for cell in cells]
    return columns


def _dropping(heads: Iterable[str], columns: Columns, width: int) -> dict[str, list[str]]:
    """Return the columns that are left after dropping those with these `heads` in turn, until the table fits."""
    remaining = dict(columns)
    for head in heads:
        if _width(remaining) > width:
            remaining.pop(visible(head), None)
    return remaining


def _column_width(head: str, cells: Iterable[str]) -> int:
    """Return the width that a column needs if its head is wrapped between words."""
    return max(map(cell_len, [*head.split(), *cells]))


def _width(columns: Columns) -> int:
    return _with_gaps([_column_width(head, cells) for head, cells in columns.items()])


def _with_gaps(widths: list[int]) -> int:
    return sum(widths) + COLUMN_GAP * (len(widths) - 1)
