"""Several models share one table, with the verdicts of `pdmd compare`. It leaves out unreliable times."""

from __future__ import annotations

import io
import re
from dataclasses import asdict, replace
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console

import pdmd
from pdmd.benchmark.render.result_report.overview import UNRELIABLE
from pdmd.benchmark.render.result_report.terminal import MAX_LINES, show_overview
from pdmd.benchmark.render.wording.remedies import remedy
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.samples.speed import Speed, Speedup, read_speed, speedup
from tests.support import wording
from tests.support.overviews import overview_of, screen
from tests.support.result_folders import flow, write
from tests.support.wording import says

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
    assert overview.remarks[0].startswith("sprites-euler-4-calls: FAILED: ")
    assert says(overview.remarks[0], wording.KEEPS_ONLY, percent=60, topic="motion")


def test_the_answer_says_what_training_gains_over_fewer_steps(results) -> None:
    overview = overview_of(*results.values())
    (against_untrained,) = overview.notes
    assert says(against_untrained, wording.CHEAPEST_BASELINE, model="student", baseline="sprites-euler-16-calls")
    assert against_untrained.endswith(str(Speedup(network_calls=4, denoising=4, end_to_end=4)))
    none_as_good = overview_of(results["teacher"], results["euler-4"], results["student"]).notes[0]
    assert none_as_good == wording.NO_BASELINE_AS_GOOD.format(nfe=4, model="student")


def test_the_table_has_the_values_of_the_suites_metrics(results) -> None:
    overview = overview_of(results["teacher"], results["student"])
    cells = dict(zip(overview.head, overview.cells(overview.rows[1]), strict=True))
    student = load(results["student"] / "result.json")
    assert float(cells["optical flow (DIS)"]) == pytest.approx(student.metric("optical_flow_dis").value, abs=5e-4)
    assert cells["dynamic degree (DIS)"] == f"{100 * student.metric('dynamic_degree_dis').value:.1f} %"
    assert float(cells["prompt accuracy"]) == pytest.approx(student.metric("fidelity").value, abs=5e-4)


@pytest.mark.parametrize(
    ("measured", "heads"),
    [
        (["lpips", "dinov3_similarity", "sprites_distance"], ["DINOv3 similarity", "LPIPS"]),
        (["lpips", "sprites_similarity", "sprites_distance"], ["sprites similarity (for DINOv3)", "LPIPS"]),
        (["lpips"], ["LPIPS"]),
        (["pictures_alike"], ["similarity of pictures (for DINOv3)"]),
    ],
)
def test_a_stand_in_is_named_and_a_metric_that_did_not_run_has_no_column(tmp_path, measured, heads) -> None:
    values = dict.fromkeys(measured, flow(1)["fidelity"] / 2)
    overview = overview_of(*(write(tmp_path / name, values, "diversity") for name in ("base", "student")))
    assert list(overview.metrics.values()) == heads


def test_five_models_and_their_verdicts_leave_room_on_a_screen_of_80_by_24(results, tmp_path) -> None:
    """The demo with all methods adds five lines: on --fetch, the path, the recipe, nox's last line and the prompt."""
    baseline = result(tmp_path / "sprites-unguided-4-calls", 4, 0.5, 0.5, kind="teacher", untrained=True)
    students = [result(tmp_path / name, 4, 0.7, kind="student") for name in ("demo", "demo-sgts", "demo-dmd")]
    lines = screen(overview_of(results["teacher"], baseline, *students))
    assert max(map(len, lines)) <= 80
    table_and_below = lines[lines.index("") + 1 :]
    assert len(table_and_below) <= 24 - 5
    (row,) = [line.split() for line in lines if line.startswith("sprites-unguided-4-calls  ")]
    assert row[1:3] == ["4", UNRELIABLE]
    assert row[-1] == "FAILED"
    assert sum(" FAILED: " in line for line in lines) == 4


@pytest.mark.parametrize("motion", [0.5, 0.81, 1.0])
def test_one_student_fits_on_a_screen_and_what_is_left_out_is_counted(results, tmp_path, motion: float) -> None:
    overview = overview_of(results["teacher"], result(tmp_path / "a-student", 4, motion, 0.5, kind="student"))
    (answer,) = overview.answers
    remarks = [f"remark {number}" for number in range(12)]
    console = Console(file=io.StringIO(), force_terminal=True, width=80, color_system=None)
    crowded = replace(overview, answers=[replace(answer, remarks=remarks)])
    show_overview(crowded, console, ["Add --fetch."], Path("bench/report.html"))
    text = console.file.getvalue()
    assert len(text.splitlines()) <= MAX_LINES
    assert text.count(wording.WHAT_TO_DO) + text.count("Add --fetch.") == 1
    assert wording.OTHER_REMEDY in remedy("optical_flow_dis", overview.rows[1].saved.result)
    assert wording.OTHER_REMEDY not in text
    left_out = len(remarks) + len(overview.remarks) - text.count("\n- ")
    *_, more, report = text.splitlines()
    assert says(more, wording.MORE_REMARKS, count=left_out)
    assert report.startswith(f"report: {Path('bench/report.html')}")


