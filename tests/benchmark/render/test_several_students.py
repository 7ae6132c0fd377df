"""Several models share one table, with the verdicts of `pdmd compare`, and one line ranks the students."""

from dataclasses import asdict, replace
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.changes import change_of
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.render.record.tables import ABSENT
from pdmd.benchmark.render.wording.remarks import reservations
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.samples.speed import Speed, Speedup, read_speed, speedup
from tests.support import wording
from tests.support.joint_reports import cells_of, joint, screen
from tests.support.result_folders import N, flow, write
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
    assert [(student.label, student.status) for student in joint(clips, turbo).students] == [("turbo", "failed")]
    assert joint(turbo, few_steps, student, wan).base.label == "wan"
    assert joint(clips, student, few_steps).base.label == "clips"
    assert joint(student, turbo).base.label == "student"


def test_the_teacher_is_the_base_and_each_verdict_is_that_of_a_comparison(results) -> None:
    report = joint(*results.values())
    assert report.base.label == "sprites"
    assert [row[-1] for row in report.table.rows] == ["base", "FAILED", "passed", "passed", "passed"]
    for student in report.students:
        assert student.status == pdmd.compare(results["teacher"], student.saved.path).verdict
    assert list(report.table.rows[-1][:4]) == ["student", "4", "0.4", "20x"]
    assert report.students[-1].kept["motion"].share == pytest.approx(0.96, abs=0.005)
    assert report.headline.startswith("motion: student against sprites: passed: it keeps 96 %")
    assert not report.next_step  # an undistilled teacher is expected to fail


def test_the_report_says_what_training_gains_over_fewer_steps(results) -> None:
    note, _on_papers_metrics = joint(*results.values()).notes
    assert says(note, wording.CHEAPEST_BASELINE, model="student", baseline="sprites-euler-16-calls")
    assert note.endswith(str(Speedup(network_calls=4, denoising=4, end_to_end=4)))
    none_as_good, _ = joint(results["teacher"], results["euler-4"], results["student"]).notes
    assert none_as_good == wording.NO_BASELINE_AS_GOOD.format(nfe=4, model="student")


def test_the_table_has_the_values_of_the_suites_metrics(results) -> None:
    cells, student = cells_of(joint(*results.values()), "student"), load(results["student"] / "result.json")
    assert cells["optical flow (DIS)"].startswith(f"{student.metric('optical_flow_dis').value:.3g}")
    assert cells["dynamic degree (DIS)"].startswith(f"{100 * student.metric('dynamic_degree_dis').value:.1f} %")
    assert cells["prompt accuracy"].startswith(f"{student.metric('fidelity').value:.3f}")


def scattered(folder: Path, share: float, seed: int, **others: np.ndarray) -> Path:
    """A result with this share of the motion, which varies by 5 % from prompt to prompt."""
    noise = np.exp(0.05 * np.random.default_rng(seed).permutation(np.linspace(-1, 1, N)))
    values = {"optical_flow_dis": share * noise * np.linspace(1, 3, N), "sharpness": np.linspace(100, 200, N)}
    return write(folder, values | others)


def test_one_line_ranks_the_students_and_says_which_the_samples_cannot_tell_apart(tmp_path) -> None:
    shares = {"base": 1.0, "slow": 0.4, "second": 0.952, "third": 0.88, "best": 0.955}
    report = joint(*(scattered(tmp_path / name, share, 0 if name != "best" else 1) for name, share in shares.items()))
    assert [student.label for student in report.ranked][2:] == ["third", "slow"]
    first, second = (student.label for student in report.ranked[:2])
    assert report.ranking.endswith(f"third (88 %), slow (40 %, FAILED). The samples cannot tell {first} from {second}.")
    assert report.ranking in report.headline
    assert report.next_step.startswith("slow: the student moves too little")
    assert screen(report, 200, quiet=True) == [student.headline for student in report.ranked]


