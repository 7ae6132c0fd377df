"""Steadiness and the camera's move: exact values, and clips of photographs that move."""

import json

import cv2
import numpy as np
import pytest
from matplotlib import cbook
from PIL import Image

from pdmd import compare
from pdmd.benchmark.metrics.motion.camera_followed import MOVES, CameraPath, stated_move
from pdmd.benchmark.metrics.motion.steadiness import PointTracks
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.media import LOSSLESS, write_video
from tests.support.moving_photographs import write_clips
from tests.support.two_folders import measured


def steadiness(flows: list[np.ndarray], size: tuple[int, int] = (64, 96), fps: float = 16) -> float:
    tracks = PointTracks(*size, fps)
    for flow in flows:
        tracks.add(flow)
    return tracks.value


def constant(x: float, y: float = 0, size: tuple[int, int] = (64, 96)) -> np.ndarray:
    return np.broadcast_to(np.float32([x, y]), (*size, 2)).copy()


def test_motion_in_one_direction_is_steady_and_so_is_none() -> None:
    assert steadiness([constant(1.5, -0.5)] * 8) == pytest.approx(1)
    assert steadiness([constant(0)] * 8) == 1


def test_motion_back_and_forth_leads_nowhere() -> None:
    there_and_back = [constant(2), constant(-2)] * 4
    still = 64 / 1000
    assert steadiness(there_and_back) == pytest.approx(still / (2 + still), rel=1e-5)


def test_a_point_that_leaves_the_frame_does_not_count() -> None:
    assert steadiness([constant(10)] * 4) == pytest.approx(1)
    with pytest.raises(ValueError, match="no point stays in the frame"):
        steadiness([constant(50)] * 4)


def test_a_clip_shorter_than_a_window_is_followed_from_its_first_frame_to_its_last() -> None:
    shrinking = [constant(3), constant(2), constant(1)]
    assert steadiness(shrinking, fps=60) == pytest.approx(1)
    assert steadiness([constant(2), constant(-2)], fps=60) == pytest.approx(0.064 / 2.064, rel=1e-5)
    with pytest.raises(ValueError, match="two frames are too few"):
        steadiness([constant(1)])


def test_a_flow_field_of_more_values_gives_the_same() -> None:
    rng = np.random.default_rng(0)
    coarse = [rng.normal(0, 1, (4, 6, 2)).astype(np.float32) for _ in range(8)]
    fields = [np.kron(flow, np.ones((16, 16, 1), np.float32)) for flow in coarse]
    large = [np.kron(flow, np.ones((32, 32, 1), np.float32)) for flow in coarse]
    assert steadiness(large) == pytest.approx(steadiness(fields), abs=0.02)


def test_a_rotation_is_steady_and_noise_is_not() -> None:
    y, x = np.mgrid[:64, :96].astype(np.float32)
    turn = np.stack([-(y - 32), x - 48], axis=-1) * np.float32(np.radians(2))
    noise = np.random.default_rng(0).normal(0, 1, (8, 64, 96, 2)).astype(np.float32)
    assert steadiness([turn] * 8) > 0.99
    assert steadiness([turn + n for n in noise]) < 0.9


def test_a_single_jump_leads_nowhere_either() -> None:
    """Content that pops up has flow in one frame pair and none before and after."""
    still = 64 / 1000
    assert steadiness([constant(0), constant(2), constant(0), constant(0)]) == pytest.approx(still / (0.5 + still))


@pytest.mark.integration
def test_motion_made_of_artefacts_fails_the_gates_and_a_sound_student_does_not(tmp_path) -> None:
    """With twelve small clips a side."""
    photo = np.asarray(Image.open(cbook.get_sample_data("grace_hopper.jpg")))
    made = {"base": {}, "sound": {"draw": 1}, "damaged": {"boils": True}}
    folders = [write_clips([photo[:300], photo[300:]], tmp_path / name, **how) for name, how in made.items()]
    base, sound, damaged = measured(folders, out=tmp_path / "results", quiet=True)
    assert not compare(base, sound).failed
    assert "steadiness_dis" in compare(base, damaged).failed


HEIGHT, WIDTH = 96, 160


