"""The five laws of the verdict, and its limit on false alarms, on seeded random comparisons."""

import io
import json
import re
from collections.abc import Callable
from dataclasses import replace
from importlib.resources import files
from pathlib import Path

import cv2
import numpy as np
import pytest
from rich.console import Console

import pdmd
from pdmd.benchmark.artefacts.faults import detectors
from pdmd.benchmark.judging.align.comparable import check_comparable
from pdmd.benchmark.judging.align.pair_metrics import pair_all
from pdmd.benchmark.judging.checks import FAILED, PASSED, UNDECIDED, WORST_FIRST, worst
from pdmd.benchmark.judging.counts.count_rules import decide_artefacts
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.judging.distributions import distance_over_prompts
from pdmd.benchmark.judging.gate_files import NON_INFERIOR, Gates, default_gates, parse_gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.metrics.table import plain_title
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.page.plots import forest
from pdmd.benchmark.render.record.rows import NO_CLEAR_LOSS, rows_of
from pdmd.benchmark.results.saved import read_saved
from pdmd.media import write_png
from tests.support import wording
from tests.support.result_folders import write
from tests.support.wording import says

FLOW, DYNAMIC, STEADY = "optical_flow_dis", "dynamic_degree_dis", "steadiness_dis"
MOTION = default_gates("motion")
Values = dict[str, np.ndarray]


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def models(rng: np.random.Generator, n: int, noise: float, margins: float) -> tuple[Values, Values]:
    """A base and a student that loses this many margins. A `noise` of 1 is that of real students with other scenes."""
    speed, detail = rng.lognormal(0.5, 1.2, n), rng.lognormal(5, 0.8, n)
    sides = []
    for lost in 0, margins:
        flow = speed * rng.lognormal(0, 0.85 * noise, n)
        sides.append(
            {
                FLOW: flow * 0.8**lost,
                DYNAMIC: 1.0 * (flow > 1) * (rng.random(n) > 0.12 * lost / 0.62),
                STEADY: 0.7 + rng.normal(0, 0.07 * noise, n) - 0.05 * lost,
                "sharpness": detail * rng.lognormal(0, 0.5 * noise, n) * 0.65**lost,
            }
        )
    return sides[0], sides[1]


def random_models(rng: np.random.Generator) -> tuple[Values, Values]:
    return models(rng, rng.choice([4, 5, 6, 8, 12, 20, 40]), rng.choice([0.05, 0.3, 1]), rng.uniform(-0.5, 2.5))


def verdict(base: Values, student: Values, gates=MOTION, contrast_gain: np.ndarray | None = None) -> str:
    paired = {name: PairedValues(name, "higher", base[name], student[name]) for name in base}
    paired["sharpness"] = replace(paired["sharpness"], contrast_gain=contrast_gain)
    return worst(outcome.status for outcome in decide(gates, paired, {}) if outcome.counts)


def status_by_eye(low: float, high: float, allowed: float) -> str:
    return FAILED if high < allowed else PASSED if low >= allowed else UNDECIDED


PRINTED_ROW = re.compile(
    r"\((?:[a-z ]+ )?([\d.e+-]+)(?: to ([\d.e+-]+))?\)[ |]+(-[\d.]+)[ a-z%|]*?(FAILED|passed|undecided)"
)


@pytest.mark.parametrize("seed", range(12))
def test_what_is_printed_decides(seed: int, tmp_path) -> None:
    base, student = random_models(np.random.default_rng(seed))
    comparison = pdmd.compare(write(tmp_path / "base", base), write(tmp_path / "student", student))
    rows = [row for row in rows_of(comparison) if row.status != NO_CLEAR_LOSS and "(" in row.cells[3]]

    screen = io.StringIO()
    ComparisonReporter(comparison).show(Console(file=screen, width=120))
    for text in screen.getvalue(), ComparisonReporter(comparison).markdown().replace("\\", ""):
        printed = PRINTED_ROW.findall(text)
        assert len(printed) == len(rows)
        for low, high, allowed, status in printed:
            assert status.lower() == status_by_eye(float(low), float(high or "inf"), float(allowed))

    for row in rows:
        plot = forest(row)
        assert row.status == status_by_eye(plot["low"], plot["high"], plot["start"])

    written = json.loads(ComparisonReporter(comparison).json())
    gates = {outcome["metric"]: outcome for outcome in written["outcomes"]}
    for change in written["changes"]:
        interval, gate = change["judged"]["interval"], gates[change["metric"]]
        assert gate["status"] == status_by_eye(interval["low"], interval["high"], -gate["margin"])


