"""The screen has a headline, a table that fits its width, and one next step. The rest is in the files."""

import io
import re
import tarfile
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from rich.cells import cell_len
from rich.console import Console

import pdmd
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats.findings import shortened
from pdmd.benchmark.render.formats.reporter import Medium
from pdmd.benchmark.render.record.report import report_of, report_of_comparison
from pdmd.benchmark.render.record.results import not_measured
from pdmd.benchmark.render.text import report_md
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.schema import Missing
from tests.support import wording
from tests.support.joint_reports import cells_of, joint, screen
from tests.support.result_folders import flow, write

VALUES = flow(1) | {"sharpness": np.linspace(100, 200, 60), "steadiness_dis": np.full(60, 0.8)}
BLURRED = {"sharpness": 0.4 * VALUES["sharpness"]}


def sides(folder: Path, changes: dict, student: str = "student") -> tuple[Path, Path]:
    return write(folder / "base", VALUES), write(folder / student, VALUES | changes)


@pytest.fixture(scope="module")
def dmd(tmp_path_factory) -> Comparison:
    """Wan's DMD student has lost its motion, and some of its clips are burnt, though too few to fail."""
    folder = tmp_path_factory.mktemp("real")
    with tarfile.open(Path(__file__).parents[3] / "reports/real/excerpts.tar.xz") as archive:
        archive.extractall(folder, [member for member in archive if "mogan-wan/dmd/" in member.name])
    return pdmd.compare(folder / "mogan-wan/dmd/base", folder / "mogan-wan/dmd/dmd")


def test_a_real_comparison_takes_about_170_words_that_need_no_decoding(dmd) -> None:
    lines = screen(report_of_comparison(dmd))
    text = " ".join(lines)
    assert len(text.split()) <= 180
    assert max(map(cell_len, lines)) <= 80
    assert not re.search("[*†‡]|% confidence|uncorrected|parallax|--names", text)
    assert text.count(wording.WHAT_TO_DO) == 1


def test_a_proven_artefact_is_named_although_it_does_not_fail(dmd) -> None:
    assert dmd.statuses["garish"] == "passed"
    assert re.search(r"- \d+ of 59 clips have burnt, garish colours", " ".join(screen(report_of_comparison(dmd))))


def test_clips_from_another_tool_get_no_advice_on_pdmds_settings(dmd) -> None:
    advice = report_of_comparison(dmd).next_step
    assert advice.startswith("the student moves too little: ")
    assert "--" not in advice


def test_quiet_prints_one_line_and_the_last_line_has_the_verdict(tmp_path, cli, capfd) -> None:
    assert cli("compare", *sides(tmp_path, BLURRED), "--quiet", "--html", tmp_path / "page.html") == 1
    out, err = capfd.readouterr()
    (line,) = out.splitlines()
    assert line.startswith("motion: student against base: FAILED: it keeps only 40 % of the sharpness")
    assert err.splitlines()[-1].endswith("student: FAILED")


def test_the_sharpness_has_one_direction(tmp_path) -> None:
    """A few very sharp clips have lost detail, so the arithmetic mean falls while the gate's figure rises."""
    base = np.resize([100.0, 100, 100, 2000], 60)
    student = {"sharpness": np.where(base < 1000, 1.2, 0.8) * base}
    assert student["sharpness"].mean() < base.mean()
    folders = [write(tmp_path / "base", VALUES | {"sharpness": base})]
    folders += [write(tmp_path / name, VALUES | student) for name in ("a", "b")]
    report = joint(*folders)
    assert cells_of(report, "a")["sharpness kept"].startswith("108 %")
    (row,) = [row for row in report.students[0].rows if row.metric == "sharpness"]
    assert row.means[1] / row.means[0] - 1 == pytest.approx(row.change)
    for name in "report.md", "report.html":
        assert f"{base.mean():.0f}" not in (tmp_path / "report" / name).read_text().partition("base64")[0]


def test_a_fall_to_no_motion_is_given_as_a_lower_bound(tmp_path) -> None:
    """A clip that stands still counts with about a tenth of its partner's motion."""
    moving = np.linspace(2, 3, 12)
    folders = [write(tmp_path / name, {"optical_flow_dis": share * moving}) for name, share in [("a", 1), ("b", 1e-3)]]
    cells = cells_of(joint(*folders), "optical flow (DIS), typical")
    assert [cells[head] for head in ("base", "student", "change")] == ["", "", "-89 % or more"]


@pytest.mark.parametrize(
    ("folder", "stored", "advice"),
    [
        ("clips", "{command} --fetch", "; to measure it, run: pdmd bench --media clips --fetch"),
        (Path(__file__).parent, "{command} --fetch", "; to measure it, repeat the command with --fetch"),
        ("clips", "none: correct the files", "; correct the files"),
        ("clips", "none", ""),
    ],
)
def test_a_metric_that_was_not_measured_only_gets_a_command_that_runs(tmp_path, folder, stored, advice) -> None:
    """A published report hides the folders of an absolute path."""
    command = f"pdmd bench --media {folder}"
    saved = read_saved(
        write(tmp_path / "a", VALUES, change=lambda result: result["provenance"].update(command=command))
    )
    result = replace(saved.result, missing=[Missing("lpips", "why", stored.format(command=command))])
    assert not_measured(result) == [f"LPIPS: why{advice}"]
    section = report_md(report_of({"a": replace(saved, result=result)})).partition("## Not measured")[2]
    assert "none" not in section.partition("##")[0]


def test_the_screen_has_the_rows_that_count_and_markdown_has_all(tmp_path) -> None:
    reporter = ComparisonReporter(pdmd.compare(*sides(tmp_path, BLURRED)))
    on_screen, in_markdown = (reporter.findings(medium).rows for medium in (Medium.SCREEN, Medium.MARKDOWN))
    assert in_markdown == [row.cells for row in reporter.report.students[0].rows]
    assert on_screen == [row for row in in_markdown if row[-1] in ("passed", "undecided", "FAILED")]


@pytest.mark.parametrize("columns", [64, 80, 100])
def test_piped_tables_fit_columns_and_sentences_stay_whole(tmp_path, monkeypatch, columns: int) -> None:
    folders = sides(tmp_path, BLURRED, student="a-student-with-a-very-long-name-after-many-updates-step-12000")
    reporter, console = ComparisonReporter(pdmd.compare(*folders)), Console(file=io.StringIO())
    monkeypatch.setenv("COLUMNS", str(columns))
    reporter.show(console)
    headline, *lines = console.file.getvalue().splitlines()
    assert headline == reporter.report.headline
    rows = [line for line in lines if line.endswith(("passed", "FAILED"))]
    assert len(rows) == 6
    assert max(map(cell_len, rows)) <= columns
    assert not any("…" in row for row in rows)  # a metric's title wraps


def test_a_shortened_name_keeps_both_ends() -> None:
    assert shortened("wan-lora-step-100", 17) == "wan-lora-step-100"
    assert shortened("wan-lora-step-100", 9) == "wan-…-100"
    assert cell_len(shortened("圆" * 20, 9)) <= 9


def test_the_table_of_diversity_has_its_absolute_value(tmp_path) -> None:
    """Without LPIPS's weights, factor diversity is the only measure of diversity on `pans`."""
    base, student = (
        write(tmp_path / name, {"fidelity": np.ones(21), "factor_diversity": np.full(21, value)}, "diversity")
        for name, value in [("base", 0.875), ("student", 0.525)]
    )
    (row,) = [line for line in screen(joint(base, student)) if line.startswith("factor diversity")]
    assert row.split()[2:4] == ["0.875", "0.525"]
