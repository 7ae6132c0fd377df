"""One sample against its reference: two files, --same-seed, and `assert_same_sample`."""

import json
import re
import shutil
import subprocess
import sys
import tracemalloc
import xml.etree.ElementTree as ET
from fractions import Fraction
from itertools import combinations
from pathlib import Path

import cv2
import numpy as np
import pytest
from PIL import Image

import pdmd
from pdmd.benchmark.metrics.quality.to_base import psnr, ssim
from pdmd.benchmark.same_seed.report import SameSeedReporter
from pdmd.errors import UserError
from pdmd.media import read_video, write_png, write_video
from pdmd.media.sample_file import write_sample
from tests.support.engine_faults import IN_SPACE, IN_TIME
from tests.support.film_clips import FILMS, SIZE, blobs, changed, drifted, film, folder, setting, swapped, unchanged
from tests.support.viewer_students import levels

ROOT = Path(__file__).parents[3]
MOVING = 3  # a clip with much motion


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def line_of(new: object, reference: object, **settings: object) -> str:
    """The first line of the AssertionError; empty if there is none."""
    try:
        pdmd.assert_same_sample(new, reference, picture="picture.png", **settings)
    except AssertionError as error:
        return str(error).partition("\n")[0]
    return ""


def blurred(frames: np.ndarray) -> np.ndarray:
    return np.stack([cv2.GaussianBlur(frame, (0, 0), 1) for frame in frames])


@pytest.mark.parametrize("number", range(len(FILMS)))
def test_drift_and_compression_pass_and_another_scene_fails(number: int) -> None:
    write_video(Path("new.mp4"), drifted(number), 8)
    assert line_of("new.mp4", film(number)) == ""
    assert line_of(film(number - 1), film(number)).startswith("another scene")


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (blurred, "damaged: blurred in all frames"),
        (swapped, "damaged: wrong colours in all frames"),
        (lambda x: x[:, ::-1, :, ::-1], "upside down"),
        (lambda x: x[:, :, ::-1], "mirrored"),
        (lambda x: np.roll(x, 9, axis=2), "shifted"),
        (lambda x: 0 * x, "a blank picture"),
        (setting(np.s_[:, :30, :30], 0), "a region differs at the top left"),
        (setting(np.s_[2:5], 250), "too bright in frames 2 to 4"),
        (lambda x: x[np.r_[:6, [5] * 6, 12:17]], "the motion freezes in frames 6 to 11"),
        (lambda x: x[:-1], "another length, 16 frames instead of 17"),
        (lambda x: x[:, ::2, ::2], "another size, 112x64 instead of 224x128"),
    ],
)
def test_the_line_says_how_where_and_when(change, expected: str) -> None:
    assert expected in line_of(changed(MOVING, change), film(MOVING))


@pytest.mark.parametrize("name", [name for name in IN_SPACE | IN_TIME if name != "ghosting"])
def test_faults_from_bug_reports_fail(name: str) -> None:
    """Ghosting is a known miss where little moves (reports/pairs)."""
    fault = (IN_SPACE | IN_TIME)[name]
    assert line_of(changed(MOVING, lambda x: fault(x, np.random.default_rng(0))), film(MOVING)).startswith("damaged")


@pytest.mark.parametrize("grain", [4, 8, 16])
def test_noise_of_any_grain_is_named_even_at_the_end_of_a_clip(grain: int) -> None:
    assert line_of(blobs(SIZE, grain), film(0)[0]) == "damaged: nothing but noise"
    ends_in_noise = changed(MOVING, setting(np.s_[12:], blobs(SIZE, grain)))
    assert line_of(ends_in_noise, film(MOVING)).startswith("damaged: nothing but noise in frame 16")


def test_a_colour_is_not_excused_channel_by_channel() -> None:
    """Black has about the luma of blue and the chroma of grey, so a blue square on grey could turn black."""
    reference = np.full((240, 240, 3), 128, np.uint8)
    for top in range(8, 240, 48):
        for left in range(8, 240, 48):
            reference[top : top + 32, left : left + 32] = 0, 0, 255
    new = reference.copy()
    new[8:40, 8:40] = 20
    assert line_of(new, reference) == "damaged: a region differs at the top left"
    assert line_of(np.roll(reference, 8, axis=1), reference, allow="geometry") == ""