def test_a_lower_similarity_ranks_first(tmp_path) -> None:
    def two_seeds(rows: list[list]) -> None:
        rows += [[row[0], 1000 + row[1], *row[2:]] for row in rows]

    similarities = {"base": 0.5, "alike": 0.7, "varied": 0.51}
    folders = []
    for name, similarity in similarities.items():
        values = {"dinov3_similarity": similarity + np.linspace(0, 0.1, 21)}
        folders.append(write(tmp_path / name, values, "diversity", rows=two_seeds))
    assert joint(*folders).ranking == "Ranked by DINOv3 similarity: varied (+0.01), alike (+0.2, FAILED)."


def test_motion_that_comes_with_bad_quality_is_not_ranked(tmp_path) -> None:
    sound = [scattered(tmp_path / name, share, 0) for name, share in [("base", 1), ("a", 0.9), ("b", 1)]]
    report = joint(*sound, scattered(tmp_path / "blurred", 1.5, 0, sharpness=np.linspace(30, 60, N)))
    assert report.ranking == "Ranked by motion: b (100 %), a (90 %). Not ranked: blurred."
    assert cells_of(report, "blurred")["motion kept"] == "150 % (no gain)"


def test_five_models_and_their_verdicts_leave_room_on_a_screen_of_80_by_24(results, tmp_path) -> None:
    baseline = result(tmp_path / "sprites-unguided-4-calls", 4, 0.5, 0.5, kind="teacher", untrained=True)
    students = [result(tmp_path / name, 4, 0.7, kind="student") for name in ("demo", "demo-sgts", "demo-dmd")]
    lines = screen(joint(results["teacher"], baseline, *students))
    assert max(map(len, lines)) <= 80
    assert len(lines) <= 24
    (row,) = [line.split() for line in lines if line.startswith("sprites-unguided-4-calls ")]
    assert (row[1], row[-1]) == ("4", "FAILED")
    assert sum(wording.WHAT_TO_DO in line for line in lines) == 1


def test_a_narrow_terminal_drops_columns_but_keeps_the_answer_to_the_suites_question(results) -> None:
    report = joint(results["teacher"], results["euler-16"], results["student"])
    wide, narrow = (" ".join(" ".join(screen(report, width)).split()) for width in (200, 46))
    assert "sprites-euler-16-calls 16 5x " in wide
    assert "sprites-euler-16-calls 95 % passed" in narrow


def test_the_command_prints_the_table_that_its_reports_open_with(results, cli, capfd, tmp_path) -> None:
    assert cli("report", results["student"], results["teacher"], results["euler-4"], "--out", tmp_path / "all") == 0
    printed = capfd.readouterr().out
    assert says(printed.splitlines()[0], wording.KEEPS, percent=96, topic="motion")
    assert "\n\n\n" not in printed
    assert printed.splitlines()[-1] == str(tmp_path / "all" / "report.html")
    markdown, page = ((tmp_path / "all" / name).read_text() for name in ("report.md", "report.html"))
    assert "| student | 4 | 0.4 | 20x |" in markdown
    assert "20x" in page


def test_a_time_from_a_busy_machine_is_left_out(results, tmp_path) -> None:
    """Under load a student with 20 times fewer calls was once said to be 31 times as fast."""
    report = joint(results["teacher"], results["student"], result(tmp_path / "busy", 4, waiting=0.5))
    assert [cells_of(report, "busy")[head] for head in ("NFE", "seconds", "speed-up")] == ["4", ABSENT, ABSENT]
    assert any(line.startswith("busy: the timing is unreliable") for line in report.method)
    assert wording.UNEVEN_BATCHES in str(speedup(replace(TEACHER, batch_spread=0.5), TEACHER))
    nearly_idle = speedup(replace(TEACHER, waiting_share=0.02, batch_spread=0.05), TEACHER)
    assert nearly_idle == Speedup(network_calls=1, denoising=1, end_to_end=1, doubt="")


def test_a_speed_of_an_earlier_version_is_read() -> None:
    earlier = {key: value for key, value in asdict(TEACHER).items() if value is not None}
    assert read_speed(earlier) == TEACHER


