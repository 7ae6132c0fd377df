"""Any folder has right numbers, and stored scores do not change them: a damaged one is measured again, and each belongs
to the bytes that were measured and to the question that was asked."""

import os
from collections.abc import Iterable, Iterator
from dataclasses import replace
from fractions import Fraction
from pathlib import Path

import cv2
import numpy as np
import pytest

from pdmd import media
from pdmd.benchmark.artefacts.clip_statistics import ClipStatistics
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.features.ocr import Ocr
from pdmd.benchmark.metrics.common.inputs import ClipView, PairFlow
from pdmd.benchmark.metrics.dynamic_degree import DynamicDegree
from pdmd.benchmark.metrics.motion.camera_followed import CameraFollowed
from pdmd.benchmark.metrics.motion.steadiness import Steadiness
from pdmd.benchmark.metrics.optical_flow import OpticalFlow
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.results import provenance
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.values import values
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring import cache
from pdmd.benchmark.scoring.blank_frames import flow_pairs
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import SUITES, get_suite
from pdmd.errors import UserError
from pdmd.io import checksums
from tests.support.measured import measure
from tests.support.read_folders import match

ROW = {"values": {"optical_flow_dis": 0.1234567890123}, "frames": 6}


@pytest.fixture
def one_clip(tmp_path, monkeypatch) -> SampleFolder:
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    (tmp_path / "a.mp4").write_bytes(b"first")
    return SampleFolder(tmp_path, "motion", "m", "open", [Sample("a", "a cat", 0, "a.mp4")])


def place_of(clips: SampleFolder) -> cache.CacheFile:
    place = cache.ScoreCache({}).place(clips, clips.samples)
    assert place
    return place


def test_a_damaged_score_is_not_read_and_the_next_one_replaces_it(one_clip) -> None:
    place = place_of(one_clip)
    cache.write(place, ROW)
    assert cache.read(place) == ROW
    whole = place.path.read_text()
    for damaged in (whole.replace("0.12", "0.92"), whole[:50], "{}", "[]"):
        place.path.write_text(damaged)
        assert cache.read(place) is None
        cache.write(place, ROW)
        assert cache.read(place) == ROW


def test_scores_that_nobody_used_for_a_month_go(one_clip) -> None:
    place = place_of(one_clip)
    cache.write(place, ROW)
    unused = place.path.with_name("unused.json")
    unused.touch()
    for path in place.path, unused:
        os.utime(path, (0, 0))
    cache.read(place)
    cache.write(replace(place, path=place.path.with_name("new.json")), ROW)
    assert {path.name for path in place.path.parent.iterdir()} == {place.path.name, "new.json"}


@pytest.mark.parametrize("replace", [True, False])
def test_a_file_that_changed_while_it_was_measured_has_no_stored_score(one_clip, tmp_path: Path, replace: bool) -> None:
    place, file = place_of(one_clip), tmp_path / "a.mp4"
    if replace:
        (tmp_path / "b.mp4").write_bytes(b"other")
        os.replace(tmp_path / "b.mp4", file)
    else:
        with file.open("ab") as f:
            f.write(b" and more")
    cache.write(place, ROW)
    assert not place.path.exists()
    assert place_of(one_clip).path != place.path


#: What a small clip has, and the version of what measures it.
NUMBERS = {
    "optical_flow": (2, 2.4916),
    "dynamic_degree": (1, 2.5743),  # of the fastest pixels
    "steadiness": (1, 0.99924),
    "camera_followed": (1, 0.12500),  # the camera's way to the right
}
STATISTICS = (5, {"noise": 0.3211, "softness": 1.9295, "colour": 104.1095, "hues": 120.8333, "unrest": 0.0594})


def test_a_changed_number_needs_a_new_version() -> None:
    """Else scores that were stored before are taken for new ones. Then write both here."""
    ground = np.random.default_rng(0).integers(0, 255, (14, 40, 3)).astype(np.float32)
    ground = cv2.resize(ground, (420, 160), interpolation=cv2.INTER_CUBIC).clip(0, 255)
    frames = np.stack([cv2.getRectSubPix(ground, (200, 160), (110 + 2.5 * i, 80)) for i in range(9)]).astype(np.uint8)
    collector = ClipStatistics(frames, Fraction(8))
    clip = ClipView(*frames.shape[:3], Fraction(8))
    flow, dynamic, steadiness, camera = OpticalFlow(clip), DynamicDegree(clip), Steadiness(clip), CameraFollowed(clip)
    meters = [flow, dynamic, steadiness, camera]
    for pair in flow_pairs(collector, Dis(), 1):
        for meter in meters:
            meter.add(pair)
    found = flow.value(), dynamic.scores[0], steadiness.value(), camera.path.moved[0]
    known = {name: (spec(name).version, pytest.approx(x, 2e-3)) for name, x in zip(NUMBERS, found, strict=True)}
    assert known == NUMBERS, "raise the version in the metric's row"
    statistics = collector.values()
    seen = cache.STATISTICS_VERSION, {name: pytest.approx(statistics[name], 2e-3) for name in STATISTICS[1]}
    assert seen == STATISTICS, "raise STATISTICS_VERSION in scoring/cache.py"


