"""The samples that only the student has must not hide a loss, and must not keep a sound student from passing."""

from collections.abc import Callable, Iterable
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.suites import SEED_BLOCK
from pdmd.media import write_png, write_video
from tests.support.panning_clips import pan, picture
from tests.support.result_folders import write

pytestmark = pytest.mark.integration

SCENES = range(12)
OBJECTION = "with the seeds that the base lacks"


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def job(folder: str, counter: int, make: Callable[[int], np.ndarray], scenes: Iterable[int] = SCENES) -> None:
    """Add a clip of each scene to a folder, as ComfyUI names them."""
    for scene in scenes:
        write_video(Path(folder, f"scene{scene}_{counter:05}_.mp4"), make(scene), 8)


def compare(gates: str | None = None) -> Comparison:
    return pdmd.compare("base", "student", gates=gates, out="out", quiet=True)


@pytest.mark.parametrize(("speed", "verdict"), [(2, "passed"), (1, "undecided")])
def test_the_newest_clips_of_a_kept_folder_are_judged_after_many_sound_jobs(speed: int, verdict: str) -> None:
    job("base", 1, pan)
    for counter in range(1, 5):
        job("student", counter, lambda scene, counter=counter: pan(scene + 100 * counter))
    job("student", 5, lambda scene: pan(scene + 500, speed=speed))
    comparison = compare()
    assert comparison.verdict == verdict
    assert (OBJECTION in comparison.summary[0]) == (speed == 1)


def large(scene: int) -> np.ndarray:
    """Damage is only looked for in samples of this size."""
    return np.stack([cv2.resize(frame, (144, 128), interpolation=cv2.INTER_CUBIC) for frame in pan(scene)])


def write_seed(folder: str, seed: int, make: Callable[[int], np.ndarray]) -> None:
    for scene in SCENES:
        write_video(Path(folder, f"scene{scene}_seed{seed}.mp4"), make(scene), 8)