@pytest.mark.integration
def test_a_base_that_looks_faster_is_refused_with_advice_that_can_be_followed(tmp_path, cli, refused, capfd) -> None:
    """A fast model that is named first reverses every verdict."""
    result(tmp_path / "fast", 4, 0.5, kind="teacher")
    result(tmp_path / "slow", 80, kind="teacher")
    err = refused("report", "fast", "slow")
    assert says(err, wording.FAST_BASE, base="fast", nfe=4, other_nfe=80)
    for base in err.split()[-2:], ["--base", "./slow/"], ["--base", "slow/result.json"]:
        assert cli("report", "fast", "slow", *base) == 0
        out, err = capfd.readouterr()
        assert (out.startswith("motion: fast against slow: FAILED"), err) == (True, "")
    for words in ["slow", "fast"], ["fast", "slow", "--base", "fast"]:
        assert cli("report", *words) == 0
        assert not capfd.readouterr().err
    assert says(refused("report", "fast", "slow", "--base", "slo", "--out", "other"), wording.DID_YOU_MEAN, name="slow")


def test_a_loss_of_factor_diversity_has_its_share_in_the_headline_and_in_the_table(tmp_path) -> None:
    """On `pans`, LPIPS does not see that loss, so a table with LPIPS alone would contradict the verdict."""
    spread = np.linspace(0.8, 0.9, 21)
    base = write(tmp_path / "base", {"lpips": spread / 2, "factor_diversity": spread}, "diversity")
    student = write(tmp_path / "student", {"lpips": spread / 2, "factor_diversity": 0.6 * spread}, "diversity")
    report = joint(base, student)
    assert says(report.headline, wording.KEEPS_ONLY, percent=60, topic="factor diversity")
    assert report.students[0].kept["factor diversity"].percent == "60 %"


def test_the_headline_says_if_no_student_has_passed(tmp_path) -> None:
    base = result(tmp_path / "base", 80, kind="teacher")
    slow, slower, good = (result(tmp_path / f"kept-{share}", 4, share) for share in (0.5, 0.3, 1.0))
    assert "none has passed" in joint(base, slow, slower).headline
    assert "none has passed" not in joint(base, slow, good).headline


def test_a_busy_machine_makes_no_claim_about_speed(tmp_path) -> None:
    base = result(tmp_path / "base", 80, kind="teacher")
    for name, waiting, has_row in ("idle", 0.0, True), ("busy", 0.5, False):
        (student,) = joint(base, result(tmp_path / name, 4, waiting=waiting)).students
        assert any("times as fast" in str(row.change) for row in student.rows) == has_row


def test_a_change_by_rounding_is_shown_as_none(tmp_path) -> None:
    base = result(tmp_path / "base", 80, kind="teacher")
    (student,) = joint(base, result(tmp_path / "same", 80, 1 - 7e-7)).students
    assert next(row.cells[3] for row in student.rows if row.metric == "optical_flow_dis") == "0 %"


def test_a_function_is_not_advised_to_train(tmp_path) -> None:
    base = result(tmp_path / "base", 80, kind="teacher")
    advice = joint(base, result(tmp_path / "mine", 4, 0.3, kind="function")).next_step
    assert "moves too little" in advice
    assert "its function" in advice
    assert "checkpoint" not in advice


def test_more_similar_seeds_in_motion_point_to_the_suite_diversity(tmp_path) -> None:
    """`motion` has no gate on them, so only a fold of report.md showed the loss."""
    comparison = pdmd.compare(result(tmp_path / "base", 80, kind="teacher"), result(tmp_path / "student", 4))
    similarity = np.linspace(0.3, 0.5, N)
    for rise, is_mentioned in (0.1, True), (0.0, False):
        in_student = similarity + rise + 0.02 * np.resize([-1, 1], N)
        change = change_of(PairedValues("seeds_alike", "lower", similarity, in_student), 0.95)
        with_seeds = replace(comparison, changes=(*comparison.changes, change))
        assert any("--suite diversity" in line for line in reservations(with_seeds)) == is_mentioned