def test_a_seam_of_colour_alone_fails() -> None:
    reference = cv2.resize(film(0)[0], (896, 512))
    new = reference.astype(np.float32)
    new[:, 300:304] += 14, 4, -40
    assert line_of(levels(new), reference) == "damaged: a seam or straight lines"


def redraw(frame: np.ndarray) -> np.ndarray:
    """The same scene, in which each thing has a slightly different place and shape."""
    moves = cv2.resize(np.random.default_rng(0).normal(0, 4, (8, 14, 2)), SIZE)
    places = (np.dstack(np.meshgrid(*map(np.arange, SIZE))) + moves).astype(np.float32)
    return cv2.remap(frame, places, None, cv2.INTER_LANCZOS4, borderMode=cv2.BORDER_REFLECT)


def test_a_clean_redraw_fails_as_redrawn_and_keeps_its_causes() -> None:
    write_png(Path("reference.png"), film(0)[0])
    write_png(Path("new.png"), redraw(film(0)[0]))
    comparison = pdmd.compare("reference.png", "new.png")
    assert "FAILED: redrawn" in comparison.headline
    assert "update the reference" in comparison.next_step
    (record,) = SameSeedReporter(comparison).record()["pairs"]
    assert record["redrawn"]
    assert [damage["cause"] for damage in record["damage"]] == ["warp"]
    assert line_of("new.png", "reference.png", allow="warp") == ""


