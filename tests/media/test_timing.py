"""Frames that are shown for different times are resampled to a constant frame rate."""

from fractions import Fraction

import numpy as np
import pytest

from pdmd.media.timing import Times, resample_evenly

CS, MS = Fraction(1, 100), Fraction(1, 1000)


def shown(starts: list[int], end: int, unit: Fraction, fps: Fraction | None = None) -> tuple[list[int], float]:
    """How often each frame is seen, and the frame rate."""
    frames, rate = resample_evenly(Times(len(starts), starts, end, unit, fps), max_frames=1000)
    assert rate is not None
    return np.bincount(frames, minlength=len(starts)).tolist(), float(rate)


@pytest.mark.parametrize("fps", [Fraction(16), Fraction(24000, 1001), Fraction(25, 3), Fraction(1000)])
@pytest.mark.parametrize("unit", [MS, Fraction(1, 90000)])
def test_even_frames_stay_as_they_are_at_the_stated_rate(fps: Fraction, unit: Fraction) -> None:
    starts = [round(i / fps / unit) for i in range(101)]
    assert shown(starts[:-1], starts[-1], unit, fps) == ([1] * 100, float(fps))


@pytest.mark.parametrize("fps", [8, 10, 12, 15, 16, 24, 25, 30, 50])
def test_a_frame_that_stays_longer_is_seen_again(fps: int) -> None:
    """GIFs round times to hundredths of a second."""
    times = [round(i * 100 / fps) for i in range(24)]
    stay = [1, 1, 1, 1, 1, 5, 1, 1, 2, 1, 1, 1, 1, 1, 3]
    starts = [times[n] for n in np.cumsum([0, *stay[:-1]])]
    seen, rate = shown(starts, times[sum(stay)], CS)
    assert seen == stay
    assert rate == pytest.approx(fps, rel=0.01)


@pytest.mark.parametrize("speed", [0.5, 0.4, 0.3, 0.25])
def test_slow_motion_keeps_its_frame_rate_where_equal_frames_are_joined(speed: float) -> None:
    places = [round(speed * i) for i in range(16)]
    starts = [10 * i for i in range(16) if i == 0 or places[i] != places[i - 1]]
    assert shown(starts, 160, CS) == (np.bincount(places).tolist(), 10)


def test_a_phone_is_late_at_times_and_drops_frames() -> None:
    late = np.random.default_rng(0).normal(0, 2, 60)
    starts = [round(i * 33.37 + late[i]) + 10 for i in range(60) if i not in (7, 30, 31)]
    seen, rate = shown(starts, starts[-1] + 33, MS, Fraction(28))
    assert (sum(seen), seen[6], seen[28], rate) == (60, 2, 3, 30)


def test_a_single_frame_that_stays_is_a_clip_that_stands_still() -> None:
    assert shown([0], 160, CS) == ([16], 10)
    assert resample_evenly(Times(1, [0], 10, CS), max_frames=1000)[0].tolist() == [0]


def test_times_that_make_no_sense_change_nothing() -> None:
    assert shown([0, 40, 20, 60], 80, MS, Fraction(50)) == ([1] * 4, 50)  # AVI states the order of decoding
    assert shown([0, 40, 80, 10**7], 10**7 + 40, MS, Fraction(25)) == ([1] * 4, 25)  # a stream was interrupted
    assert shown([0, 2, 3, 4, 5], 6, Fraction(1, 16), Fraction(16)) == ([1] * 5, 16)  # so do AVIs begin
    assert shown([0, 62, 63, 188, 250, 312], 375, MS, Fraction(20))[1] == pytest.approx(16, 0.01)  # a slip


def test_a_damaged_file_that_states_years_takes_no_memory() -> None:
    year = 10**9 * CS.denominator
    for starts in ([0], [0, year], [0, 10, year], [0, 10, 20, year, 2**60]):
        frames, fps = resample_evenly(Times(len(starts), starts, 2**61, CS), max_frames=1000)
        assert len(frames) <= 1000
        assert fps
