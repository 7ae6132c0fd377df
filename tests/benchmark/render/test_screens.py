"""A terminal shows what decides the verdict. Tables fit the width, with a line for each model."""

from __future__ import annotations

import io
from pathlib import Path

import numpy as np
import pytest
from rich.cells import cell_len
from rich.console import Console

import pdmd
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats.findings import shortened
from pdmd.benchmark.render.formats.reporter import Medium
from pdmd.benchmark.render.result_report.terminal import show_overview, show_result
from pdmd.benchmark.render.result_report.visible_artefacts import ArtefactTable, ModelCount
from pdmd.benchmark.results.schema import load
from tests.support import wording
from tests.support.overviews import overview_of, screen
from tests.support.result_folders import flow, write

VALUES = flow(1) | {"sharpness": np.linspace(100, 200, 60), "steadiness_dis": np.full(60, 0.8)}
BLURRED = {"sharpness": 0.4 * VALUES["sharpness"]}
UNSTEADY = {"steadiness_dis": 0.75 + np.linspace(-0.2, 0.2, 60)}  # a loss as large as the margin, so undecided
FLOW_ROWS = [
    "optical flow (DIS), mean, 52 prompts",
    "optical flow (DIS), typical, 52 prompts",
]  # 8 of the 60 hardly move


def sides(folder: Path, changes: dict, student: str = "student") -> tuple[Path, Path]:
    return write(folder / "base", VALUES), write(folder / student, VALUES | changes)


def table_in(lines: list[str], row_count: int) -> list[str]:
    """The rule below a table's head, and its rows."""
    rule = next(number for number, line in enumerate(lines) if line.startswith("─"))
    return lines[rule : rule + 1 + row_count]


@pytest.mark.parametrize(
    ("changes", "deciding", "others"),
    [
        ({}, [], "4 passed"),
        (UNSTEADY, ["steadiness (DIS)"], "3 passed"),
        (UNSTEADY | BLURRED, ["sharpness"], "2 passed, 1 undecided"),
    ],
)
def test_a_terminal_has_the_deciding_rows_and_the_suites_own_and_the_page_the_rest(tmp_path, changes, deciding, others):
    reporter = ComparisonReporter(pdmd.compare(*sides(tmp_path, changes)))
    terminal = reporter.findings(Medium.SCREEN)
    assert sorted(row[0] for row in terminal.rows) == FLOW_ROWS + deciding
    assert not terminal.left_out
    assert reporter.page().partition("The other metrics")[2].partition("</details>")[0].count(
        "<tr><th>"
    ) == 1 + 4 - len(deciding)
    for medium in Medium.SCREEN, Medium.MARKDOWN, Medium.PAGE:
        assert len(reporter.findings(medium).rows) == 6


def test_the_legend_states_the_rule_of_the_gates_in_use(tmp_path) -> None:
    folders, gates = sides(tmp_path, {}), tmp_path / "gates.toml"
    gates.write_text('[gate.sharpness]\nmargin = 0.15\nrequire = "non-inferior"\n')
    for file, rule in (None, wording.GATE_FAILS_IF), (gates, wording.STRICT_GATE_FAILS_IF):
        legend = ComparisonReporter(pdmd.compare(*folders, file)).findings(Medium.SCREEN).legend
        assert rule in legend
        assert (wording.STRICT_GATE_FAILS_IF in legend) == (file is not None)


@pytest.mark.parametrize("columns", [64, 80, 100])
def test_piped_tables_fit_columns_and_sentences_stay_whole(tmp_path, monkeypatch, columns: int) -> None:
    folders = sides(tmp_path, BLURRED, student="a-student-with-a-very-long-name-after-many-updates-step-12000")
    overview, reporter = overview_of(*folders), ComparisonReporter(pdmd.compare(*folders))
    monkeypatch.setenv("COLUMNS", str(columns))
    of_models, of_metrics = Console(file=io.StringIO()), Console(file=io.StringIO())
    show_overview(overview, of_models)
    reporter.show(of_metrics)

    lines = of_models.file.getvalue().splitlines()
    assert lines[0] == overview.answers[0].headline
    table = table_in(lines, 2)
    assert max(map(cell_len, table)) <= columns
    assert table[-1].split()[0].endswith("step-12000")
    assert table[-1].split()[-3:] == ["40", "%", "FAILED"]

    table = table_in(of_metrics.file.getvalue().splitlines(), 6)
    assert max(map(cell_len, table)) <= columns
    assert all(row.endswith(("passed", "FAILED")) for row in table[1:])


def test_a_shortened_name_keeps_both_ends() -> None:
    assert shortened("wan-lora-step-100", 17) == "wan-lora-step-100"
    assert shortened("wan-lora-step-100", 9) == "wan-…-100"
    assert cell_len(shortened("圆" * 20, 9)) <= 9


def test_prompt_accuracy_has_a_second_column_only_if_it_decides(tmp_path) -> None:
    share = wording.SHARE_COLUMN.format(topic="prompt accuracy")
    assert share not in overview_of(*sides(tmp_path / "sound", {})).head
    assert share in overview_of(*sides(tmp_path / "wrong", {"fidelity": 0.5 * VALUES["fidelity"]})).head


def test_the_table_of_models_has_a_metric_that_decides(tmp_path) -> None:
    assert "steadiness_dis" not in overview_of(*sides(tmp_path / "sound", {})).metrics
    assert "steadiness_dis" in overview_of(*sides(tmp_path / "unsteady", UNSTEADY)).metrics


def test_the_table_of_diversity_has_its_absolute_value(tmp_path) -> None:
    """Without LPIPS's weights, factor diversity is the only measure of diversity on `pans`."""
    base, student = (
        write(tmp_path / name, {"fidelity": np.ones(21), "factor_diversity": np.full(21, value)}, "diversity")
        for name, value in [("base", 0.875), ("student", 0.525)]
    )
    _, base_row, student_row = table_in(screen(overview_of(base, student)), 2)
    assert "0.875" in base_row.split()
    assert "0.525" in student_row.split()


def test_a_result_without_intervals_has_no_column_for_them(tmp_path, capsys) -> None:
    for count in 1, 60:
        path = write(tmp_path / str(count), {"sharpness": VALUES["sharpness"][:count]}) / "result.json"
        show_result(load(path), path)
        assert ("interval" in capsys.readouterr().out) == (count > 1)


def test_the_base_has_one_count_of_an_artefact_unless_its_students_disagree() -> None:
    """Whether repeated frames can be seen depends on a clip's partner, so a comparison can find another count."""

    def table(*in_base: int) -> ArtefactTable:
        columns = {"base": {"repeat frames": ModelCount("jerky", 1, 32)}}
        for number, count in enumerate(in_base):
            columns[str(number)] = {"repeat frames": ModelCount("jerky", 1, 32, in_base=count)}
        return ArtefactTable("clips", columns)

    agreeing, disagreeing = table(2, 2), table(1, 2)
    assert [agreeing.cell(label, "repeat frames") for label in agreeing.columns] == ["2 of 32", "1 of 32", "1 of 32"]
    assert disagreeing.cell("base", "repeat frames") == "1 of 32"
    assert disagreeing.cell("1", "repeat frames") == wording.COUNT_WITH_BASE.format(count="1 of 32", base=2)
    assert disagreeing.legend.startswith(agreeing.legend)
    assert len(disagreeing.legend) > len(agreeing.legend)