def damaged(student: Values, rng: np.random.Generator) -> Values:
    """The student with one or more prompts a little worse, frozen or ruined."""
    n = len(student[FLOW])
    is_hit = rng.random(n) < rng.choice([0, 0.3, 1])
    is_hit[rng.integers(n)] = True
    names = [FLOW, DYNAMIC] if rng.random() < 0.3 else list(student)
    factor = rng.choice([0, 0.05, 0.5, 0.95])
    worse = dict(student)
    for name in names:
        worse[name] = np.where(is_hit, student[name] * (factor > 0.9 if name == DYNAMIC else factor), student[name])
    return worse


@pytest.mark.parametrize("require", ["not-worse", NON_INFERIOR])
def test_more_damage_never_improves_a_verdict(require: str) -> None:
    gates = replace(MOTION, gates=tuple(replace(gate, require=require) for gate in MOTION.gates))
    rng, seen = np.random.default_rng(0), set()
    for _ in range(200):
        base, student = random_models(rng)
        before, after = verdict(base, student, gates), verdict(base, damaged(student, rng), gates)
        assert WORST_FIRST.index(after) <= WORST_FIRST.index(before)
        seen.add(before)
    assert seen >= {PASSED, FAILED}


def test_more_contrast_never_improves_a_verdict() -> None:
    rng = np.random.default_rng(0)
    for _ in range(100):
        base, student = random_models(rng)
        gain = rng.uniform(1, 2, len(base[FLOW]))
        with_contrast = student | {"sharpness": student["sharpness"] * gain**2}
        before = verdict(base, student, contrast_gain=np.ones_like(gain))
        assert verdict(base, with_contrast, contrast_gain=gain) == before


def failed_artefacts(gates: Gates = MOTION, **worse_and_better: tuple[int, int]) -> set[str]:
    """The artefacts that fail in a comparison of 20 prompts. Each argument gives two counts for an artefact: the
    prompts in which only the student has it, and the prompts in which only the base has it."""
    prompts, counts = np.arange(20), {}
    for name, (worse, better) in worse_and_better.items():
        counts[name] = PairedCounts(prompts >= 20 - better, prompts < worse, prompts, prompts)
    return {name for name, status in decide_artefacts(gates, counts).items() if status == FAILED}


def test_a_further_artefact_never_excuses_another() -> None:
    assert failed_artefacts(still=(4, 0)) == set()
    assert failed_artefacts(still=(5, 0)) == {"still"}
    assert failed_artefacts(still=(5, 0), flicker=(5, 0)) == {"still", "flicker"}
    assert failed_artefacts(still=(5, 0), cut=(1, 0), noisy=(2, 2)) == {"still"}
    assert failed_artefacts(still=(5, 0), cut=(4, 4)) == set()  # cuts come and go by chance


def test_an_artefact_that_is_detected_against_a_partner_needs_more_prompts() -> None:
    assert (failed_artefacts(soft=(6, 0)), failed_artefacts(soft=(7, 0))) == (set(), {"soft"})


def test_late_starts_of_the_base_excuse_no_blur_under_gates_that_do_not_know_them() -> None:
    gates = parse_gates(f"allow = []\n[gate.{FLOW}]\nmargin = 0.2", "gates.toml")
    assert failed_artefacts(gates, soft=(7, 0), still_start=(0, 3)) == {"soft"}