class Cheap:
    """Takes the brightness of frames for their flow, and colours for what images show."""

    suffix, clips = "", 0

    def label(self, height: int, width: int) -> str:
        return "cheap"

    def provenance(self) -> dict[str, str]:
        return {"name": "cheap"}

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        self.clips += 1
        for number, frame in enumerate(frames):
            flow = np.stack([frame[..., 0], frame[..., 1]], axis=-1).astype(np.float32) / 64
            for stride in {1, interval}:
                if number and number % stride == 0:
                    yield PairFlow(flow, flow, stride)

    def embed(self, images: np.ndarray) -> np.ndarray:
        colours = images.mean(axis=(1, 2)) + 1
        return colours / np.linalg.norm(colours, axis=1, keepdims=True)


class Reads(Ocr):
    """Takes a colour for some words."""

    characters = frozenset("leftrighup")

    def read(self, image: np.ndarray) -> list[str]:
        return ["left", "right", "up"][: image[0, 0, 0] % 4]


SCORERS = {
    "motion": Scorer(SUITES["motion"], {"raft": Cheap()}, "again"),
    "camera": Scorer(SUITES["camera"], {"raft": Cheap()}, "again"),
    "diversity": Scorer(SUITES["diversity"], {"dinov3": Cheap()}, "again"),
    "text": Scorer(SUITES["text"], {"ocr": Reads()}, "again"),
}


#: Suites that are measured before, on the same files and with the same cache.
BEFORE = {"motion": ["motion", "camera"], "diversity": ["diversity"], "text": ["text"]}


def samples(folder: Path, ending: str) -> list[bytes]:
    """Small files. Most are alike; there are a single frame, another size, another frame rate, and a damaged file."""
    rng = np.random.default_rng(0)
    for i, (frames, side, fps) in enumerate([(4, 32, 8)] * 12 + [(1, 32, 8), (4, 48, 8), (4, 32, 24)]):
        clip = rng.integers(0, 255, (frames, 1, 1, 3), np.uint8).repeat(side, 1).repeat(side, 2)
        if ending == ".png":
            media.write_png(folder / f"{i}.png", clip[0])
        else:
            media.write_video(folder / f"{i}.mp4", clip, fps)
    whole = [path.read_bytes() for path in sorted(folder.iterdir())]
    return [*whole, whole[0][: len(whole[0]) // 2]]


def answer(suite: str, folder: Path, prompts: Path | None, out: Path) -> dict[str, str]:
    """All that a result says, but for its time. Nothing in it contradicts itself."""
    found = match(folder, get_suite(suite), prompts)
    try:
        measure(found, SCORERS[suite], out, reports=False)
    except UserError as error:
        return {"refused": str(error)}
    saved = read_saved(out)
    for metric in saved.result.metrics:
        values(saved, metric.name)
        assert metric.n + metric.missing == saved.result.expected == found.prompts
        if interval := metric.interval:
            assert interval.low - 1e-9 <= metric.value <= interval.high + 1e-9
    texts = {path.name: path.read_text() for path in out.iterdir() if path.suffix != ".npz"}
    created = saved.result.provenance["created"]
    return texts | {"result.json": texts["result.json"].replace(created, "")}


def test_a_clip_that_is_too_short_for_a_metric_is_read_and_measured_once(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    hashed = []
    sha256 = checksums.sha256
    monkeypatch.setattr(checksums, "sha256", lambda path: hashed.append(path) or sha256(path))
    media.write_video(tmp_path / "m000.mp4", np.zeros((2, 32, 32, 3), np.uint8), 8)
    estimator, found = Cheap(), match(tmp_path, get_suite("motion"))
    scored = [score(found, Scorer(SUITES["motion"], {"raft": estimator}, "again")) for _ in range(2)]
    assert (scored[0].outcomes, scored[0].problems) == (scored[1].outcomes, scored[1].problems)
    assert "too few for steadiness" in scored[0].items[0].problems["steadiness"]
    assert (estimator.clips, len(hashed)) == (1, 1)
    assert not any(metric.comparable_with_paper for metric in scored[0].metrics)  # the prompts are not the paper's


@pytest.mark.parametrize("suite", BEFORE)
@pytest.mark.long
def test_any_folder_has_right_numbers_whatever_was_measured_before(suite, tmp_path, monkeypatch) -> None:
    ending = ".mp4" if suite == "motion" else ".png"
    pool, refused = samples(tmp_path / "pool", ending), []
    monkeypatch.setattr(provenance, "git_commit", lambda: None)  # it takes longer than all the rest
    for seed in range(10, 15):  # among them is one for each part of the key
        rng, home = np.random.default_rng(seed), tmp_path / str(seed)
        folder, own = home / "clips", home / "own.txt"
        folder.mkdir(parents=True)
        ways = rng.choice(["left", "right", "up"], rng.integers(3, 8))
        own.write_text("".join(f'Cat {i} and "{way}". The camera pans {way}.\n' for i, way in enumerate(ways)))
        prompts = own if suite == "text" or rng.random() < 0.5 else None
        numbers = rng.permutation(len(ways)) + 1
        names = [f"p{i:03}_seed{k}{ending}" for i in numbers for k in range(rng.integers(1, 6))]
        monkeypatch.setenv("PDMD_CACHE", str(home / "full"))
        for part in np.array_split(names, 2):
            for name in part:
                (folder / name).write_bytes(pool[rng.integers(len(pool))])
            for asked in rng.permutation(BEFORE[suite]):
                answer(asked, folder, prompts, home / asked)
        full = answer(asked, folder, prompts, home / "out")
        monkeypatch.setenv("PDMD_CACHE", str(home / "empty"))
        assert answer(asked, folder, prompts, home / "out") == full
        refused += [full["refused"]] if "refused" in full else []
    assert len(refused) < 2, refused