def test_another_seed_may_show_the_scene_of_the_base_from_the_other_side() -> None:
    write_seed("base", 0, large)
    write_seed("student", 0, lambda scene: large(scene) // 2 * 2)
    write_seed("student", 1, lambda scene: large(scene)[:, :, ::-1].copy())
    assert compare().passed


@pytest.mark.parametrize("grain", [0, 1])
def test_a_student_that_ignores_its_seed_does_not_pass_against_one_seed(grain: int) -> None:
    rng = np.random.default_rng(0)
    write_seed("base", 0, large)
    for seed in range(3):
        write_seed("student", seed, lambda scene: large(scene) | rng.integers(0, grain + 1, (4, 128, 144, 1), np.uint8))
    comparison = compare()
    assert comparison.verdict == "undecided"
    assert "12 of 12 prompts have the same sample for all seeds" in comparison.summary[0]
    Path("gates.toml").write_text('allow = ["repeat"]')
    assert compare("gates.toml").passed


def test_a_second_take_of_a_few_prompts_leaves_a_close_student_passing() -> None:
    job("base", 1, large)
    job("student", 1, lambda scene: large(scene) // 2 * 2)
    job("student", 2, lambda scene: large(scene + 100), scenes=range(3))
    assert compare().passed


@pytest.mark.parametrize(
    ("damage", "verdict"),
    [(lambda clip: clip, "passed"), (lambda clip: 0 * clip, "undecided"), (lambda clip: clip[:4], "undecided")],
    ids=["sound", "black", "short"],
)
def test_damage_in_some_of_the_seeds_that_a_baseline_lacks_rules_out_a_pass(damage, verdict: str) -> None:
    def base(prompt: str, seed: int) -> np.ndarray:
        return pan(seed, frames=8)

    def student(prompt: str, seed: int) -> np.ndarray:
        block, scene = divmod(seed, SEED_BLOCK)
        return damage(base(prompt, seed)) if block and scene < 4 else base(prompt, seed)

    base.fps = student.fps = 8
    prompts = [f"scene {number}" for number in range(8)]
    (of_base,) = pdmd.bench("motion", [base], "out", prompts=prompts, quiet=True)
    (of_student,) = pdmd.bench("motion", [student], "out", prompts=prompts, seeds=3, quiet=True)
    assert pdmd.compare(of_base, of_student, quiet=True).verdict == verdict


@pytest.mark.parametrize(("seeds", "period", "verdict"), [(5, 5, "passed"), (8, 4, "undecided")])
def test_further_images_may_be_few_but_must_not_repeat_the_others(seeds: int, period: int, verdict: str) -> None:
    Path("gates.toml").write_text("[gate.pictures_alike]\nmargin = 0.2\n")
    for scene in SCENES:
        for seed in range(4):
            write_png(Path("base", f"scene{scene}_seed{seed}.png"), picture(100 * scene + seed))
        for seed in range(seeds):
            write_png(Path("student", f"scene{scene}_seed{seed}.png"), picture(100 * scene + 50 + seed % period))
    assert compare("gates.toml").verdict == verdict


@pytest.mark.parametrize("base_seeds", [1, 2])
def test_a_model_with_few_scenes_for_each_prompt_passes_with_more_seeds_than_its_baseline(base_seeds: int) -> None:
    """A seed has the scene of one of seven others in 30 % of the cases, and that of a single other in 5 %."""

    def model(prompt: str, seed: int) -> np.ndarray:
        scene = np.random.default_rng(seed).integers(20)
        return pan(100 * int(prompt) + scene)

    model.fps = 8
    prompts = [str(number) for number in SCENES]
    (few,) = pdmd.bench("motion", [model], "few", prompts=prompts, seeds=base_seeds, quiet=True)
    (many,) = pdmd.bench("motion", [model], "many", prompts=prompts, seeds=8, quiet=True)
    assert pdmd.compare(few, many, quiet=True).verdict == "passed"


@pytest.mark.parametrize(("kept", "verdict"), [(1.0, "passed"), (0.3, "undecided")])
def test_a_whole_suite_is_not_judged_only_over_the_shared_seeds(kept: float, verdict: str) -> None:
    flows = np.linspace(1, 5, 220)[:, None] * np.exp(0.05 * np.random.default_rng(0).normal(size=(220, 6)))
    base = write(Path("base"), {"optical_flow_dis": flows[:, :2]})
    student = write(Path("student"), {"optical_flow_dis": flows[:, 2:] * [1, 1, kept, kept]})
    assert pdmd.compare(base, student, quiet=True).verdict == verdict


@pytest.mark.parametrize(("speeds", "verdict"), [([3, 4, 3, 2], "passed"), ([3, 2, 2, 2], "undecided")])
def test_the_last_stated_seed_is_not_taken_for_a_newer_model(speeds: list[int], verdict: str) -> None:
    """The last seed may be slow by chance. The student has only lost motion if the others do not make up for it."""
    write_seed("base", 0, lambda scene: pan(scene, speed=3))
    for seed in range(4):
        write_seed("student", seed, lambda scene, seed=seed: pan(scene + 100 * seed, speed=speeds[seed]))
    assert compare().verdict == verdict


@pytest.mark.parametrize(("base_seeds", "student_seeds"), [(1, 4), (2, 8), (4, 1), (3, 3)])
def test_more_seeds_are_no_proof_of_more_artefacts(base_seeds: int, student_seeds: int) -> None:
    """A model with more seeds has an artefact in more prompts, even if its share of such samples is the same."""
    rng = np.random.default_rng(0)
    prompts = [np.arange(40).repeat(seeds) for seeds in (base_seeds, student_seeds)]

    def proven_share(base_rate: float, student_rate: float) -> float:
        proven = []
        for _ in range(300):
            in_base, in_student = rng.random(len(prompts[0])) < base_rate, rng.random(len(prompts[1])) < student_rate
            proven.append(PairedCounts(in_base, in_student, *prompts).p <= 0.05)
        return float(np.mean(proven))

    assert proven_share(0.15, 0.15) <= 0.05
    assert proven_share(0.1, 0.5) > 0.95


def test_both_models_are_compared_with_other_seeds_of_their_partners() -> None:
    """Both models draw some scenes sharp and some soft. Only the student has seeds whose partner is another scene."""

    def model(scene: int, seed: int) -> np.ndarray:
        clip = large(scene + 100 * seed) // 64 * 64  # with hard edges
        is_soft = (scene + min(seed, 1)) % 2
        return np.stack([cv2.GaussianBlur(frame, (0, 0), 3) for frame in clip]) if is_soft else clip

    for scene in range(24):
        write_video(Path("base", f"scene{scene}_seed0.mp4"), model(scene, 0), 8)
        for seed in range(3):
            write_video(Path("student", f"scene{scene}_seed{seed}.mp4"), model(scene, seed) // 2 * 2, 8)
    assert compare().passed


@pytest.mark.parametrize(("count", "verdict"), [(1, "passed"), (4, "undecided")])
def test_a_few_black_clips_among_the_further_seeds_need_no_proof(count: int, verdict: str) -> None:
    for scene in range(28):
        write_video(Path("base", f"scene{scene}_seed0.mp4"), pan(scene), 8)
        write_video(Path("student", f"scene{scene}_seed0.mp4"), pan(scene) // 2 * 2, 8)
        write_video(Path("student", f"scene{scene}_seed1.mp4"), pan(scene + 100) * (scene >= count), 8)
    assert compare().verdict == verdict
