"""The caches of what is computed from one file: checksums, imports, converted checkpoints, and a clip's pictures."""

import hashlib
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from safetensors.torch import save_file

from pdmd.benchmark.judging.align import added_noise
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.render.formats.embedded_media import clip_preview
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.preview import preview_of
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.samples.spool import spool
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring import kept_frames
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.io import checksums
from pdmd.io.user_code import python_imports
from pdmd.media import LOSSLESS, write_video
from pdmd.teachers.sources import single_file
from tests.support.fingerprints import Network, fingerprint_suite, new_networks, picture


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch) -> None:
    """Even the smallest files are cached."""
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(checksums, "LARGE", 1)
    monkeypatch.setattr(python_imports, "LARGE_FILE", 1)
    monkeypatch.setattr(kept_frames, "MIN_PIXELS", 1)


def overwrite_secretly(file: Path, content: bytes) -> None:
    """Change a file and keep its time of modification, as `cp -p` and `rsync -t` may do."""
    before = file.stat()
    file.write_bytes(content)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    while file.stat().st_ctime_ns == before.st_ctime_ns and os.name != "nt":  # until the file system's clock moves on
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.mark.skipif(os.name == "nt", reason="Windows does not record when a file was last changed")
@pytest.mark.parametrize("checksum", [checksums.digest, checksums.cached_sha256])
def test_a_checksum_follows_a_change_that_keeps_the_size_and_the_time(checksum: Callable[[Path], str], tmp_path):
    """Two checkpoints of one network have the same size."""
    file = tmp_path / "model.safetensors"
    file.write_bytes(b"first")
    assert checksum(file) == hashlib.sha256(b"first").hexdigest()
    overwrite_secretly(file, b"other")
    assert checksum(file) == hashlib.sha256(b"other").hexdigest()


@pytest.mark.parametrize("checksum", [checksums.digest, checksums.cached_sha256])
@pytest.mark.parametrize("differs", ["path", "st_ino", "st_size", "st_mtime_ns", "st_ctime_ns"])
def test_any_one_sign_of_another_file_is_enough(checksum: Callable[[Path], str], differs, tmp_path, monkeypatch):
    """Some network drives report no inodes, or coarse times. Here all other signs stay the same."""
    file, stat = tmp_path / "a" / "model.safetensors", os.stat
    signs = {"st_dev": 1, "st_ino": 1, "st_size": 5, "st_mtime_ns": 1, "st_ctime_ns": 1}

    def reported(path, **options):
        true = stat(path, **options)
        return type("Stat", (), signs | {"st_mode": true.st_mode}) if Path(path) == file else true

    for content in b"first", b"other":
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(content)
        with monkeypatch.context() as patch:
            patch.setattr(os, "stat", reported)
            assert checksum(file) == hashlib.sha256(content).hexdigest()
        if differs == "path":
            file = tmp_path / "b" / file.name
        else:
            signs[differs] += 1


@pytest.mark.parametrize("place", ["blobs/" + "a" * 40, "others/" + "a" * 64])
def test_only_the_name_of_a_large_blob_of_the_hub_is_taken_for_its_checksum(place, tmp_path):
    """The hub names small files by git's hash."""
    file = tmp_path / place
    file.parent.mkdir()
    file.write_bytes(b"content")
    assert checksums.cached_sha256(file) == hashlib.sha256(b"content").hexdigest()


def test_a_folder_of_frames_has_the_checksum_of_its_files_names_and_contents(tmp_path):
    """The names give the frames their order."""
    folder = tmp_path / "frames"
    folder.mkdir()
    for frames in {"0.png": b"a", "1.png": b"b"}, {"0.png": b"b", "1.png": b"aa"}, {"0.png": b"b", "2.png": b"aa"}:
        for file in folder.iterdir():
            file.unlink()
        listing = ""
        for name, content in frames.items():
            (folder / name).write_bytes(content)
            listing += f"{hashlib.sha256(content).hexdigest()}  {name}\n"
        assert checksums.digest(folder) == hashlib.sha256(listing.encode()).hexdigest()


def test_the_cached_imports_of_a_file_follow_its_content(tmp_path):
    """They decide which helpers count as the code of a user's metric."""
    file, copy = tmp_path / "metric.py", tmp_path / "copy.py"
    for code, expected in ("import one", (("one",), 0)), ("from ..two import three", (("two", "three"), 2)):
        for path in file, copy:  # the copy's imports come from the disk
            path.write_text(code)
            assert python_imports.imports_of(path) == [expected]


