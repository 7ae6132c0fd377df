"""Several models share one table, with the verdicts of `pdmd compare`, and with times that say if they are unsure."""

from __future__ import annotations

import io
from dataclasses import asdict, replace
from pathlib import Path

import pytest
from rich.console import Console

import pdmd
from pdmd.benchmark.compare.joint_report import compare_and_report
from pdmd.benchmark.report import tradeoff
from pdmd.benchmark.report.overview import Overview
from pdmd.benchmark.report.terminal import show_overview
from pdmd.benchmark.speed import Speed, read_speed, speedup
from tests.benchmark.compare.test_compare import flow, write

TEACHER = Speed(80, 8.0, 0.0, 0.0, 16, 8, "a GPU", "bfloat16", "today", "0" * 64)


def result(
    folder: Path,
    calls: int,
    motion: float = 1.0,
    waiting: float | None = None,
    teacher: dict | None = None,
    **model: object,
) -> Path:
    """A result that has this share of the teacher's motion, and takes 0.1 seconds for each call."""
    speed = replace(TEACHER, network_calls=calls, denoising_seconds=calls / 10, waiting_share=waiting)

    def change(content: dict) -> None:
        content["generation"]["model"] |= model
        content["generation"] |= {"teacher": teacher} if teacher else {}
        content["provenance"]["speed"] = asdict(speed)

    values = flow(1)
    return write(folder, values | {"optical_flow_dis": motion * values["optical_flow_dis"]}, change=change)


@pytest.fixture
def results(tmp_path) -> dict[str, Path]:
    untrained = {"kind": "teacher", "untrained": True}
    return {
        "euler-4": result(tmp_path / "sprites-euler-4-calls", 4, 0.6, **untrained),
        "euler-16": result(tmp_path / "sprites-euler-16-calls", 16, 0.95, **untrained),
        "euler-32": result(tmp_path / "sprites-euler-32-calls", 32, 1.0, **untrained),
        "student": result(tmp_path / "student", 4, 0.96, kind="student"),
        "teacher": result(tmp_path / "sprites", 80, kind="teacher"),
    }


def overview_of(*paths: Path) -> Overview:
    overview = compare_and_report(paths, paths[0].parent / "report")[1]
    assert overview
    return overview


def test_the_first_model_is_the_base_unless_a_student_records_another(tmp_path) -> None:
    """Every pipeline counts as a teacher. A fast one became the base, which reversed the verdict."""
    own = {"name": "wan", "sha256": "a", "network_calls": 80}
    clips = result(tmp_path / "clips", 80, kind="function")
    turbo = result(tmp_path / "turbo", 4, 0.6, kind="teacher", sha256="b")
    wan = result(tmp_path / "wan", 80, kind="teacher", sha256="a")
    few_steps = result(tmp_path / "wan-2-steps", 4, 0.6, kind="teacher", sha256="a")
    student = result(tmp_path / "student", 4, teacher=own, kind="student")
    assert [row.verdict for row in overview_of(clips, turbo).rows] == ["base", "FAILED"]
    assert overview_of(turbo, few_steps, student, wan).base.label == "wan"
    assert overview_of(clips, student, few_steps).base.label == "clips"
    assert overview_of(student, turbo).base.label == "student"


def test_the_teacher_is_the_base_and_each_verdict_is_that_of_a_comparison(results) -> None:
    overview = overview_of(*results.values())
    assert overview.base.label == "sprites"
    assert [row.verdict for row in overview.rows[1:]] == ["FAILED", "passed", "passed", "passed"]
    for row in overview.rows[1:]:
        assert row.verdict.lower() == pdmd.compare(results["teacher"], row.saved.path).verdict
    assert overview.cells(overview.rows[-1])[:4] == ["student", "4", "0.4", "20x"]
    assert overview.rows[-1].kept["motion"].share == pytest.approx(0.96, abs=0.005)
    assert overview.remarks[0].startswith("sprites-euler-4-calls against sprites: FAILED: optical flow")


def test_the_answer_says_what_training_gains_over_fewer_steps(results) -> None:
    against_teacher, against_untrained = overview_of(*results.values()).answers
    assert against_teacher.startswith("student against sprites: 20 times fewer calls")
    assert against_untrained.startswith("student against sprites-euler-16-calls, the cheapest untrained row")
    assert against_untrained.endswith("4 times fewer calls, 4 times as fast")
    none_as_good = overview_of(results["teacher"], results["euler-4"], results["student"]).answers[1]
    assert none_as_good == "The untrained teacher does not keep as much as student with up to 4 calls."


def test_the_table_fits_80_columns_without_cutting_a_name_or_a_number(results) -> None:
    console = Console(file=io.StringIO(), force_terminal=True, width=80, color_system=None)
    show_overview(overview_of(*results.values()), console)
    lines = console.file.getvalue().splitlines()
    assert max(map(len, lines)) <= 80
    assert any(line.startswith(("sprites-euler-16-calls", "euler-16-calls")) for line in lines if "FAILED" not in line)
    (row,) = [line.split() for line in lines if line.startswith("student  ")]
    assert row == ["student", "4", "0.4", "20x", "96", "%", "100", "%", "passed"]


def test_the_command_prints_the_table_that_its_reports_open_with(results, cli, capfd, tmp_path) -> None:
    assert cli("report", results["student"], results["teacher"], "--out", tmp_path / "both") == 0
    printed = capfd.readouterr().out
    assert printed.startswith("student against sprites: 20 times fewer calls")
    assert printed.splitlines()[-1] == str(tmp_path / "both" / "report.html")
    markdown, page = ((tmp_path / "both" / name).read_text() for name in ("report.md", "report.html"))
    assert "| student | 4 | 0.4 | 20x | 96 % (" in markdown
    assert page.index(">20x<") < page.index('class="tradeoff"') < page.index(">Typical<") < page.index("differ most")


def test_models_are_plotted_at_their_time_and_share(results) -> None:
    motion = tradeoff.plots(overview_of(results["teacher"], results["euler-16"], results["student"]))[0]
    student, euler, teacher = motion.points
    assert (euler.x - student.x) / (teacher.x - student.x) == pytest.approx(0.463, abs=0.001)  # log 4 over log 20
    assert teacher.y == motion.base_y < student.y < euler.y
    assert student.top <= student.y <= student.bottom


def test_a_time_from_a_busy_machine_is_called_unsure(results, tmp_path) -> None:
    """Under load a student with 20 times fewer calls was once said to be 31 times as fast."""
    overview = overview_of(results["teacher"], result(tmp_path / "busy", 4, waiting=0.5))
    assert overview.cells(overview.rows[1])[2:4] == ["0.4?", "20x?"]
    assert "unsure since the machine was busy" in overview.answers[0]
    assert overview.legend[-1].startswith("? Unsure")
    assert "uneven" in str(speedup(replace(TEACHER, batch_spread=0.5), TEACHER))
    assert "unsure" not in str(speedup(replace(TEACHER, waiting_share=0.02, batch_spread=0.05), TEACHER))


def test_a_speed_of_an_earlier_version_is_read() -> None:
    earlier = {key: value for key, value in asdict(TEACHER).items() if value is not None}
    assert read_speed(earlier) == TEACHER
