"""The verdict agrees with what a person sees: lost motion and blur fail, and creep does not."""

import shutil
from itertools import product
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.artefacts.slow_drift import moves_visibly, only_drift_slowly
from pdmd.benchmark.judging.gate_files import NON_INFERIOR, Gate, Gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.metrics.quality.sharpness import frame_sharpness
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.results import embeddings
from pdmd.media import write_png, write_video
from tests.scripts.flow_gate import statuses
from tests.support import wording
from tests.support.joint_reports import joint, screen
from tests.support.panning_clips import pan
from tests.support.result_folders import write
from tests.support.wording import says

FLOW = "optical_flow_dis"
MOSTLY_SLOW = np.concatenate([np.linspace(0.5, 1.5, 190), np.linspace(10, 14, 30)])


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def scene(seed: int) -> np.ndarray:
    coarse = np.random.default_rng(seed).integers(40, 215, (22, 32, 3), np.uint8)
    return cv2.resize(coarse, (192, 128), interpolation=cv2.INTER_CUBIC)


def pans(folder: Path, speed: float, last_blur: float = 0) -> Path:
    """Six clips that pan at `speed` pixels a frame. Only their last frame is blurred."""
    folder.mkdir()
    for seed, name in enumerate(["cat", "dog", "kite", "boat", "train", "horse"]):
        shifts = [np.float32([[1, 0, -8 - speed * i], [0, 1, 0]]) for i in range(6)]
        frames = [cv2.warpAffine(scene(seed), shift, (128, 128), flags=cv2.INTER_LANCZOS4) for shift in shifts]
        if last_blur:
            frames[-1] = cv2.GaussianBlur(frames[-1], (0, 0), last_blur)
        write_video(folder / f"{name}.mp4", np.stack(frames), 8)
    return folder


@pytest.mark.integration
@pytest.mark.parametrize(
    ("student", "prompts", "least", "most"),
    [
        ("only creep", 220, 0, 0),
        ("the margin, in all clips", 220, 0, 2),
        ("speed above twice the median", 220, 20, 30),
        ("70 % in the slower half", 220, 25, 30),
        ("40 % in all clips", 16, 24, 30),
    ],
)
def test_the_gate_on_flow_catches_each_kind_of_loss(student: str, prompts: int, least: int, most: int) -> None:
    assert least <= statuses(student, prompts, 30)["failed"] <= most


def test_a_loss_in_fast_clips_is_not_called_non_inferior() -> None:
    gates = Gates("test", (Gate(FLOW, 0.2, NON_INFERIOR),))
    for student, status in (np.minimum(MOSTLY_SLOW, 5), "failed"), (0.95 * MOSTLY_SLOW, "passed"):
        assert decide(gates, {FLOW: PairedValues(FLOW, "higher", MOSTLY_SLOW, student)}, {})[0].status == status


def test_every_format_has_the_ratio_of_the_mean_flows(tmp_path) -> None:
    base = write(tmp_path / "base", {FLOW: MOSTLY_SLOW})
    student = write(tmp_path / "student", {FLOW: np.minimum(MOSTLY_SLOW, 5)})
    comparison, report = pdmd.compare(base, student), joint(base, student)
    assert comparison.failed == [FLOW]
    assert f"38 % {spec(FLOW).worse}" in str(comparison)  # 340 of 550 are left
    page = (tmp_path / "report" / "report.html").read_text()
    for text in (
        report.headline,
        page,
        ComparisonReporter(comparison).markdown(),
        ComparisonReporter(comparison).json(),
    ):
        assert says(text, wording.SHARE, percent=62, topic="motion")


def test_a_failure_in_slow_clips_is_explained_although_the_mean_is_kept(tmp_path) -> None:
    flows = np.concatenate([np.linspace(1, 2, 40), np.linspace(20, 30, 20)])
    slowed = np.where(flows < 3, 0.3 * flows, flows)
    report = joint(write(tmp_path / "base", {FLOW: flows}), write(tmp_path / "student", {FLOW: slowed}))
    base, student = (row.saved.result.metric(FLOW).value for row in report.models)
    assert student > 0.9 * base
    assert says(report.headline, wording.SHARE, percent=45, topic="typical motion")


