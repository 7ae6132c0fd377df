"""The paper's four metrics with trained weights. Random weights show that the arithmetic is the reference's; only
trained ones show that the numbers mean motion and similarity. support/trained_weights.py says where the files are."""

import itertools
import json
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.features.raft import Raft
from pdmd.benchmark.features.vbench import VBench
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.scoring.single_metric import dynamic_verdict
from pdmd.io.libraries.requirements import INSTALL_VBENCH
from pdmd.media import read_video, write_png, write_video
from tests.support.blank_clips import BLANK_CLIPS
from tests.support.trained_weights import NETWORKS, PICTURES, file_or_skip

pytestmark = [pytest.mark.trained_weights, pytest.mark.filterwarnings("ignore")]  # VBench calls PyTorch in old ways

FILM = Path(__file__).parents[3] / "examples" / "base"
SIDE = 128  # pixels; smaller frames are upscaled for RAFT


def film(name: str) -> np.ndarray:
    return read_video(FILM / f"{name}.mp4").frames


def window(picture: np.ndarray, x: int, y: int) -> np.ndarray:
    return np.ascontiguousarray(picture[y : y + SIDE, x : x + SIDE])


@pytest.fixture(scope="module")
def meadow() -> np.ndarray:
    return film("a_brook_runs_through_a_meadow")[0]


@pytest.fixture(scope="module")
def raft_file() -> Path:
    return file_or_skip(NETWORKS["raft"])


@pytest.fixture(scope="module")
def raft(raft_file) -> Raft:
    return Raft(raft_file)


@pytest.mark.parametrize("shift", [(0, 0), (3, 0), (-5, 4), (12, -9)])
def test_raft_finds_a_known_shift(raft, meadow, shift) -> None:
    (pair,) = raft.pairs([window(meadow, 100, 60), window(meadow, 100 - shift[0], 60 - shift[1])])
    assert np.median(pair.flow, axis=(0, 1)) == pytest.approx(shift, abs=0.1)
    assert np.linalg.norm(pair.flow - shift, axis=-1).mean() < 0.25


@pytest.mark.parametrize("zoom", [1.06, 0.95])
def test_raft_finds_a_known_zoom(raft, meadow, zoom) -> None:
    centre = (SIDE - 1) / 2
    matrix = cv2.getRotationMatrix2D((100 + centre, 60 + centre), 0, zoom)
    zoomed = cv2.warpAffine(meadow, matrix, meadow.shape[1::-1], flags=cv2.INTER_CUBIC)
    (pair,) = raft.pairs([window(meadow, 100, 60), window(zoomed, 100, 60)])
    true_flow = (zoom - 1) * (np.stack(np.meshgrid(range(SIDE), range(SIDE)), axis=-1) - centre)
    assert np.linalg.norm(pair.flow - true_flow, axis=-1).mean() < 0.25


def test_small_frames_have_their_flow_in_their_own_pixels(raft_file, meadow) -> None:
    """RAFT sees them enlarged, as those of the built-in world."""
    clip = np.stack([meadow[100:164, x : x + 64] for x in (100, 102)])
    assert pdmd.optical_flow(clip, weights=raft_file) == pytest.approx(2, abs=0.1)


@pytest.mark.parametrize(
    ("name", "dynamic"), [("a_rabbit_runs_across_a_field", True), ("a_brook_runs_through_a_meadow", False)]
)
def test_the_dynamic_degree_of_a_real_clip_is_vbenchs(raft, raft_file, tmp_path, name, dynamic) -> None:
    pytest.importorskip("vbench", reason=f"VBench is not installed: {INSTALL_VBENCH}")
    frames = [cv2.resize(frame, (228, SIDE), interpolation=cv2.INTER_AREA) for frame in film(name)[:6:2]]
    write_video(tmp_path / "clip.mp4", np.stack(frames), 8)
    video = read_video(tmp_path / "clip.mp4")
    ours = dynamic_verdict(video.frames, video.fps, raft)
    theirs = VBench(raft_file).dynamic(tmp_path / "clip.mp4")
    assert ours.scores == pytest.approx(theirs.scores, abs=1e-3)
    assert ours.dynamic == theirs.dynamic == dynamic
    assert pdmd.dynamic_degree(tmp_path / "clip.mp4", weights=raft_file) is dynamic


def test_lpips_has_the_published_values() -> None:
    """Zhang et al. give 0.722 and 0.138 for their example pictures."""
    trunk = file_or_skip(NETWORKS["lpips_trunk"])
    reference, *distorted = map(file_or_skip, PICTURES)
    distances = [pdmd.lpips([reference, picture], weights=trunk) for picture in distorted]
    assert distances == pytest.approx([0.722, 0.138], abs=1e-3)