@pytest.mark.parametrize("change", [blurred, swapped, setting(np.s_[:, :30, :30], 0), lambda x: x // 2])
def test_a_redraw_hides_no_damage(change) -> None:
    assert line_of(change(redraw(film(0)[0])[None]), film(0)[0]).startswith("damaged")


def test_the_tolerance_works_both_ways_and_an_allowed_cause_hides_no_other() -> None:
    reference, soft = film(0)[0], changed(0, blurred)[0]
    assert line_of(soft, reference, tolerance=10) == line_of(soft, reference, allow="blur") == ""
    assert line_of(drifted(0)[0], reference, tolerance=0.02)
    assert "wrong colours" in line_of(swapped(soft), reference, allow=["blur"])
    with pytest.raises(UserError, match="blur"):
        line_of(soft, reference, allow="blurr")


@pytest.mark.parametrize("shape", [(8, 8), (9, 71), (64, 8), (33, 47), (61, 61)])
def test_tiny_and_odd_sizes_get_a_verdict(shape: tuple[int, int]) -> None:
    first, second = np.random.default_rng(0).integers(0, 255, (2, 2, *shape, 3), np.uint8)
    assert line_of(first, first) == line_of(0 * first, 0 * first) == ""
    assert line_of(second // 2, first)


def test_seeds_that_share_much_structure_are_other_scenes() -> None:
    """Tiny pipelines with random weights draw one pattern under every seed's noise, and two seeds passed at 13 dB."""
    rng = np.random.default_rng(0)
    shared = rng.normal(0, 55, (16, 16, 1))
    seeds = [levels(128 + shared + rng.normal(0, 45, (16, 16, 3))).repeat(2, 0).repeat(2, 1) for _ in range(4)]
    for first, second in combinations(seeds, 2):
        assert line_of(first, second).startswith("another scene")
    assert line_of(levels(seeds[0] + rng.normal(0, 1, seeds[0].shape)), seeds[0]) == ""


def test_an_assertion_takes_pixels_in_any_form_and_leaves_a_picture() -> None:
    assert line_of(map(Image.fromarray, drifted(0)), np.moveaxis(film(0), -1, 1) / 255) == ""
    with pytest.raises(AssertionError) as raised:
        pdmd.assert_same_sample(iter(swapped(film(0))), film(0))
    picture = Path(str(raised.value).rpartition("picture: ")[2])
    assert read_video(picture).frames.shape[2] > 3 * 224
    shutil.rmtree(picture.parent)


def test_the_picture_keeps_a_user_s_file() -> None:
    Path("picture.png").write_text("mine")
    for number in 0, 1:
        assert line_of(swapped(film(number)[0]), film(number)[0])
    assert [file.read_text() for file in Path().glob("picture.png.earlier*")] == ["mine"]


@pytest.mark.integration
def test_memory_hardly_grows_with_the_length() -> None:
    peaks = []
    for repeats in 1, 1, 10:  # the first call imports
        write_video(Path("clip.mp4"), np.tile(film(0), (repeats, 1, 1, 1)), 8)
        tracemalloc.start()
        assert pdmd.compare("clip.mp4", "clip.mp4").passed
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[2] < 2 * peaks[1]


def test_two_files_get_one_line_and_a_page_only_while_they_fail(cli, capsys) -> None:
    write_video(Path("reference.mp4"), film(0), 8)
    write_video(Path("new.mp4"), film(0), 16)
    assert cli("compare", "reference.mp4", "new.mp4") == 1
    assert "another frame rate, 16 instead of 8" in capsys.readouterr().out.splitlines()[0]
    (page,) = Path("bench").rglob("*.html")
    assert page.read_text().count("<img") == 3
    assert "difference over time" in page.read_text()

    write_video(Path("new.mp4"), drifted(0), 8)
    assert cli("compare", "reference.mp4", "new.mp4") == 0
    assert capsys.readouterr().out == "new.mp4 against reference.mp4: passed: the same sample\n"
    assert not page.exists()


def test_one_failed_pair_fails_the_folder_in_every_format(cli) -> None:
    sides = folder("base", images=True), folder("new", unchanged, images=True)
    options = "--same-seed", "--json", "out.json", "--junit", "out.xml", "--markdown", "out.md", "--html", "out.html"
    assert cli("compare", *sides, *options) == 0
    name = "<b>last & worst.png"
    write_png(Path("base", name), film(5)[0])
    write_png(Path("new", name), changed(5, swapped)[0])
    assert cli("compare", *sides, *options) == 1

    written = json.loads(Path("out.json").read_text())
    assert (written["verdict"], written["pairs"][0]["name"]) == ("failed", name)
    mean = written["means"]["ssim"]
    assert mean["value"] == pytest.approx(np.mean([pair["ssim"] for pair in written["pairs"]]))
    assert mean["interval"]["low"] < mean["value"] < mean["interval"]["high"]
    root = ET.parse("out.xml").getroot()
    assert root.attrib == {
        "name": "pdmd compare same-seed",
        "tests": "5",
        "failures": "1",
        "errors": "0",
    }  # junit-10.xsd
    assert name not in Path("out.html").read_text() + Path("out.md").read_text()
    assert not list(Path().glob("*.earlier"))


@pytest.mark.integration
def test_no_sample_is_dropped_in_silence() -> None:
    folder("base", count=2), folder("new", unchanged, count=3)
    Path("new", FILMS[0].name).write_bytes(b"cut short")
    for side, name in ("base", "cat"), ("new", "cat"), ("base", "dog"):
        write_png(Path(side, f"{name}.png"), film(len(name) + (name == "dog"))[0])
    comparison = pdmd.compare("base", "new", same_seed=True, quiet=True)
    assert (len(comparison.pairs), set(comparison.failed)) == (4, {FILMS[0].name, "dog.png"})
    assert f"no reference for {FILMS[2].name}" in comparison.summary[0]
    assert not comparison
    Path("new/cat.png").unlink()
    assert "cat.png" in pdmd.compare("base", "new", same_seed=True, quiet=True).failed
    assert pdmd.compare("base", "new", same_seed=True, allow="missing", quiet=True).failed == [FILMS[0].name]


def test_a_sample_without_a_reference_is_named(cli, capsys) -> None:
    sides = folder("base", count=2, images=True), folder("new", unchanged, count=3, images=True)
    assert cli("compare", *sides, "--same-seed") == 0
    assert FILMS[2].stem in capsys.readouterr().out


@pytest.mark.parametrize(("allow", "code", "tag"), [([], 1, "failure"), (["--allow=missing"], 0, "skipped")])
def test_junit_never_passes_a_missing_sample(cli, allow: list[str], code: int, tag: str) -> None:
    """A sample that was never made was never checked, even if it may be missing."""
    sides = folder("base", count=3, images=True), folder("new", unchanged, count=2, images=True)
    assert cli("compare", *sides, "--same-seed", "--junit=out.xml", *allow) == code
    tags = {Path(case.get("name")).stem: case[0].tag for case in ET.parse("out.xml").iter("testcase")}
    assert [tags[film_file.stem] for film_file in FILMS[:3]] == ["system-out", "system-out", tag]


def test_a_baseline_needs_its_samples(cli, refused) -> None:
    pdmd.compare(folder("base", images=True), folder("new", unchanged, images=True), out="results", quiet=True)
    assert cli("compare", "results/base", "results/new", "--same-seed") == 0
    shutil.rmtree("base")
    assert "keep them in a folder" in refused("compare", "results/base", "new", "--same-seed")


@pytest.mark.parametrize("option", ["--other-noise", "--downscale", "--tolerance=0", "--blind=vote.html", "--clips"])
def test_options_that_do_not_apply_are_refused(option: str, refused) -> None:
    assert option[2:].partition("=")[0] in refused("compare", FILMS[0], FILMS[0], option)


def test_the_metrics_can_be_gated(cli, refused) -> None:
    sides = folder("base", images=True), folder("new", unchanged, images=True)
    for text, code in ("min_psnr = 20\nmin_ssim = 0.8", 0), ("min_psnr = 60", 1), ("min_ssim = 0.999", 1):
        Path("gates.toml").write_text(text)
        assert cli("compare", *sides, "--same-seed", "--gates", "gates.toml") == code
    assert "add --same-seed" in refused("compare", *sides, "--gates", "gates.toml")
    Path("gates.toml").write_text("")
    assert "min_psnr = 25" in refused("compare", *sides, "--same-seed", "--gates", "gates.toml")


def test_psnr_and_ssim_equal_scikit_image_s() -> None:
    metrics = pytest.importorskip("skimage.metrics")
    white, noise = np.full((39, 9, 3), 255, np.uint8), np.random.default_rng(0).integers(0, 256, (39, 9, 3), np.uint8)
    for x, y in (film(0)[0], drifted(0)[0]), (white, white - noise % 2), (noise, ~noise), (white, ~white):
        assert ssim(x, y) == pytest.approx(metrics.structural_similarity(x, y, channel_axis=2), abs=1e-6)
        assert psnr(x, y) == pytest.approx(metrics.peak_signal_noise_ratio(x, y))


@pytest.mark.integration
def test_lpips_equals_the_package_s_and_has_its_own_column(cli, random_weights) -> None:
    import torch

    sides, weights = (folder("base", images=True), folder("new", swapped, images=True)), random_weights("alexnet")
    comparison = pdmd.compare(*sides, same_seed=True, weights={"lpips_trunk": weights}, quiet=True)
    checked = comparison.pairs[0]
    pixels = [torch.from_numpy(read_video(file).frames) for file in (checked.pair.reference, checked.pair.new)]
    expected = comparison.rule.lpips.net(*(x.permute(0, 3, 1, 2) / 255 for x in pixels), normalize=True)
    assert checked.metrics["lpips_to_base"] == pytest.approx(expected.item(), rel=1e-4)

    options = "--suite=diversity", "--media=base", "--media=new", f"--weights=lpips_trunk={weights}", "--out=table"
    assert cli("bench", *options, "--same-seed", "--report-only") == 0
    report = Path("table/report.md").read_text()
    assert re.search(r"PSNR.*SSIM.*LPIPS to base.*same sample", report, re.DOTALL)
    assert all(f"{value} ({ends})" in report.replace("\\", "") for value, ends in comparison.mean_cells().values())


@pytest.mark.integration
def test_the_manual_s_example_runs_without_torch() -> None:
    (example,) = re.findall(r"```python\n(.*?)```", (ROOT / "docs" / "same-seed.md").read_text("utf-8"), re.DOTALL)
    Path("test_example.py").write_text(example)
    Path("my_engine.py").write_text("import numpy\ndef generate(prompt, seed):\n    return numpy.load('frames.npy')\n")
    write_sample(Path("references/rabbit.mp4"), film(0), Fraction(8))
    run = "import sys, pytest; sys.modules['torch'] = None; sys.exit(pytest.main(['--disable-plugin-autoload']))"
    for change, expected in (unchanged, "1 passed"), (swapped, "AssertionError: damaged: wrong colours"):
        np.save("frames.npy", changed(0, change))
        assert expected in subprocess.run([sys.executable, "-c", run], capture_output=True, text=True).stdout


def test_a_page_shows_fewer_pairs_if_their_pictures_would_make_it_too_large(cli, monkeypatch) -> None:
    """Twelve pairs of noisy frames at 720p would take over 20 MB."""
    monkeypatch.setattr("pdmd.benchmark.same_seed.report.MEDIA_BYTES", 1)
    for number in range(3):
        write_video(Path("reference", f"{number}.mp4"), film(number), 8)
        write_video(Path("new", f"{number}.mp4"), film(number) // 2, 8)
    assert cli("compare", "reference", "new", "--same-seed") == 1
    assert {page.read_text().count("<img") for page in Path("bench").rglob("*.html")} == {3}
