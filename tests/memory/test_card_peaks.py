"""Training, sampling and measuring fit the cards in docs/gpus.md, at the published sizes."""

import re

import pytest

from pdmd.train.memory.machine import GB
from tests.scripts.card_peaks import COLUMNS, ROOT, documented_cards, usable_bytes


def reported_peaks() -> dict[str, dict[str, float]]:
    """The table in reports/speed/gpus.md: GB by teacher and column."""
    page = (ROOT / "reports/speed/gpus.md").read_text(encoding="utf-8")
    section = page.partition("## Simulated peaks of memory")[2].partition("\n## ")[0]
    table = {}
    for teacher, cells in re.findall(r"^\| (\S+) \| (\d.*) \|$", section, re.MULTILINE):
        values = map(float, cells.split(" | "))
        table[teacher] = dict(zip(("usable", *COLUMNS), values, strict=True))
    return table


def test_the_reported_peaks_fit_the_documented_cards() -> None:
    """A smaller card in the manual needs a simulation first."""
    table = reported_peaks()
    assert list(table) == list(documented_cards()) != []
    for teacher, card in documented_cards().items():
        assert table[teacher]["usable"] == round(usable_bytes(card) / GB, 1)
        assert max(table[teacher][column] for column in COLUMNS) <= table[teacher]["usable"]


def simulations() -> list[object]:
    """Each cell of the table. Every push repeats one row, and the weekly tests repeat the others."""
    cases = []
    for teacher in documented_cards():
        mark = pytest.mark.long if teacher == "Wan2.1-1.3B" else pytest.mark.slow
        cases += [pytest.param(teacher, column, marks=mark) for column in COLUMNS]
    return cases


@pytest.mark.parametrize(("teacher", "column"), simulations())
def test_the_simulation_still_finds_the_reported_peak(teacher: str, column: str) -> None:
    """A change that needs more memory must show in the table."""
    size = usable_bytes(documented_cards()[teacher])
    peak = COLUMNS[column](teacher.lower(), size)
    assert peak <= size
    assert peak / GB == pytest.approx(reported_peaks()[teacher][column], rel=0.03)