def test_dinov3_tells_a_scene_from_another() -> None:
    weights = file_or_skip(NETWORKS["dinov3"])
    rabbit, bird = film("a_rabbit_holds_a_squirrel"), film("a_purple_bird_sings_on_a_branch")
    same, later, other = (
        pdmd.dinov3_similarity([rabbit[0], x], weights=weights) for x in (rabbit[0], rabbit[3], bird[0])
    )
    assert same == pytest.approx(1, abs=1e-4)
    assert same > later > other + 0.1


def test_the_motion_suite_from_the_command_to_the_report(cli, tmp_path, raft_file, meadow, capsys) -> None:
    """The student has collapsed to grey, in which RAFT sees more motion than in the base. No gate may believe that."""
    for number in range(6):
        pan = [window(meadow, 20 * number + 4 * frame, 60) for frame in range(3)]
        write_video(tmp_path / "base" / f"m{number:03}.mp4", np.stack(pan), 8)
        write_video(tmp_path / "grey" / f"m{number:03}.mp4", BLANK_CLIPS["grey"](3, SIDE, SIDE, number), 8)
    assert cli("bench", "--report-only", "--media", "base", "--media", "grey", "--weights", f"raft={raft_file}") == 0
    printed = capsys.readouterr().out
    base, grey = (load(tmp_path / "bench/motion" / name / "result.json") for name in ("base", "grey"))
    assert base.metric("optical_flow").value == pytest.approx(4, abs=0.1)
    assert base.metric("dynamic_degree").value == 1
    assert base.metric("dynamic_degree").details.get("blank_dynamic_clips") is None
    dynamic = round(6 * grey.metric("dynamic_degree").value)
    assert dynamic > 0  # the metric stays VBench's
    reports = [
        (tmp_path / "bench/motion" / name).read_text() for name in ("report.md", "report.html", "grey/report.html")
    ]
    for text in printed, *reports:
        assert f"{dynamic} of {dynamic} dynamic clips are blank" in text
        assert "did not run" not in text

    (tmp_path / "gates.toml").write_text(
        "[gate.fidelity]\nmargin = 0.1\noptional = true\n[gate.optical_flow]\nmargin = 0.2\n"
        "[gate.dynamic_degree]\nmargin = 0.12\n"
    )
    assert cli("compare", "bench/motion/base", "bench/motion/grey", "--gates", "gates.toml", "--json", "c.json") == 1
    outcomes = {
        outcome["metric"]: outcome["status"] for outcome in json.loads((tmp_path / "c.json").read_text())["outcomes"]
    }
    assert outcomes["optical_flow"] == outcomes["dynamic_degree"] == "failed"


@pytest.mark.parametrize("network", ["lpips_trunk", "dinov3"])
def test_the_diversity_suite_from_the_command_to_the_report(cli, tmp_path, network, capsys) -> None:
    """The base shows another scene for each seed, and the student nearly the same picture for all."""
    weights, metric = file_or_skip(NETWORKS[network]), {"lpips_trunk": "lpips", "dinov3": "dinov3_similarity"}[network]
    clips = [read_video(file).frames for file in sorted(FILM.iterdir())[:7]]
    for prompt, seed in itertools.product(range(5), range(3)):
        write_png(tmp_path / "base" / f"d{prompt:02}_{seed}.png", window(clips[prompt + seed][0], 140, 50))
        write_png(tmp_path / "alike" / f"d{prompt:02}_{seed}.png", window(clips[prompt][0], 140 + seed, 50))
    folders = "--media", "base", "--media", "alike"
    assert cli("bench", "--suite", "diversity", *folders, "--report-only", "--weights", f"{network}={weights}") == 0
    base, alike = (
        load(tmp_path / "bench/diversity" / name / "result.json").metric(metric) for name in ("base", "alike")
    )
    assert base.n == alike.n == 5
    if metric == "lpips":
        assert alike.value < 0.2 < 0.5 < base.value
        answer = f"keeps only {100 * alike.value / base.value:.0f} % of the diversity"
        assert answer in capsys.readouterr().out
        assert answer in (tmp_path / "bench/diversity/report.html").read_text()
    assert cli("compare", "bench/diversity/base", "bench/diversity/alike", "--json", "c.json") == 1
    assert any(
        failure.startswith(f"{metric}:") for failure in json.loads((tmp_path / "c.json").read_text())["failures"]
    )