def verdict_of_counts(kinds: np.ndarray, in_base: np.ndarray, in_student: np.ndarray) -> str:
    """Each prompt's samples can only have the artefact that `kinds` names for it."""
    prompts, counts = np.arange(len(kinds)), {}
    for name in sorted(set(kinds)):
        counts[name] = PairedCounts(in_base & (kinds == name), in_student & (kinds == name), prompts, prompts)
    return worst(decide_artefacts(MOTION, counts).values())


@pytest.mark.parametrize("names", ["blank static", "flicker still cut blank", "soft garish harsh flicker static"])
def test_damage_of_several_kinds_counts_no_less_than_damage_of_one_kind(names: str) -> None:
    """The first of the names needs the most evidence."""
    rng, kinds, seen = np.random.default_rng(0), names.split(), set()
    assert set(kinds) <= detectors().keys()
    for _ in range(200):
        n = rng.choice([4, 5, 6, 8, 12, 20, 40])
        samples = rng.random(n) < rng.choice([0, 0.1, 0.3]), rng.random(n) < rng.uniform(0, 1.2)
        of_one_kind = verdict_of_counts(np.full(n, kinds[0]), *samples)
        assert WORST_FIRST.index(verdict_of_counts(rng.choice(kinds, n), *samples)) <= WORST_FIRST.index(of_one_kind)
        seen.add(of_one_kind)
    assert seen >= {PASSED, FAILED}


@pytest.mark.parametrize("seed", range(8))
def test_a_rise_that_no_sound_student_shows_is_no_merit(seed: int, tmp_path) -> None:
    rng, (metric, noun) = np.random.default_rng(seed), [(FLOW, "motion"), ("sharpness", "sharpness")][seed % 2]
    base, student = models(rng, rng.choice([4, 8, 40]), noise=0.02, margins=0)
    baseline = write(tmp_path / "base", base)
    sound = write(tmp_path / "sound", student | {metric: student[metric] * rng.uniform(1, 1.8)})
    assert pdmd.compare(baseline, sound).passed

    inflated = write(tmp_path / "student", student | {metric: student[metric] * rng.uniform(5, 20)})
    comparison = pdmd.compare(baseline, inflated)
    assert comparison.verdict == UNDECIDED
    assert comparison.statuses["inflated"] == UNDECIDED
    assert says(comparison.summary[0], wording.INFLATED, metric=plain_title(metric))
    for text in (
        ComparisonReporter(comparison).markdown(),
        ComparisonReporter(comparison).json(),
        ComparisonReporter(comparison).page(),
    ):
        assert not says(text, wording.SHARE, topic=noun)


@pytest.mark.parametrize("boils", [False, True])
def test_restored_motion_is_only_suspicious_if_it_is_less_steady(boils: bool, tmp_path) -> None:
    base, student = models(np.random.default_rng(0), 8, noise=0.02, margins=0)
    student |= {FLOW: 2.5 * student[FLOW], STEADY: student[STEADY] - 0.1 * boils}
    comparison = pdmd.compare(write(tmp_path / "base", base), write(tmp_path / "student", student))
    assert ("inflated" in comparison.statuses) == boils != comparison.passed


def scene(number: int, side: int = 128) -> np.ndarray:
    rng = np.random.default_rng(number)
    layers = [cv2.resize(rng.normal(0, 22, (cells, cells, 3)), (side, side), interpolation=2) for cells in (4, 16, 40)]
    return 128 + sum(layers)


def images(folder: str, change: Callable[[np.ndarray, int], np.ndarray], prompts: int = 10, side: int = 128) -> str:
    for number in range(prompts):
        picture = change(scene(number, side), number).round().clip(0, 255).astype(np.uint8)
        write_png(Path(folder, f"scene{number:03}.png"), picture)
    return folder


def unchanged(picture: np.ndarray, number: int) -> np.ndarray:
    return picture