def flow(shift: tuple[float, float] = (0, 0), growth: float = 0, turn: float = 0, scale: int = 1) -> np.ndarray:
    """The flow of a picture that moves by `shift` short sides, grows and turns; `scale` values along each pixel."""
    y, x = ((np.arange(scale * n) + 0.5) / scale - n / 2 for n in (HEIGHT, WIDTH))
    x, y = np.meshgrid(x, y)
    u, v = (HEIGHT * s for s in shift)
    return np.stack([u + growth * x - turn * y, v + growth * y + turn * x], axis=-1).astype(np.float32)


@pytest.mark.parametrize("scale", [1, 2])
def test_shift_growth_and_turn_are_told_apart_and_summed(scale: int) -> None:
    path = CameraPath(HEIGHT, WIDTH)
    path.add(flow((0.05, -0.02), 0.04, 0.1, scale))
    path.add(flow((0.05, 0), scale=scale))
    assert path.moved == pytest.approx([-0.1, -0.02, 0.02], abs=1e-6)
    assert path.followed("left") == pytest.approx(0.1 / (0.14 + 0.02), abs=1e-5)
    assert path.followed("right") == -path.followed("left")
    assert path.followed("still") == pytest.approx(0.02 / (0.14 + 0.02), abs=1e-5)


def test_an_object_that_moves_and_a_letterbox_do_not_count() -> None:
    seen = flow((-0.1, 0))
    seen[20:60, 30:90] = 9
    seen[:10] = seen[-10:] = 0
    path = CameraPath(HEIGHT, WIDTH)
    path.add(seen)
    assert path.followed("right") == pytest.approx(0.1 / 0.12, abs=1e-5)


def test_no_motion_is_a_camera_that_stands_still() -> None:
    path = CameraPath(HEIGHT, WIDTH)
    path.add(flow())
    assert path.followed("still") == 1
    assert [path.followed(move) for move in MOVES] == [0] * len(MOVES)


def test_the_move_is_read_from_the_prompt() -> None:
    prompts = load_prompts(get_suite("camera"), "open").prompts
    assert [stated_move(p.text) for p in prompts] == [p.tags[0] for p in prompts]
    assert stated_move("The camera moves slowly to the left, past a barn") == "left"
    for text in ("A barn.", "The camera moves in a circle.", "The camera follows the left dancer."):
        with pytest.raises(ValueError, match="states no camera move"):
            stated_move(text)


def test_clips_and_those_without_a_value(tmp_path) -> None:
    right, still = "A wall. The camera pans right.", "A wall. The camera stands still."
    texts = {"a": right, "b": right, "c": "A wall.", "d": still}
    lines = [json.dumps({"id": key, "text": text}) for key, text in texts.items()]
    (tmp_path / "p.jsonl").write_text("\n".join(lines))
    wall = cv2.resize(np.random.default_rng(0).integers(0, 256, (24, 60, 3), np.uint8), (600, 240))[:144]
    frames = {"a": (0, 4), "b": (0,), "c": (0, 4), "d": (0, 0)}  # where each frame starts, in pixels
    (tmp_path / "made").mkdir()
    for key, starts in frames.items():
        clip = np.stack([wall[:, x : x + 256] for x in starts])
        write_video(tmp_path / "made" / f"{key}.mkv", clip, 8, LOSSLESS)
    request = {"media": [tmp_path / "made"], "prompts": tmp_path / "p.jsonl", "quiet": True}
    (path,) = run_suite(Request(get_suite("camera"), [], tmp_path / "out", **request))
    saved = read_saved(path)
    values = {row["id"]: row["camera_followed_dis"] for row in saved.items}
    shift = 4 / 144
    assert float(values["a"]) == pytest.approx(shift / (shift + 0.02), abs=0.01)
    assert (values["b"], values["c"], values["d"]) == ("", "", "1.0")
    problems = {key[0]: found["camera_followed_dis"] for key, found in saved.result.problems.items() if key[0] in "bc"}
    assert problems["b"] == "a clip of one frame has no flow"
    assert "states no camera move" in problems["c"]
    metric = saved.result.metric("camera_followed_dis")
    assert metric is not None
    assert set(metric.details["by_move"]) == {"right", "still"}
