"""RAFT reports motion in blank frames. They have to be found, and frames with real motion must not be."""

from itertools import pairwise
from pathlib import Path

import cv2
import numpy as np
import pytest

from pdmd.benchmark.features.estimators import Estimator
from pdmd.benchmark.metrics.common.inputs import ClipView, PairFlow
from pdmd.benchmark.metrics.dynamic_degree import DynamicDegree
from pdmd.benchmark.metrics.optical_flow import OpticalFlow
from pdmd.benchmark.results.values import without_blank_frames
from pdmd.benchmark.scoring.blank_frames import _smoothing, flow_pairs, is_guess, nothing_to_follow, structure
from pdmd.media import read_video, write_video
from tests.support.blank_clips import BLANK_CLIPS, NOISE_CLIPS
from tests.support.known_flow import TrackingShot, TrueFlow

FILM = Path(__file__).parents[3] / "examples" / "base"


def blank_pairs(frames: np.ndarray) -> list[bool]:
    return [nothing_to_follow(*pair) for pair in pairwise(map(structure, frames))]


@pytest.mark.parametrize("size", [(64, 64), (144, 256), (480, 832)])
@pytest.mark.parametrize("kind", BLANK_CLIPS)
def test_blank_clips_are_found_after_compression(kind, size, tmp_path) -> None:
    write_video(tmp_path / "clip.mp4", BLANK_CLIPS[kind](3, *size), 8)
    assert all(blank_pairs(read_video(tmp_path / "clip.mp4").frames))


@pytest.mark.parametrize("file", sorted(FILM.iterdir()), ids=lambda file: file.stem)
def test_a_film_is_not_blank_even_if_it_is_dim(file) -> None:
    frames = read_video(file).frames[:4]
    assert not any(blank_pairs(frames))
    assert not any(blank_pairs(frames // 4))


@pytest.mark.parametrize(("size", "width"), [((37, 64), 4), ((234, 416), 8)])
def test_the_quick_blur_is_a_gaussian_blur_of_the_whole_frame(size, width) -> None:
    """Only the rows that are kept are blurred across."""
    frame = np.random.default_rng(0).integers(0, 256, (*size, 3), np.uint8)
    blurred = cv2.GaussianBlur(frame.astype(np.float32), (0, 0), width / (2 * np.sqrt(np.pi)))
    points = blurred[width // 4 :: width // 2, width // 4 :: width // 2]
    rows, columns = points.shape[:2]
    background = np.einsum("ij,jkc,kl->ilc", _smoothing(rows), points, _smoothing(columns), optimize=True)
    assert np.abs(structure(frame).detail - (points - background)).max() < 1e-3


def test_a_small_bird_in_a_clear_sky_moves() -> None:
    frames = BLANK_CLIPS["a gradient"](4, 480, 832)
    for number, frame in enumerate(frames):
        frame[200:206, 300 + 2 * number : 306 + 2 * number] = 20
    assert not any(blank_pairs(frames))


def test_the_built_in_world_moves(renderer) -> None:
    clips = renderer.generate(["a small yellow circle moving left slowly on sand"] * 4, range(4), 5)
    assert not any(any(blank_pairs(clip)) for clip in clips)


#: Ordinary shots in which undoing the true flow leaves much of the difference between two frames.
REAL_MOTION = {
    "a dark subject on dull ground": TrackingShot(contrast=0.15),
    "a bright subject on dull ground": TrackingShot(contrast=0.1, shade=220, speed=14),
    "motion blur": TrackingShot(speed=16, shutter=1, contrast=0.4),
    "water": TrackingShot(speed=5, ripples=8, contrast=0.15),
    "a diagonal pan": TrackingShot(speed=12, heading=-2.4, shade=None),
    "a diagonal pan that follows a subject": TrackingShot(heading=0.8, contrast=0.15, grain=2),
}


def marks(frames: np.ndarray, estimator: TrueFlow) -> list[bool | None]:
    return [pair.blank for pair in flow_pairs(frames, estimator, interval=2)]


@pytest.mark.parametrize("kind", REAL_MOTION)
def test_the_true_flow_of_a_real_shot_is_no_guess(kind: str) -> None:
    estimator = TrueFlow()
    for scene in range(4):
        assert marks(estimator.film(REAL_MOTION[kind], scene), estimator) == [False] * 3, scene


@pytest.mark.parametrize("size", [(128, 192), (480, 832)])
@pytest.mark.parametrize("kind", NOISE_CLIPS)
def test_a_large_flow_in_noise_is_a_guess(kind: str, size: tuple[int, int]) -> None:
    """Latents that are still noise decode to new blobs in every frame, in which RAFT sees more than in a fast pan."""
    assert marks(NOISE_CLIPS[kind](3, *size), TrueFlow()) == [True] * 3


@pytest.mark.parametrize("scene", range(4))
def test_a_large_flow_across_a_cut_is_a_guess(scene: int) -> None:
    shot = TrackingShot(shade=None)
    assert marks(np.stack([shot.clip(scene)[0], shot.clip(scene + 1)[0]]), TrueFlow()) == [True]


def test_a_flow_that_leaves_the_frame_is_a_guess_and_a_small_flow_never_is() -> None:
    still = structure(TrackingShot().clip(0)[0])
    assert is_guess(np.full((128, 192, 2), (180, 0), np.float32), still, still)
    first, second = map(structure, NOISE_CLIPS["blobs of 8 pixels"](2, 128, 192))
    assert not is_guess(np.full((128, 192, 2), (1, 0), np.float32), first, second)


class SeesMotionEverywhere(Estimator):
    guesses_on_blank_frames = True

    def pairs(self, frames, interval=1):
        for number, frame in enumerate(frames):
            flow = np.full((*frame.shape[:2], 2), (10, 0), np.float32)
            if number:
                yield PairFlow(flow, flow)
            if number and number % interval == 0:
                yield PairFlow(flow, flow, interval)


def test_a_clip_that_turns_blank_keeps_the_motion_of_its_start() -> None:
    """A student of image to video often shows its first frame, and then nothing."""
    picture = read_video(FILM / "a_brook_runs_through_a_meadow.mp4").frames[0]
    start = np.stack([picture[:, 10:], picture[:, :-10]])
    frames = np.concatenate([start, BLANK_CLIPS["grey"](9, *start.shape[1:3])])
    clip = ClipView(*frames.shape[:3], fps=16, marks_blank_pairs=True)
    flow, dynamic = OpticalFlow(clip), DynamicDegree(clip)
    meters = [flow, dynamic]
    for pair in flow_pairs(frames, SeesMotionEverywhere(), interval=2):
        for meter in meters:
            meter.add(pair)
    assert (flow.value(), dynamic.value()) == (10, 1)
    assert (clip.facts["optical_flow_without_blank"], clip.facts["dynamic_degree_without_blank"]) == (1, 0)


def test_a_stored_result_without_the_columns_is_corrected_by_its_thumbnails() -> None:
    row = {"optical_flow": "10.5", "optical_flow_dis": "0.2", "look": "0" * 64}
    assert without_blank_frames(row, "optical_flow") == 0
    assert without_blank_frames(row, "optical_flow_dis") is None
    assert without_blank_frames(row | {"look": "0f" * 32}, "optical_flow") is None
    assert without_blank_frames(row | {"optical_flow_without_blank": "10.5"}, "optical_flow") is None