def test_a_checkpoint_is_converted_again_for_other_weights_or_another_yaml(tmp_path, monkeypatch):
    """A YAML file beside it may say that it predicts the velocity. The conversion here only notes its inputs."""

    def convert(file: Path, checkpoint: single_file.Checkpoint, to: Path) -> None:
        (to / "inputs").write_bytes(file.read_bytes() + repr(checkpoint.sampling.scheduler).encode())
        (to / single_file.UNUSED_FILE).write_text("[]")

    monkeypatch.setattr(single_file, "_convert", convert)
    file, results = tmp_path / "mine.safetensors", set()
    text_encoder = {f"{single_file.ARCHITECTURES[0].prefix}weight": torch.ones(1)}
    for weight, parameterization in (1.0, "eps"), (2.0, "eps"), (2.0, "v"), (1.0, "v"):
        save_file({single_file.UNET_INPUT: torch.full((int(weight), 4), weight), **text_encoder}, file)
        file.with_suffix(".yaml").write_text(f"model:\n  params:\n    parameterization: {parameterization}\n")
        results.add((single_file.converted(file) / "inputs").read_bytes())
    assert len(results) == 4


def write_clip(file: Path, seed: int) -> np.ndarray:
    frames = np.stack([picture(10 * seed + frame) for frame in range(8)])
    write_video(file, frames, 8, LOSSLESS)
    return frames


def test_a_page_shows_the_previews_of_an_empty_cache(tmp_path, monkeypatch):
    """They depend on the clip, and on their size."""
    seen = []
    for number, (clip, side) in enumerate([(0, 32), (1, 32), (1, 16)]):
        write_clip(tmp_path / "clip.mkv", clip)
        shown = []
        for cache in "cache", "cache", f"empty-{number}":
            monkeypatch.setenv("PDMD_CACHE", str(tmp_path / cache))
            shown.append(clip_preview(tmp_path / "clip.mkv", side))
        assert shown[0] == shown[1] == shown[2]
        assert shown[0] not in seen
        seen.append(shown[0])


@pytest.mark.parametrize("as_clips", [True, False])
def test_frames_that_are_kept_while_scoring_are_those_in_the_file(as_clips, tmp_path, monkeypatch):
    """Also after the clip was replaced, or was scored at another size."""
    suite, sample = fingerprint_suite(monkeypatch, as_clips), Sample("p", "a cat", 0, "clip.mkv")
    scorer = Scorer(suite, new_networks(), "again")
    for seed, sizes in (0, {}), (1, {}), (1, {"clip.mkv": (16, 24)}):
        frames = write_clip(tmp_path / "clip.mkv", seed)
        folder = SampleFolder(tmp_path, "fingerprints", "model", "open", [sample], 1, clips=True, sizes=sizes)
        score(folder, scorer)
        with monkeypatch.context() as patch:
            patch.setattr(SampleFolder, "middle", None)  # which would decode the clip
            middle = kept_frames.middle_frame(folder, sample)
        np.testing.assert_array_equal(middle, folder.middle(sample)[1] if sizes else frames[4])
        whole_size = SampleFolder(tmp_path, "fingerprints", "model", "open", [sample])
        np.testing.assert_array_equal(kept_frames.middle_frame(whole_size, sample), frames[4])
        preview = preview_of(tmp_path / "clip.mkv")
        np.testing.assert_array_equal(preview, frames[[0, 1, 3, 4, 6, 7]])
    spool().clear()
    np.testing.assert_equal(preview, preview_of(tmp_path / "clip.mkv"))


def test_the_flow_with_added_noise_is_that_of_an_empty_cache(tmp_path, monkeypatch):
    """A comparison measures it if one side is noisier. It depends on the clip, the clip's size, the noise and the
    estimator."""
    flows, whole = set(), (48, 32)
    inputs = [(0, whole, 1.0, 0), (1, whole, 1.0, 0), (1, (24, 16), 1.0, 0), (1, whole, 1.1, 0), (1, whole, 1.0, 1)]
    for number, (clip, size, noise, weights) in enumerate(inputs):
        write_clip(tmp_path / "clip.mkv", clip)
        measured, estimators = [], [Network(weights) for _ in range(3)]
        for cache, estimator in zip(["cache", "cache", f"empty-{number}"], estimators, strict=True):
            monkeypatch.setenv("PDMD_CACHE", str(tmp_path / cache))
            measured.append(
                added_noise.measure_with_noise("optical_flow", tmp_path / "clip.mkv", size, noise, estimator)
            )
        assert (measured, estimators[1].calls) == ([measured[2]] * 3, 0)
        flows.add(measured[2])
    assert len(flows) == len(inputs)


def test_a_new_version_of_the_flow_is_measured_again_with_added_noise(tmp_path, monkeypatch):
    """Otherwise a clip's flow by the old formula would be compared with its partner's by the new one."""
    write_clip(tmp_path / "clip.mkv", 0)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    was_measured = []
    for version in 1, 1, 2:
        flow_spec = replace(spec("optical_flow"), version=version)
        monkeypatch.setattr(added_noise, "spec", {"optical_flow": flow_spec}.get)
        estimator = Network(0)
        added_noise.measure_with_noise("optical_flow", tmp_path / "clip.mkv", (48, 32), 1.0, estimator)
        was_measured.append(estimator.calls > 0)
    assert was_measured == [True, False, True]
