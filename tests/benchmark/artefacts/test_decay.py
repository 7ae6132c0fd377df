"""A clip may take its partner's change further, as in a sunrise, but that excuses no decay."""

from __future__ import annotations

import cv2
import numpy as np
import pytest

from pdmd.benchmark.artefacts.clip_statistics import ClipStatistics
from pdmd.benchmark.artefacts.decay import END_TONES
from pdmd.benchmark.artefacts.detectors import Samples
from pdmd.benchmark.compare.judge.decaying_clips import decaying
from tests.support.film_clips import LENGTH, Change, film, unchanged
from tests.support.viewer_students import levels

TIME = np.linspace(0, 1, LENGTH, dtype=np.float32).reshape(-1, 1, 1, 1)
CLIPS = 4


def light(start: float, end: float | tuple[float, float, float]) -> Change:
    return lambda frames: frames * (start + TIME * (np.float32(end) - start))


def haze(share: float) -> Change:
    return lambda frames: frames + share * TIME * (200 - frames)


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
        (light(0.5, 0.72), light(0.5, 1)),
        (light(1, 0.78), light(1, 0.5)),
        (light(1, (1, 0.88, 0.76)), light(1, (1, 0.72, 0.44))),
    ],
    ids=["sunrise", "nightfall", "evening glow"],
)
def test_a_change_that_the_partner_shows_too_may_go_further(in_base: Change, in_student: Change) -> None:
    base, student = rows(in_base, np.s_[:160]), rows(in_student, np.s_[64:])
    assert decaying_clips(student, base) == 0
    older_base = [row | {END_TONES: ""} for row in base]
    assert decaying_clips(student, older_base) > CLIPS / 2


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
def test_that_excuses_no_decay(in_base: Change, in_student: Change) -> None:
    assert decaying_clips(rows(in_student, np.s_[64:]), rows(in_base, np.s_[:160])) > CLIPS / 2
