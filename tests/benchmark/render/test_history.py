"""Results over time: their order, the baselines that were replaced, where a curve ends, and the page."""

import itertools
import json
import re
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.render.history.page import curves, labels
from pdmd.benchmark.render.history.points import Point, histories
from pdmd.benchmark.render.record.report import report_of
from pdmd.benchmark.render.record.rows import rows_of
from pdmd.benchmark.render.text import for_model_card
from pdmd.benchmark.results.saved import read_saved
from pdmd.media import write_video
from tests.support.browser import needs_browser
from tests.support.measured_pans import measured
from tests.support.result_folders import N, flow, put, write


def dated(folder: Path, created: str, speed: float = 1.0, n: int = N) -> Path:
    values = flow(1, n)
    values |= {"optical_flow_dis": speed * values["optical_flow_dis"]}
    return write(folder, values, change=lambda content: put("provenance", "created")(content, created))


def accepted(folder: Path, *names_and_reasons: tuple[str, str]) -> Path:
    """Return a baseline that has accepted these results. `base` was measured last, and moves most."""
    results = {"dmd": ("2025-11-01", 0.4), "mogan": ("2025-11-02", 0.9), "base": ("2025-11-03", 1.0)}
    for name, (day, speed) in results.items():
        dated(folder / "bench" / name, day, speed)
    for name, reason in names_and_reasons:
        accept(folder / "baseline", folder / "bench" / name, reason, report_only=True)
    return folder / "baseline"


def test_baselines_stand_in_the_order_of_acceptance(tmp_path) -> None:
    """In the order of measuring, a loss of 60 % looked like a rise."""
    baseline = accepted(tmp_path, ("base", "the teacher"), ("dmd", "four steps"))
    first, second = histories([baseline])["motion"]
    assert [(first.model, first.reason), (second.model, second.reason)] == [
        ("base", "the teacher"),
        ("dmd", "four steps"),
    ]
    assert second.values["optical_flow_dis"] / first.values["optical_flow_dis"] == pytest.approx(0.4)

    points = histories([tmp_path / "bench", baseline, baseline])["motion"]
    assert [(point.model, point.is_baseline) for point in points] == [("mogan", False), ("base", True), ("dmd", True)]
    assert points[1].path == tmp_path / "bench/base/result.json"  # which has the samples
    assert [dot.before and dot.before.point.model for dot in curves(points)[0].dots] == [None, None, "base"]


def test_a_rollback_is_a_point_with_its_reason(cli, tmp_path) -> None:
    baseline = accepted(tmp_path, ("base", "first"), ("mogan", "faster"), ("base", "users saw flicker"))
    points = histories([baseline])["motion"]
    assert [point.is_rollback for point in points] == [False, False, True]
    assert labels(points) == {0: "base", 1: "mogan", 2: "back to base"}
    assert cli("history", baseline) == 0
    assert re.search("rollback.*users saw flicker", (tmp_path / "history/history.html").read_text())


def test_a_replaced_baseline_without_stored_metrics_keeps_its_reason(tmp_path) -> None:
    file = accepted(tmp_path, ("base", "first"), ("mogan", "faster")) / "result.json"
    content = json.loads(file.read_text())
    del content["provenance"]["accepted"][1]["replaced"]["metrics"]
    file.write_text(json.dumps(content))
    points = histories([file.parent])["motion"]
    assert [(point.model, point.reason) for point in points] == [("base", "first"), ("mogan", "faster")]


def sharp_results(folder: Path) -> tuple[Path, Path]:
    """The student is sharper in three prompts of four, but its arithmetic mean is lower."""
    sharpness = np.resize([100.0, 100, 100, 2000], N)
    student = np.where(sharpness < 1000, 1.2, 0.8) * sharpness
    base = write(folder / "base", flow(1) | {"sharpness": sharpness})
    return base, write(folder / "student", flow(1) | {"sharpness": student})


def test_the_sharpness_is_one_figure_in_the_history_the_comparison_and_a_single_report(tmp_path) -> None:
    """It fell in the history, and rose in the comparison."""
    base, student = sharp_results(tmp_path)
    expected = [(100**3 * 2000) ** 0.25, (120**3 * 1600) ** 0.25]
    (row,) = [row for row in rows_of(pdmd.compare(base, student)) if row.title == "sharpness"]
    assert row.means == pytest.approx(expected)
    for folder in base, student:  # the second replaces the first, and with it the first's items.csv
        accept(tmp_path / "baseline", folder, "better", report_only=True)
    for folders in [base, student], [tmp_path / "baseline"]:
        assert [point.values["sharpness"] for point in histories(folders)["motion"]] == pytest.approx(expected)
    alone = report_of({"base": read_saved(base)})
    assert [cells[1] for cells in alone.table.rows if cells[0] == "sharpness"] == [f"{expected[0]:.2f}"]