@pytest.mark.integration
def test_creep_fails_no_gate_and_no_artefact_even_if_all_clips_creep(tmp_path) -> None:
    frozen = pans(tmp_path / "frozen", 0)
    assert pdmd.compare(pans(tmp_path / "creeping", 0.1), frozen, flow="dis-2", quiet=True).failed == []
    assert "still" in pdmd.compare(pans(tmp_path / "slow", 0.8), frozen, flow="dis-2", quiet=True).failed


def test_a_small_moving_object_is_no_creep() -> None:
    clip = {"height": "480", "width": "832", "interval": "2", "frames": "81", FLOW: "0.05"}
    frozen = clip | {FLOW: "0", "pair_scores": "0 0"}
    assert only_drift_slowly(clip | {"pair_scores": "0.2 0.2"}, frozen)
    assert not only_drift_slowly(clip | {"pair_scores": "1.5 1.5"}, frozen)
    assert moves_visibly(clip | {"pair_scores": "2 2"})

    base, student, ids = np.repeat([0.15, 8], [10, 6]), np.repeat([0.04, 8], [10, 6]), tuple("abcdefghijklmnop")
    for small_objects, status in (ids[:10], "failed"), ((), "passed"):
        paired = PairedValues(FLOW, "higher", base, student, ids, moving_visibly=frozenset(small_objects))
        assert decide(Gates("test", (Gate(FLOW, 0.2),)), {FLOW: paired}, {})[0].status == status