def test_a_narrow_terminal_drops_columns_and_keeps_names_on_one_line_but_cuts_no_value(results) -> None:
    overview = overview_of(results["teacher"], results["euler-16"])
    values = " ".join(overview.rows[1].value_cell(name) for name in overview.metrics)
    wide, narrow = (" ".join(" ".join(screen(overview, width)).split()) for width in (160, 46))
    assert f"sprites-euler-16-calls 16 1.6 5x {values} 95 % (" in wide
    assert "sprites-euler-16-calls 16 95 % passed" in narrow


def test_the_command_prints_the_table_that_its_reports_open_with(results, cli, capfd, tmp_path) -> None:
    assert cli("report", results["student"], results["teacher"], "--out", tmp_path / "both") == 0
    printed = capfd.readouterr().out
    assert printed.startswith("student passed: " + wording.KEEPS.format(percent=96, topic="motion"))
    assert "\n\n\n" not in printed
    assert printed.splitlines()[-1] == str(tmp_path / "both" / "report.html")
    markdown, page = ((tmp_path / "both" / name).read_text() for name in ("report.md", "report.html"))
    assert re.search(r"\| student \| 4 \| 0.4 \| 20x \| [\d.]+ \| [\d.]+ % \| [\d.]+ \| 96 % \(", markdown)
    assert wording.DEFAULT_GATES in page
    assert wording.DEFAULT_GATES not in printed
    assert ">20x<" in page


def test_a_time_from_a_busy_machine_is_called_unreliable(results, tmp_path) -> None:
    """Under load a student with 20 times fewer calls was once said to be 31 times as fast."""
    overview = overview_of(results["teacher"], result(tmp_path / "busy", 4, waiting=0.5))
    assert overview.cost_head == ["NFE", "seconds"]  # the only speed-up is unreliable
    assert [overview.cells(row)[2] for row in overview.rows] == ["8", UNRELIABLE]
    assert says(overview.legend[-1], wording.UNRELIABLE_TIME, doubt=overview.rows[1].speed.doubt)
    assert wording.UNEVEN_BATCHES in str(speedup(replace(TEACHER, batch_spread=0.5), TEACHER))
    nearly_idle = speedup(replace(TEACHER, waiting_share=0.02, batch_spread=0.05), TEACHER)
    assert nearly_idle == Speedup(network_calls=1, denoising=1, end_to_end=1, doubt="")


def test_a_speed_of_an_earlier_version_is_read() -> None:
    earlier = {key: value for key, value in asdict(TEACHER).items() if value is not None}
    assert read_speed(earlier) == TEACHER


@pytest.mark.integration
def test_a_base_that_looks_faster_is_kept_with_a_warning_that_can_be_followed(tmp_path, cli, refused, capfd) -> None:
    """A fast model that is named first reverses every verdict."""
    result(tmp_path / "fast", 4, 0.5, kind="teacher")
    result(tmp_path / "slow", 80, kind="teacher")
    assert cli("report", "fast", "slow") == 0
    out, err = capfd.readouterr()
    assert out.startswith("slow passed")
    assert says(err, wording.FAST_BASE, base="fast", nfe=4, other_nfe=80)
    for base in err.split()[-2:], ["--base", "./slow/"], ["--base", "slow/result.json"]:
        assert cli("report", "fast", "slow", *base) == 0
        out, err = capfd.readouterr()
        assert (out.partition(":")[0], err) == ("fast FAILED", "")
    for words in ["slow", "fast"], ["fast", "slow", "--base", "fast"]:
        assert cli("report", *words) == 0
        assert not capfd.readouterr().err
    assert says(refused("report", "fast", "slow", "--base", "slo", "--out", "other"), wording.DID_YOU_MEAN, name="slow")


def test_untimed_clips_as_the_base_of_a_teacher_are_warned_of(tmp_path, capsys) -> None:
    """As with --media before --model."""
    clips, teacher = write(tmp_path / "clips", flow(1)), result(tmp_path / "slow", 80, kind="teacher")
    assert overview_of(clips, teacher).base.label == "clips"
    assert "--base slow" in capsys.readouterr().err


def test_a_loss_of_factor_diversity_has_its_share_in_the_headline_and_in_the_table(tmp_path) -> None:
    """On `pans`, LPIPS does not see that loss, so a table with LPIPS alone would contradict the verdict."""
    spread = np.linspace(0.8, 0.9, 21)
    base = write(tmp_path / "base", {"lpips": spread / 2, "factor_diversity": spread}, "diversity")
    student = write(tmp_path / "student", {"lpips": spread / 2, "factor_diversity": 0.6 * spread}, "diversity")
    overview = overview_of(base, student)
    assert says(overview.answers[0].headline, wording.KEEPS_ONLY, percent=60, topic="factor diversity")
    assert overview.rows[1].kept["factor diversity"].percent == "60 %"
