"""A comparison decodes each clip once. DINOv2 and the reports get the same frames as if they decoded it themselves."""

import tracemalloc
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import cv2
import numpy as np
import pytest

from pdmd.benchmark.features import dino, weights
from pdmd.benchmark.samples import spool as spooling
from pdmd.benchmark.samples.preview import preview_of
from pdmd.benchmark.samples.spool import Spool, spool
from pdmd.benchmark.scoring import kept_frames
from pdmd.media import reading, write_video
from tests.support.film_clips import film
from tests.support.stand_in_network import StandIn

PROMPTS = "a brook", "a rabbit", "a bird"


@pytest.fixture(autouse=True)
def empty_spool(tmp_path, monkeypatch) -> Iterator[None]:
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    spool().clear()
    yield
    spool().clear()


@pytest.fixture
def decoded(monkeypatch) -> Counter[Path]:
    """How often each video is decoded to its end. The check of its size stops after one frame."""
    counts, video_frames = Counter[Path](), reading.video_frames

    def counted(path: Path, *arguments):
        yield from video_frames(path, *arguments)
        counts[path.resolve()] += 1

    monkeypatch.setattr(reading, "video_frames", counted)
    return counts


@pytest.fixture
def embedded(tmp_path, monkeypatch) -> list[bytes]:
    """The frames that a stand-in for DINOv2 gets."""
    frames = []

    class Encoder(StandIn):
        def embed(self, images: np.ndarray) -> np.ndarray:
            frames.append(images.tobytes())
            return super().embed(images)

    monkeypatch.setattr(dino, "Dinov2", lambda path, device: Encoder(path, device, lambda stage: None))
    monkeypatch.setattr(weights, "USUAL", {"dinov2"})
    monkeypatch.setattr("pdmd.benchmark.running.networks.fetch_missing", lambda *_: {})
    monkeypatch.setattr(weights, "find", lambda name, *_: tmp_path if name == "dinov2" else None)
    return frames


def write_clips(folder: Path, size: tuple[int, int], first_frame: int, seeds: int = 1) -> None:
    for number, prompt in enumerate(PROMPTS):
        for seed in range(seeds):
            frames = [cv2.resize(frame, size) for frame in film(number + seed)[first_frame : first_frame + 8]]
            write_video(folder / f"{prompt}-{seed}.mp4", frames, 8)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("size", "seeds", "options"),
    [((256, 144), 1, []), ((256, 144), 2, ["--suite=diversity", "--clips"])],
)
def test_each_clip_is_decoded_once_for_the_same_answer(
    size, seeds, options, cli, decoded, embedded, tmp_path, monkeypatch
):
    write_clips(tmp_path / "base", size, 0, seeds)
    write_clips(tmp_path / "student", size, 2, seeds)
    decoded.clear()
    code = cli("compare", "base", "student", "--out=once", *options)
    assert code in (0, 1)
    assert list(decoded.values()) == [1] * 2 * len(PROMPTS) * seeds
    from_first_pass = sorted(embedded)

    embedded.clear()
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "another cache"))
    monkeypatch.setattr(Spool, "get", lambda self, key: None)
    assert cli("compare", "base", "student", "--out=again", *options) == code
    assert max(decoded.values()) == 1 + 2
    assert sorted(embedded) == from_first_pass


def test_tiny_clips_are_not_spooled(cli, tmp_path, monkeypatch) -> None:
    """Their frames took 60 times the space of their files."""
    write_clips(tmp_path / "clips", (32, 32), 0)
    keys = []
    monkeypatch.setattr(Spool, "put", lambda self, key, arrays: keys.append(key))
    assert cli("bench", "--suite=motion", "--media=clips", "--out=out") == 0
    assert keys == []
    assert (tmp_path / "out" / "clips" / "clips.png").is_file()


@pytest.mark.integration
def test_a_downscaled_or_replaced_clip_is_shown_as_its_file_is(cli, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(kept_frames, "MIN_PIXELS", 0)
    write_clips(tmp_path / "base", (64, 48), 0)
    write_clips(tmp_path / "student", (32, 24), 0)
    assert cli("compare", "base", "student", "--downscale", "--out=out") in (0, 1)
    assert preview_of(tmp_path / "base" / "a bird-0.mp4")[0].shape[1] == 64
    write_clips(tmp_path / "student", (40, 30), 0)
    assert preview_of(tmp_path / "student" / "a bird-0.mp4")[0].shape[1] == 40


def test_hundreds_of_clips_take_no_memory_and_leave_no_file(tmp_path) -> None:
    frame = np.zeros((128, 222, 3), np.uint8)
    tracemalloc.start()
    for number in range(300):
        spool().put(number, [frame + number % 256])
    held, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert held < 10 * frame.nbytes
    assert all((spool().get(number)[0] == number % 256).all() for number in range(300))
    assert not [path for path in (tmp_path / "cache").rglob("*") if path.is_file()]


def test_a_full_spool_starts_anew(monkeypatch) -> None:
    monkeypatch.setattr(spooling, "MAX_BYTES", 1500)
    for key in "abc":
        spool().put(key, [np.zeros(1000, np.uint8)])
    assert [spool().get(key) is not None for key in "abc"] == [False, False, True]


def test_without_a_writable_cache_clips_are_decoded_again(cli, decoded, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(kept_frames, "MIN_PIXELS", 0)
    write_clips(tmp_path / "clips", (32, 32), 0)
    (tmp_path / "cache").write_text("no folder")
    decoded.clear()
    assert cli("bench", "--suite=motion", "--media=clips", "--out=out") == 0
    assert min(decoded.values()) > 1
    assert (tmp_path / "out" / "clips" / "clips.png").is_file()