def test_sharpness_is_compared_over_the_seeds_that_both_sides_have(tmp_path) -> None:
    for side, seeds in ("base", 3), ("student", 2):
        for number, seed in product(range(4), range(seeds)):
            name = ["cat", "dog", "kite", "boat"][number]
            write_png(tmp_path / side / f"{name}_seed{seed}.png", scene(3 * number + seed) // (3 - seed))
    changes = {change.metric: change for change in pdmd.compare("base", "student", quiet=True).changes}
    assert changes["sharpness"].kept.share == pytest.approx(1)


def test_grain_neither_hides_blur_nor_counts_as_sharpness() -> None:
    sharp, grain = scene(0), np.random.default_rng(0).normal(0, 5, (128, 192, 1))
    blurred = cv2.GaussianBlur(sharp, (0, 0), 1.5)
    for frame in sharp, blurred:
        grainy = np.clip(frame + grain, 0, 255).astype(np.uint8)
        assert frame_sharpness(grainy) == pytest.approx(frame_sharpness(frame), rel=0.03)
    assert frame_sharpness(blurred) < 0.7 * frame_sharpness(sharp)


@pytest.mark.integration
@pytest.mark.parametrize(("grainy_clips", "prompts_without_clips"), [(1, 20), (2, 18)])
def test_a_few_grainy_clips_give_one_figure_even_without_the_bases_clips(grainy_clips, prompts_without_clips) -> None:
    """A baseline has no clips to add noise to. MoGAN kept 106 % of its base, but 103 % of that base's baseline."""
    for seed in range(20):
        grain = np.random.default_rng(seed).normal(0, 4 if seed < grainy_clips else 0, (4, 64, 72, 1))
        write_video(Path("base", f"scene{seed}.mp4"), pan(seed), 8)
        write_video(Path("student", f"scene{seed}.mp4"), np.uint8((pan(seed, speed=3) + grain).clip(0, 255)), 8)
    with_clips = pdmd.compare("base", "student", flow="dis-2", out="out", quiet=True).compared[FLOW]
    shutil.rmtree("base")
    comparison = pdmd.compare("out/base", "out/student", flow="dis-2", quiet=True)
    without_clips = comparison.compared[FLOW]
    Path("gates.toml").write_text('allow = ["noisy"]')
    allowed = pdmd.compare("out/base", "out/student", gates="gates.toml", flow="dis-2", quiet=True)
    assert allowed.statuses.get("missing", "passed") == "passed"
    assert ("missing" in [check.name for check in comparison.checks if check.blocks_pass]) == (grainy_clips == 2)
    assert (with_clips.n, without_clips.n) == (20, prompts_without_clips)
    assert (with_clips.change == without_clips.change) == (grainy_clips == 1)


@pytest.mark.integration
def test_clips_whose_ends_fall_apart_fail_by_the_default_gates_only(tmp_path) -> None:
    base, student = pans(tmp_path / "base", 3), pans(tmp_path / "student", 3, last_blur=2)
    assert pdmd.compare(base, student, flow="dis-2", quiet=True).failed == ["sharpness"]
    (tmp_path / "own.toml").write_text(f'extends = "none"\n[gate.{FLOW}]\nmargin = 0.2\n')
    assert pdmd.compare(base, student, gates=tmp_path / "own.toml", flow="dis-2", quiet=True).passed


def test_a_blurred_baseline_does_not_keep_as_much_and_its_motion_is_no_merit(tmp_path) -> None:
    def result(name: str, motion: float, sharpness: float, **model: object) -> Path:
        values = {FLOW: motion * MOSTLY_SLOW, "sharpness": sharpness * np.linspace(100, 700, 220)}
        return write(tmp_path / name, values, change=lambda content: content["generation"]["model"].update(model))

    baselines = result("blurred", 1.2, 0.7, untrained=True), result("soft", 1.0, 0.9, untrained=True)
    report = joint(result("base", 1, 1), result("student", 0.95, 1), *baselines)
    assert [row[-1] for row in report.table.rows] == ["base", "passed", "FAILED", "passed"]
    assert says(report.notes[-2], wording.NO_BASELINE_AS_GOOD, model="student")
    assert "120 % (no gain)" in "".join(screen(report))


def test_a_baseline_without_sharpness_still_compares_and_names_it(tmp_path) -> None:
    student = write(tmp_path / "student", {FLOW: 0.99 * MOSTLY_SLOW, "sharpness": 100 * MOSTLY_SLOW})
    comparison = pdmd.compare(write(tmp_path / "base", {FLOW: MOSTLY_SLOW}), student)
    assert comparison.passed
    assert "sharpness" in ComparisonReporter(comparison).markdown()
    assert comparison.caveats[0] in ComparisonReporter(comparison).page().partition("<h1>")[2]


def test_the_distance_to_the_base_tells_another_style_from_another_draw(tmp_path) -> None:
    rng = np.random.default_rng(0)
    for name, style in ("base", 0), ("again", 0), ("styled", 0.5):
        vectors = rng.normal(style, 1, (220, 16)).astype(np.float32)
        by_prompt = {f"m{i:03}": {i: vector / np.linalg.norm(vector)} for i, vector in enumerate(vectors)}
        folder = write(tmp_path / name, {"fidelity": np.ones(220), FLOW: MOSTLY_SLOW})
        embeddings.save(by_prompt, folder / embeddings.DINOV2)
    students = joint(tmp_path / "base", tmp_path / "again", tmp_path / "styled").students
    again, styled = (student.comparison for student in students)
    assert again.distance.low < 0 < again.distance.high < styled.distance.low
    assert styled.verdict == "passed"


def test_a_loss_of_less_than_one_percent_is_not_called_zero(tmp_path) -> None:
    (tmp_path / "narrow.toml").write_text(f"[gate.{FLOW}]\nmargin = 0.001\n")
    scatter = np.tile([1.1, 1 / 1.1], 110)
    base = write(tmp_path / "base", {FLOW: MOSTLY_SLOW * scatter})
    student = write(tmp_path / "student", {FLOW: 0.997 * MOSTLY_SLOW / scatter})
    assert "lost 0.3 % of the" in pdmd.compare(base, student, gates="narrow.toml", quiet=True).summary[0]
