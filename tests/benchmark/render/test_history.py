"""Results over time: their order, the baselines that were replaced, where a curve ends, and the page."""

from __future__ import annotations

import json
import re
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.render.result_report.history import Point, curves, histories
from pdmd.benchmark.results.saved import read_saved
from pdmd.media import write_video
from tests.support.result_folders import N, flow, put, write


def dated(folder: Path, created: str, speed: float = 1.0, n: int = N) -> Path:
    values = flow(1, n)
    values |= {"optical_flow_dis": speed * values["optical_flow_dis"]}
    return write(folder, values, change=lambda content: put("provenance", "created")(content, created))


def test_a_baseline_knows_the_numbers_of_those_before(tmp_path) -> None:
    base, days = tmp_path / "base", ["2026-11-03", "2026-11-01", "2026-11-02"]
    for speed, day in zip((1, 0.9, 0.8), days, strict=True):
        accept(base, dated(tmp_path / day, day, speed), f"of {day}", report_only=True)
    points = histories([base])["motion"]
    assert [(p.day, p.reason, p.accepted) for p in points] == [(day, f"of {day}", True) for day in sorted(days)]
    flows = [point.metrics["optical_flow_dis"].value for point in points]
    assert np.divide(flows, flows[-1]) == pytest.approx([0.9, 0.8, 1])
    for paths in ([base, tmp_path], [tmp_path / days[1], base]):
        first, *others = histories(paths)["motion"]
        assert (first.path, first.reason, first.accepted) == (tmp_path / days[1] / "result.json", f"of {days[1]}", True)
        assert len(others) == 2  # each once


def test_checkpoints_come_by_their_steps_and_others_by_date(tmp_path) -> None:
    for step, day in ((1000, "2026-11-01"), (50, "2026-11-02"), (200, "2026-11-03")):
        dated(tmp_path / "run" / f"step-{step}", day)
    assert [point.model for point in histories([tmp_path])["motion"]] == ["step-50", "step-200", "step-1000"]
    dated(tmp_path / "run" / "teacher", "2026-10-01")
    assert [point.day[-2:] for point in histories([tmp_path])["motion"]] == ["01", "02", "03", "01"]


def test_the_checkpoints_of_a_run_are_drawn_over_their_updates_after_the_teacher(cli, tmp_path) -> None:
    for day, name in enumerate(["wan-step-000250", "wan-step-000050", "sprites", "wan-step-000100"], start=1):
        dated(tmp_path / "bench" / name, f"2026-11-0{day}")
    (points,) = histories([tmp_path / "bench"]).values()
    assert [point.label for point in points] == ["sprites", "update 50", "update 100", "update 250"]
    assert [(dot.position, dot.joined) for dot in curves(points)[0].dots] == [
        (0, False),
        (1, False),
        (1.5, True),
        (3, True),
    ]
    assert cli("history", "bench") == 0
    assert "update 250" in (tmp_path / "history/history.html").read_text()


def history_of(folder: Path, names: list[str], teacher: str = "") -> list[Point]:
    """Return the history of models that were measured in this order, one on each day."""
    for day, name in enumerate(names, start=1):
        file = dated(folder / str(day) / name, f"2026-11-{day:02}") / "result.json"
        if name == teacher:
            content = json.loads(file.read_text())
            content["generation"]["model"]["kind"] = "teacher"
            file.write_text(json.dumps(content))
    return histories([folder])["motion"]


@pytest.mark.parametrize(
    "lines",
    [
        [["wan2.1"], ["checkpoint-500", "checkpoint-1000", "checkpoint-1500"], ["checkpoint-final"]],
        [["base"], ["epoch1-900-fp16", "epoch1-1000-fp16", "epoch2-1100-fp16"]],
        [["wan-teacher"], ["wan-step-000050", "wan-step-000100"], ["wan"]],
        [["wan"], ["a-step-000050", "a-step-000100"], ["b-step-000050", "b-step-000100"], ["student"]],
    ],
)
def test_checkpoints_stand_between_other_models_and_the_finished_student(lines: list[list[str]], tmp_path) -> None:
    """A line through checkpoints in the order of their measuring shows a steady loss as a recovery."""
    expected = [name for line in lines for name in line]
    points = history_of(tmp_path, expected[::-1])
    assert [point.model for point in points] == expected
    assert len({point.label for point in points} - {point.day for point in points}) == len(points)
    dots, starts = curves(points)[0].dots, [line[0] for line in lines]
    assert [dot.point.model for dot in dots if not dot.joined] == starts
    assert [dot.position for dot in dots] == sorted({dot.position for dot in dots})


def test_a_teacher_with_the_name_of_the_run_is_not_its_finished_student(tmp_path) -> None:
    points = history_of(tmp_path, ["wan-step-000050", "wan-step-000100", "wan"], teacher="wan")
    assert points[0].model == "wan"


@pytest.mark.parametrize(
    "names",
    [
        ["nightly-11-29", "nightly-11-30", "nightly-12-01"],
        ["9f3e2aa", "7654321", "c01dbee", "1234567", "e4d909c"],
        ["v2", "v1", "v2"],
    ],
)
def test_numbers_that_are_no_steps_leave_a_history_in_the_order_of_its_dates(names: list[str], tmp_path) -> None:
    points = history_of(tmp_path, names)
    assert [point.model for point in points] == names
    assert all(point.label == point.day for point in points)


def test_a_curve_ends_where_the_prompts_change(tmp_path) -> None:
    for day, n in (("2026-11-01", N), ("2026-11-02", N - 1), ("2026-11-03", N // 2), ("2026-11-04", N // 2)):
        dated(tmp_path / day, day, n=n)
    (points,) = histories([tmp_path]).values()
    dots = next(curve for curve in curves(points) if curve.name == "optical_flow_dis").dots
    assert [dot.joined for dot in dots] == [False, True, False, True]


def test_two_results_of_one_minute_both_show_their_samples(cli, tmp_path) -> None:
    for second in "12":
        folder = dated(tmp_path / second / "model", f"2026-11-01T10:00:0{second}+00:00")
        for clip in read_saved(folder / "result.json").items[:3]:
            write_video(folder / clip["file"], np.full((3, 16, 16, 3), 99, np.uint8), 8)
    assert cli("history", tmp_path, "--out", tmp_path / "out", "--prompt", "m001") == 0
    page = (tmp_path / "out" / "history.html").read_text()
    assert all(f"model, 2026-11-01 10:00:0{second}" in page for second in "12")


def test_the_command_writes_a_page_and_a_picture(cli, tmp_path, capsys) -> None:
    for i in (1, 2):
        dated(tmp_path / "<b>x", f"2026-11-0{i}").rename(tmp_path / f"{i}")
    assert cli("history", tmp_path / "1", tmp_path / "2", "--out", tmp_path / "out") == 0
    page = (tmp_path / "out" / "history.html").read_text()
    assert (tmp_path / "out" / "history.png").read_bytes().startswith(b"\x89PNG")
    assert len(re.findall(r"<circle", page)) == 2 * len(flow(1))
    assert "<b>x" not in page
    assert cli("history", tmp_path / "out") == 2
    assert "there is no result.json" in capsys.readouterr().err


def test_a_student_that_a_run_has_kept_stands_between_its_checkpoints(tmp_path) -> None:
    points = history_of(tmp_path, ["run-step-000012", "student-000010", "run-step-000005", "base"])
    assert [point.model for point in points] == ["base", "run-step-000005", "student-000010", "run-step-000012"]
