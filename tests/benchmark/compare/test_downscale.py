"""A student of another size than its base is compared at the smaller size."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image, ImageFilter

import pdmd
from pdmd.benchmark.judging.votes import blind_pairs
from pdmd.benchmark.render.blind_page import _write_copies
from pdmd.errors import UserError
from pdmd.media import read_video, write_video


def picture(seed: int, side: int) -> Image.Image:
    pixels = np.random.default_rng(seed).integers(40, 215, (24, 24, 3), np.uint8)
    large = Image.fromarray(pixels).resize((192, 192), Image.Resampling.BICUBIC)
    return large.resize((side, side), Image.Resampling.LANCZOS)


def images(name: str, side: int, count: int = 8, blur: float = 0) -> Path:
    Path(name).mkdir()
    for number in range(count):
        picture(number, side).filter(ImageFilter.GaussianBlur(blur)).save(f"{name}/image_{number}.png")
    return Path(name)


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_the_refusal_names_the_option_with_which_only_a_blurred_student_fails(cli, capsys) -> None:
    images("base", 128, count=9)
    images("student", 64)
    images("blurred", 64, blur=2)
    assert cli("compare", "base", "student") == 2
    assert "add --downscale" in capsys.readouterr().err
    assert "sharpness" in pdmd.compare("base", "blurred", downscale=True).failed
    assert set(pdmd.results("bench/diversity/base").width) == {64}  # also the image without a partner
    assert cli("compare", "student", "base", "--downscale", "--allow-undecided") == 0  # one image has no partner
    assert "base is downscaled to 64x64" in "".join(capsys.readouterr())


def test_a_larger_result_is_measured_again_and_stays_as_it_is() -> None:
    for folder in images("base", 128), images("student", 64):
        pdmd.results(folder, out="results")
    with pytest.raises(UserError, match="add --downscale"):
        pdmd.compare("results/base", "results/student")
    comparison = pdmd.compare("results/base", "results/student", downscale=True, out="results")
    assert not comparison.failed
    assert set(pdmd.results("results/base").width) == {128}
    assert set(pdmd.results("results/downscaled/base").width) == {64}  # and not the cached scores of the full size
    shutil.rmtree("base")
    with pytest.raises(UserError, match="its samples are gone"):
        pdmd.compare("results/base", "results/student", downscale=True)


def test_clips_have_the_flow_of_the_smaller_size_and_a_blind_vote_shows_that_size(tmp_path) -> None:
    for name, side in ("base", 128), ("student", 64):
        for number in range(2):
            frames = [np.roll(picture(number, side), time * side // 32, axis=1) for time in range(4)]
            write_video(tmp_path / name / f"clip_{number}.mp4", np.stack(frames), 8)
        pdmd.results(name, out="results")
    with pytest.raises(UserError, match="add --downscale"):  # and not that DIS enlarged their frames differently
        pdmd.compare("results/base", "results/student")
    comparison = pdmd.compare("base", "student", downscale=True)
    flow = next(change for change in comparison.changes if change.metric == "optical_flow_dis")
    assert flow.base == pytest.approx(flow.student, rel=0.05)
    copies = _write_copies(blind_pairs(comparison.results)[0], tmp_path)
    assert [read_video(copy).frames.shape[1:3] for copy in copies.values()] == [(64, 64), (64, 64)]
