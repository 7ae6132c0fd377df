"""What a comparison says in words agrees with its numbers."""

from __future__ import annotations

import numpy as np
import pytest

from pdmd.benchmark.judge import decide
from pdmd.benchmark.judging.changes import change_of
from pdmd.benchmark.judging.gate_files import NON_INFERIOR, NOT_WORSE, Gate, Gates
from pdmd.benchmark.judging.paired_tests import PairedValues
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.render import words

N = 60
SPREAD = np.tile([-1.0, 1.0], N // 2)


def said(metric: str, old: np.ndarray, new: np.ndarray, margin: float, require: str = NOT_WORSE) -> str:
    """The answer on one gated metric."""
    pair = PairedValues(metric, spec(metric).direction, old, new)
    (outcome,) = decide(Gates("here", (Gate(metric, margin, require),)), {metric: pair}, {})
    return str(words.answer(change_of(pair, 0.95, outcome), outcome))


@pytest.mark.parametrize(
    ("factor", "spread", "margin", "expected"),
    [
        (0.64, 0.2, 0.2, "35 % less motion (31 to 37), more than the 20 % allowed: FAILED"),
        (0.9, 0.2, 0.2, "8.2 % less motion (3.5 to 12), within the 20 % allowed: passed"),
        (
            0.85,
            0.5,
            0.2,
            "in the typical prompt 15 % less motion (3.2 to 24), perhaps more than the 20 % allowed: undecided",
        ),
        (
            0.77,
            0.2,
            0.2,
            "in the typical prompt 23 % less motion (19 to 26), probably more than the 20 % allowed: undecided",
        ),
        (1.0, 0.2, 0.2, "no clear change (2.3 % less to 7.2 % more motion), within the 20 % allowed: passed"),
        (1.5, 0.2, 0.2, "53 % more motion (47 to 61): passed"),
        (1.0, 0.0, 0.2, "no change: passed"),
    ],
)
def test_motion_in_words(factor: float, spread: float, margin: float, expected: str) -> None:
    old = np.full(N, 0.5)
    new = factor * old * np.exp(spread * SPREAD)
    assert said("optical_flow_dis", old, new, margin) == f"optical flow (DIS): {expected}"


def test_lower_is_better_is_turned_into_diversity() -> None:
    old = np.full(N, 0.5)
    less = said("dinov3_similarity", old, old + 0.1 + 0.1 * SPREAD, 0.03)
    assert less == "DINOv3 similarity: 0.1 less diverse (0.079 to 0.12), more than the 0.03 allowed: FAILED"
    unclear = said("dinov3_similarity", old, old + 0.005 + 0.05 * SPREAD, 0.03)
    assert "no clear change (0.016 less to 0.0057 more diverse)" in unclear


def test_losses_without_spread() -> None:
    exact = said("steadiness_dis", np.ones(10), np.full(10, 0.95), 0.05)
    assert exact == "steadiness (DIS): 0.05 less steady (all prompts alike), within the 0.05 allowed: passed"
    few = said("words_right", np.ones(4), np.full(4, 0.9), 0.09)
    assert few == "readable words: 0.1 worse (0.089 to 0.11), probably more than the 0.09 allowed: undecided"


def test_a_non_inferior_gate_says_what_was_shown() -> None:
    old = np.full(N, 0.5)
    new = old - 0.05 + 0.05 * SPREAD
    assert said("fidelity", old, new, 0.07, NON_INFERIOR).endswith("within the 0.07 allowed: passed")
    assert said("fidelity", old, new, 0.055, NON_INFERIOR).endswith("perhaps more than the 0.055 allowed: FAILED")


def test_a_gate_without_numbers_says_why() -> None:
    (outcome,) = decide(Gates("here", (Gate("lpips", 0.1),)), {}, {"lpips": "m003-3 is missing"})
    assert str(words.answer(None, outcome)) == "LPIPS: cannot be judged: m003-3 is missing: FAILED"


@pytest.mark.parametrize(
    ("value", "scale", "text"),
    [
        (12.345, "ratio", "1230 %"),
        (-0.0945, "ratio", "-9.45 %"),
        (0.12, "share", "12 points"),
        (-0.0, "difference", "0"),
    ],
)
def test_amounts(value: float, scale: str, text: str) -> None:
    assert words.amount(value, scale) == text


@pytest.mark.parametrize(("end", "text"), [(0.2004, "20.04"), (0.1996, "19.96"), (0.2, "20"), (0.234, "23")])
def test_rounding_never_moves_an_end_onto_the_margin(end: float, text: str) -> None:
    assert words.number(end, "ratio", words.digits_beside(end, 0.2)) == text


def test_a_ratio_that_should_be_low_is_stated_as_a_share_of_the_base() -> None:
    pair = PairedValues("glare", "lower", np.full(N, 2.0), np.full(N, 4.0), scale_name="ratio")
    (outcome,) = decide(Gates("here", (Gate("glare", 0.2),)), {"glare": pair}, {})
    change = change_of(pair, 0.95, outcome)
    assert change.change == pytest.approx(1)
    assert words.answer(change, outcome).text == "100 % worse (all prompts alike), more than the 20 % allowed"
