"""More damage never improves a verdict: all checks together, against bases that have artefacts of their own."""

import zipfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
import pytest

from pdmd.benchmark.judge import judge
from pdmd.benchmark.judging.align.values import Aligned, align_saved
from pdmd.benchmark.judging.checks import FAILED, WORST_FIRST, worst
from pdmd.benchmark.judging.counts.count_rules import decide_artefacts
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.judging.gate_files import default_gates
from pdmd.benchmark.results import signatures
from pdmd.benchmark.results.saved import SavedResult, read_saved
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import get_suite
from pdmd.media import write_video
from tests.scripts.viewer_check import with_means_of_its_rows
from tests.support.film_clips import FILMS, film, swapped, unchanged
from tests.support.viewer_students import levels

LENGTH = 9
FRAME = np.arange(LENGTH)[:, None, None, None]
FAULTS = {
    "sound": unchanged,
    "flicker": lambda x: x * (1 - 0.25 * (FRAME % 2)),
    "dark": lambda x: 0.4 * x,
    "blurred": lambda x: np.stack([cv2.GaussianBlur(frame, (0, 0), 2) for frame in x]),
    "swapped": swapped,
    "frozen": lambda x: x[[0] * LENGTH],
    "black": np.zeros_like,
    "noise": lambda x: np.random.default_rng(int(x.sum())).uniform(0, 255, x.shape),
}


def clip(number: int) -> np.ndarray:
    """Six of the eight clips are pans over a still picture, which is the artefact `dead`."""
    frames = [film(number)[0 if number < 6 else i, :96, 2 * i : 2 * i + 96] for i in range(LENGTH)]
    return np.float32(frames)


@pytest.fixture(scope="module")
def aligned(tmp_path_factory) -> Callable[[Sequence[str], Sequence[str]], Aligned]:
    """A function that lines up a base and a student whose clips have these FAULTS. Each clip is measured only once."""
    root = tmp_path_factory.mktemp("faults")
    for name, change in FAULTS.items():
        for number, file in enumerate(FILMS):
            write_video(root / name / file.name, np.ascontiguousarray(levels(change(clip(number)))), 8)
    folders = [root / name for name in FAULTS]
    paths = run_suite(Request(get_suite("motion"), (), root / "results", folders, reports=False, quiet=True))
    results = dict(zip(FAULTS, map(read_saved, paths), strict=True))
    with zipfile.ZipFile(root / signatures.FILE, "w") as merged:
        for path in paths:
            with zipfile.ZipFile(path.with_name(signatures.FILE)) as archive:
                for member in set(archive.namelist()) - set(merged.namelist()):
                    merged.writestr(member, archive.read(member))

    def model(faults: Sequence[str]) -> SavedResult:
        items = [results[fault].items[number] for number, fault in enumerate(faults)]
        return with_means_of_its_rows(replace(results["sound"], path=Path(root, "result.json"), items=items))

    return lambda base, student: align_saved(model(base), model(student), same_noise=True)


@pytest.mark.integration
def test_ruining_a_clip_never_improves_the_verdict(aligned) -> None:
    rng, seen = np.random.default_rng(0), set()
    for fault in "flicker", "dark", "blurred", "swapped", "frozen":
        for count in 4, 5, 7:
            base = rng.choice(["sound", "flicker"], len(FILMS), p=[0.8, 0.2]).tolist()
            damaged = rng.permutation(len(FILMS))[:count]
            student = [fault if number in damaged else base[number] for number in range(len(FILMS))]
            before = judge(aligned(base, student)).verdict
            for ruin in "black", "noise":
                worse = [ruin if number == damaged[0] else other for number, other in enumerate(student)]
                after = judge(aligned(base, worse)).verdict
                assert WORST_FIRST.index(after) <= WORST_FIRST.index(before), (base, student, worse)
            seen.add(before)
    assert len(seen) > 1


@pytest.mark.integration
@pytest.mark.parametrize("ruin", ["black", "noise"])
@pytest.mark.parametrize("fault", ["sound", "blurred", "frozen"])
def test_ruining_a_clip_of_the_base_only_leaves_its_prompt_out(aligned, fault: str, ruin: str) -> None:
    """Its sharpness of nearly 0 made a sound student suspicious, and the wide interval excused a blurred student."""
    student = [fault] * len(FILMS)
    for position in 0, len(FILMS) - 1:
        base = [ruin if number == position else "sound" for number in range(len(FILMS))]
        ruined, others = aligned(base, student), aligned(["sound"] * len(FILMS), student)
        prompt = ruined.results.base.items[position]["id"]
        for with_ruin, without in zip(ruined.values, others.values, strict=True):
            is_other = np.array(without.ids) != prompt
            assert with_ruin.base == pytest.approx(without.base[is_other])
            assert with_ruin.student == pytest.approx(without.student[is_other])
        assert judge(ruined).verdict == judge(others).verdict
        assert [gap.row["file"] for gap in ruined.results.ledger.gaps] == [ruined.results.base.items[position]["file"]]


def verdict_of_counts(base: dict[str, np.ndarray], student: dict[str, np.ndarray]) -> str:
    prompts, counts = np.arange(len(base["dead"])), {}
    for name in base:
        counts[name] = PairedCounts(base[name], student[name], prompts, prompts)
    return worst(decide_artefacts(default_gates("motion"), counts).values())


@pytest.mark.parametrize("ruin", ["blank", "static", "still"])
def test_a_ruined_sample_never_improves_the_counts(ruin: str) -> None:
    """A ruined sample loses its other artefacts, including those that it shares with its partner."""
    rng, names, seen = np.random.default_rng(0), ["dead", "flicker", "cut", "soft"], set()
    for _ in range(150):
        n = rng.choice([5, 6, 8, 12, 20])
        base = {name: rng.random(n) < rng.choice([0, 0.2, 0.9]) for name in names}
        base |= {name: np.zeros(n, bool) for name in ("blank", "static", "still")}
        student = {name: has & (rng.random(n) < rng.choice([0.5, 1])) for name, has in base.items()}
        student[rng.choice([*names, "still"])] |= rng.random(n) < rng.uniform(0.2, 0.9)
        is_ruined = rng.random(n) < 0.2
        worse = {name: has & ~is_ruined for name, has in student.items()}
        worse[ruin] = student[ruin] | is_ruined
        before = verdict_of_counts(base, student)
        assert WORST_FIRST.index(verdict_of_counts(base, worse)) <= WORST_FIRST.index(before)
        seen.add(before)
    assert FAILED in seen


def test_a_black_clip_in_place_of_one_that_both_sides_have_frozen_lifts_no_failure() -> None:
    numbers, none = np.arange(8), np.zeros(8, bool)
    base = {"dead": none, "blank": none, "flicker": none, "still": numbers == 7}
    student = base | {"flicker": numbers < 3, "still": np.isin(numbers, [3, 4, 7])}
    worse = student | {"blank": numbers == 7, "still": np.isin(numbers, [3, 4])}
    assert verdict_of_counts(base | {"dead": numbers > 4}, student) == FAILED
    assert verdict_of_counts(base | {"dead": numbers > 4}, worse) == FAILED