@pytest.mark.parametrize("contrast", [1, 1.4])
def test_blur_fails_behind_more_contrast_which_the_summary_names(contrast: float) -> None:
    student = images("student", lambda x, _: 128 + contrast * (cv2.GaussianBlur(x, (0, 0), 1.3) - 128))
    comparison = pdmd.compare(images("base", unchanged), student, quiet=True)
    assert "sharpness" in comparison.failed
    assert bool(says(str(comparison), wording.MORE_CONTRAST)) == (contrast > 1)


def test_a_ruined_image_does_not_excuse_the_artefact_of_the_others() -> None:
    base = images("base", unchanged, prompts=5)
    for ruined in None, 0:
        student = images(f"student{ruined}", lambda x, i, ruined=ruined: x * (0 if i == ruined else 0.4), prompts=5)
        assert "dim" in pdmd.compare(base, student, quiet=True).failed


def test_pure_noise_does_not_excuse_the_blur_of_the_others() -> None:
    def ruined(picture: np.ndarray, number: int) -> np.ndarray:
        return cv2.GaussianBlur(picture, (0, 0), 2) if number else np.random.default_rng(0).random(picture.shape) * 255

    assert "sharpness" in pdmd.compare(images("base", unchanged, 5), images("student", ruined, 5), quiet=True).failed


@pytest.mark.parametrize("ruin", [np.zeros, lambda shape: np.random.default_rng(0).random(shape) * 255])
def test_a_ruined_image_does_not_excuse_the_collapse_of_the_others(ruin: Callable) -> None:
    student = images("student", lambda x, number: 0.8 * scene(0) + 0.2 * x if number else ruin(x.shape))
    assert "pictures_alike" in pdmd.compare(images("base", unchanged), student, quiet=True).failed


@pytest.mark.parametrize("ruined_prompts", [1, 5])
def test_noise_in_one_seed_of_the_base_costs_only_that_pair(ruined_prompts: int) -> None:
    """Such a prompt had no diversity and little sharpness in the base, so every student gained."""
    rng = np.random.default_rng(0)
    for prompt, seed in np.ndindex(5, 3):
        picture = scene(3 * prompt + seed)
        in_base = rng.uniform(0, 255, picture.shape) if prompt < ruined_prompts and seed == 0 else picture
        for side, pixels in ("base", in_base), ("student", picture + 1):
            write_png(Path(side, f"scene {'abcde'[prompt]}_seed{seed}.png"), np.uint8(pixels.clip(0, 255)))
    comparison = pdmd.compare("base", "student", quiet=True)
    changes = {change.metric: change for change in comparison.changes}
    assert (changes["sharpness"].n, changes["pictures_alike"].n) == (5, 5)
    assert changes["sharpness"].change == pytest.approx(0, abs=0.01)
    assert changes["pictures_alike"].change == pytest.approx(0, abs=0.01)
    assert [check.name for check in comparison.checks if check.blocks_pass] == ["missing"]  # 1 of 15 is beyond 5 %


@pytest.mark.parametrize("ruined_prompts", [2, 3])
def test_a_stored_diversity_that_a_blank_seed_has_distorted_is_left_out(ruined_prompts: int) -> None:
    """A result from before 0.20.0 has no value for each pair, from which the prompt's could be computed again."""
    for prompt, seed in np.ndindex(5, 3):
        picture = np.uint8(scene(3 * prompt + seed).clip(0, 255))
        in_base = np.full_like(picture, 255) if prompt < ruined_prompts and seed == 0 else picture
        for side, pixels in ("base", in_base), ("student", picture):
            write_png(Path(side, f"scene {'abcde'[prompt]}_seed{seed}.png"), pixels)
    sides = []
    for side, lpips in ("base", 0.6), ("student", 0.3):
        pdmd.bench("diversity", [], "results", media=[side], quiet=True)
        saved = read_saved(Path("results", side))
        metric = replace(saved.result.metrics[0], name="lpips", direction="higher", value=lpips)
        rows = [{**row, "lpips": str(lpips)} for row in saved.prompts]
        provenance = {**saved.result.provenance, "judging": {"lpips": {"status": "measured"}}}
        result = replace(saved.result, metrics=(metric,), provenance=provenance)
        sides.append(replace(saved, result=result, prompts=rows))
    (paired,) = pair_all(check_comparable(*sides))
    assert paired.student / paired.base == pytest.approx([0.5] * (5 - ruined_prompts))