def test_where_only_the_stored_mean_of_the_sharpness_is_known_it_has_another_name(tmp_path) -> None:
    base, _ = sharp_results(tmp_path)
    assert "sharpness, arithmetic mean (" in for_model_card(read_saved(base).result)
    for folder in base, tmp_path / "student", base:
        accept(tmp_path / "baseline", folder, "better", report_only=True)
    file = tmp_path / "baseline/result.json"
    content = json.loads(file.read_text())
    content["provenance"]["accepted"][1]["replaced"]["metrics"].pop()  # as 0.18.0 stored them
    file.write_text(json.dumps(content))
    first, _, last = histories([file.parent])["motion"]
    assert first.values["sharpness, arithmetic mean"] == pytest.approx(575)
    assert "sharpness" not in first.values
    assert last.is_rollback


@needs_browser
def test_a_history_with_a_rollback_plays_the_clips_of_each_baseline(cli, tmp_path, browser) -> None:
    for name, speed in ("good", 4), ("slow", 1):
        measured(tmp_path / "bench" / name, speed=lambda prompt, seed, speed=speed: speed)
    for name, reason in ("good", "first"), ("slow", "cheaper"), ("good", "users saw slow clips"):
        accept(tmp_path / "baseline", tmp_path / "bench" / name, reason, report_only=True)
    assert cli("history", "baseline", "bench") == 0
    window = browser(tmp_path / "history/history.html", 390)
    assert "users saw slow clips" in window.see("document.querySelector('.baselines li:has(.rollback)').innerText")
    window.see("figures = [...document.querySelectorAll('.samples figure')]; figures[1].scrollIntoView()")
    assert window.see("figures.map(figure => figure.querySelector('b').innerText)") == ["good", "slow", "good"]
    assert window.see("figures.map(figure => !!figure.querySelector('.rollback'))") == [False, False, True]
    window.wait("figures.every(figure => figure.querySelector('video').played.length)")
    first, slow, last = window.see("figures.map(figure => figure.querySelector('video').src)")
    assert first == last != slow
    assert window.see("document.documentElement.scrollWidth <= innerWidth")


def test_a_prompt_of_a_baseline_is_not_called_unknown(tmp_path, refused) -> None:
    baseline = accepted(tmp_path, ("base", "first"))
    assert "a baseline has no clips" in refused("history", str(baseline), "--prompt", "m001")
    assert "no result has it" in refused("history", str(baseline), "--prompt", "m0001")


@needs_browser
def test_the_page_names_its_points_and_fits_narrow_screens(cli, tmp_path, browser) -> None:
    baseline = accepted(tmp_path, ("base", "word" * 60), ("mogan", "faster"), ("base", "back"))
    for day in range(1, 29):
        dated(tmp_path / "nights" / f"a-student-with-a-very-long-name-{day * 'x'}", f"2026-12-{day:02}")
    assert cli("history", baseline, "--out", "few") == cli("history", baseline, "nights", "--out", "many") == 0
    window = browser(tmp_path / "few/history.html", 1280)
    assert window.see("document.querySelector('.names').innerText").split("\n") == ["base", "mogan", "back to base"]
    for folder, width in itertools.product(("few", "many"), (768, 390)):
        window.open(tmp_path / folder / "history.html", width)
        window.see("document.querySelector('details').open = true")
        assert window.see("document.documentElement.scrollWidth") <= width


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
        [["step-50", "step-200", "step-1000"]],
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
    dots, starts = curves(points)[0].dots, [line[0] for line in lines]
    assert [dot.point.model for dot in dots if not dot.before] == starts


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


def test_a_curve_ends_where_the_prompts_change(tmp_path) -> None:
    for day, n in (("2026-11-01", N), ("2026-11-02", N - 1), ("2026-11-03", N // 2), ("2026-11-04", N // 2)):
        dated(tmp_path / day, day, n=n)
    (points,) = histories([tmp_path]).values()
    dots = next(curve for curve in curves(points) if curve.name == "optical_flow_dis").dots
    assert [bool(dot.before) for dot in dots] == [False, True, False, True]


def test_two_results_of_one_minute_both_show_their_samples(cli, tmp_path) -> None:
    for second in "12":
        folder = dated(tmp_path / second / "model", f"2026-11-01T10:00:0{second}+00:00")
        for clip in read_saved(folder / "result.json").items[:3]:
            write_video(folder / clip["file"], np.full((3, 16, 16, 3), 99, np.uint8), 8)
    assert cli("history", tmp_path, "--out", tmp_path / "out", "--prompt", "m001") == 0
    page = (tmp_path / "out" / "history.html").read_text()
    assert page.count("<video ") == 2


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
