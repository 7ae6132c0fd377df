"""A base that decays a little does not excuse a student that decays much more."""

import cv2
import numpy as np
import pytest

from pdmd.benchmark.artefacts.clip_statistics import ClipStatistics
from pdmd.benchmark.artefacts.detectors import Samples
from pdmd.benchmark.judging.counts.decaying_clips import decaying
from tests.support.film_clips import LENGTH, Change, film, unchanged
from tests.support.viewer_students import levels

TIME = np.linspace(0, 1, LENGTH, dtype=np.float32).reshape(-1, 1, 1, 1)
CLIPS = 4


def light(start: float, end: float | tuple[float, float, float]) -> Change:
    return lambda frames: frames * (start + TIME * (np.float32(end) - start))


def haze(share: float) -> Change:
    return lambda frames: frames + share * TIME * (200 - frames)


def purple(levels: float) -> Change:
    return lambda frames: frames + levels * TIME * np.float32([1, -0.7, 1])


def saturation(gain: float) -> Change:
    return lambda frames: frames + gain * TIME * (frames - frames.mean(axis=-1, keepdims=True))


def melting_sunrise(frames: np.ndarray) -> np.ndarray:
    return light(0.7, 1)(np.stack([cv2.GaussianBlur(frame, (0, 0), 0.1 + i / 3) for i, frame in enumerate(frames)]))


def rows(change: Change, view: slice) -> list[dict[str, str]]:
    """The statistics of still shots whose light changes. Each `view` of the film is another scene."""
    measured = []
    for number in range(CLIPS):
        shot = np.repeat(film(number)[:1, :, view], LENGTH, axis=0).astype(np.float32)
        clip = ClipStatistics(levels(change(shot)))
        list(clip)
        measured.append({name: str(value) for name, value in clip.values().items()})
    return measured


def decaying_clips(student: list[dict[str, str]], base: list[dict[str, str]]) -> int:
    decay = decaying(Samples(student, base))
    return np.count_nonzero(decay.excess) if decay else 0


@pytest.mark.parametrize(
    ("in_base", "in_student"),
    [
        (purple(8), purple(24)),
        (saturation(0.5), saturation(1.5)),
        (light(1, 0.83), light(1, 0.5)),
        (light(0.5, 0.67), light(0.5, 1)),
    ],
    ids=["turns purple", "saturates", "darkens", "brightens"],
)
def test_three_times_the_partner_s_change_is_decay(in_base: Change, in_student: Change) -> None:
    assert decaying_clips(rows(in_student, np.s_[64:]), rows(in_base, np.s_[:160])) > CLIPS / 2


def test_a_sunrise_that_the_partner_shows_too_is_no_decay() -> None:
    assert decaying_clips(rows(light(0.5, 1), np.s_[64:]), rows(light(0.5, 0.95), np.s_[:160])) == 0


@pytest.mark.parametrize(
    ("in_base", "in_student"),
    [
        (unchanged, light(0.5, 1)),
        (light(0.5, 0.72), light(1, 0.3)),
        (light(1, 1.4), light(1, 3)),
        (light(1, 0.7), light(1, 0.1)),
        (haze(0.3), haze(0.85)),
        (light(0.7, 0.85), melting_sunrise),
    ],
    ids=["not asked for", "the other way", "burns", "turns black", "fades into haze", "melts"],
)
def test_a_partner_s_change_excuses_no_other_decay(in_base: Change, in_student: Change) -> None:
    assert decaying_clips(rows(in_student, np.s_[64:]), rows(in_base, np.s_[:160])) > CLIPS / 2