@pytest.mark.parametrize("artefact", ["soft", "noisy"])
def test_blur_and_blotches_are_seen_behind_a_decoder_s_fine_texture(artefact: str) -> None:
    def large(number: int) -> np.ndarray:
        shapes = np.random.default_rng(number).integers(60, 200, (12, 12, 3)).astype(np.float32)
        shapes += np.linspace(50, -50, 12)[:, None, None]  # without any layout, they would be coarse noise once blurred
        return cv2.resize(shapes, (768, 768), interpolation=cv2.INTER_NEAREST)

    def with_artefact(_: np.ndarray, number: int) -> np.ndarray:
        rng = np.random.default_rng(number)
        if artefact == "soft":
            return cv2.GaussianBlur(large(number), (0, 0), 10) + rng.normal(0, 1.5, (768, 768, 1))
        blotches = cv2.resize(rng.normal(0, 30, (192, 192)), (768, 768), interpolation=cv2.INTER_CUBIC)
        return large(number) + blotches[..., None]

    base = images("base", lambda _, number: large(number), prompts=4)
    assert artefact in pdmd.compare(base, images("student", with_artefact, prompts=4), quiet=True).failed


@pytest.mark.parametrize("seed", range(4))
def test_a_copy_of_the_default_gates_gives_the_default_verdict(seed: int) -> None:
    Path("copy.toml").write_text(files("pdmd.benchmark").joinpath("gates/diversity.toml").read_text())
    change = [unchanged, lambda x, _: x + 130, lambda x, _: x * 0.88, lambda x, _: cv2.blur(x, (3, 3))][seed]
    side = [128, 48][seed % 2]
    sides = images("base", lambda x, _: x / 3, side=side), images("student", lambda x, i: change(x / 3, i), side=side)
    default, copy = pdmd.compare(*sides, quiet=True), pdmd.compare(*sides, gates="copy.toml", quiet=True)
    assert (copy.verdict, copy.statuses, copy.summary) == (default.verdict, default.statuses, default.summary)
    assert ("bright" in default.failed) == (seed == 1)


def false_alarms(prompts: int, noise: float, comparisons: int) -> float:
    """How often the default gates fail a student that loses exactly the margin of every gate."""
    rng = np.random.default_rng(0)
    return float(np.mean([verdict(*models(rng, prompts, noise, 1)) == FAILED for _ in range(comparisons)]))


@pytest.mark.parametrize("prompts", [4, 5, 6, 8, 12])
def test_false_alarms_stay_within_their_limit_with_few_prompts(prompts: int) -> None:
    assert false_alarms(prompts, 1, 500) <= 0.06  # 5 % and a standard error


def test_the_interval_of_the_distance_counts_prompts() -> None:
    """The student shifts each prompt in a way of its own, which all seeds of that prompt share."""
    rng, prompts, estimates = np.random.default_rng(0), np.repeat(np.arange(21), 8), []
    for _ in range(80):
        subjects, shifts = rng.normal(0, 1, (21, 16))[prompts], rng.normal(0.4, 0.6, (21, 16))[prompts]
        twins, samples = (x + rng.normal(0, 0.3, x.shape) for x in (subjects, subjects + shifts))
        unit = [x / np.linalg.norm(x, axis=1, keepdims=True) for x in (twins, samples)]
        estimates.append(distance_over_prompts(prompts, *unit))
    truth = np.mean([estimate.value for estimate in estimates])
    assert np.mean([estimate.low < truth < estimate.high for estimate in estimates]) > 0.87
