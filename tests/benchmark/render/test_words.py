"""What a comparison says in words agrees with its numbers.

These tests pin the answer on a gate, and the phrases that other tests import from the product. The wording of other
messages is in tests/support/wording.py.
"""

import re

import numpy as np
import pytest

from pdmd.benchmark.artefacts.faults import FAULTS, TITLES
from pdmd.benchmark.judging.changes import change_of
from pdmd.benchmark.judging.checks import Statement
from pdmd.benchmark.judging.gate_files import NON_INFERIOR, NOT_WORSE, Gate, Gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.metrics.common.spec import BURNT
from pdmd.benchmark.metrics.table import spec, title
from pdmd.benchmark.render.wording import headline, numbers, shares
from pdmd.benchmark.render.wording.summary import metric_words
from pdmd.benchmark.results.stored_user_metrics import NAME_THE_PROMPTS
from tests.support import wording

N = 60
SPREAD = np.tile([-1.0, 1.0], N // 2)
BASE = np.full(N, 0.5)


def said(metric: str, old: np.ndarray, new: np.ndarray, margin: float, require: str = NOT_WORSE) -> str:
    """The answer on one gated metric."""
    pair = PairedValues(metric, spec(metric).direction, old, new)
    (outcome,) = decide(Gates("here", (Gate(metric, margin, require),)), {metric: pair}, {})
    return str(Statement(metric, outcome.status, metric_words(change_of(pair, 0.95, outcome), outcome)))


def motion(factor: float, spread: float) -> tuple:
    """The arguments of `said` for a student with `factor` times the flow, whose logarithm varies by `spread`."""
    return "optical_flow_dis", BASE, factor * BASE * np.exp(spread * SPREAD), 0.2


#: For each kind of answer: the arguments of `said`, and what follows the metric's title.
ANSWERS = {
    "a loss that fails": (motion(0.64, 0.2), "35 % less motion (31 to 37), more than the 20 % allowed: FAILED"),
    "a loss that passes": (motion(0.9, 0.2), "8.2 % less motion (3.5 to 12), within the 20 % allowed: passed"),
    "a loss that may fail": (
        motion(0.85, 0.5),
        "in the typical prompt 15 % less motion (3.2 to 24), perhaps more than the 20 % allowed: undecided",
    ),
    "no clear change": (
        motion(1.0, 0.2),
        "no clear change (at most 2.3 % less motion), within the 20 % allowed: passed",
    ),
    "a gain": (motion(1.5, 0.2), "53 % more motion (47 to 61): passed"),
    "no change": (motion(1.0, 0.0), "no change: passed"),
    "more similarity is less diversity": (
        ("dinov3_similarity", BASE, BASE + 0.1 + 0.1 * SPREAD, 0.03),
        "0.1 less diverse (0.079 to 0.12), more than the 0.03 allowed: FAILED",
    ),
    "no clear change of similarity": (
        ("dinov3_similarity", BASE, BASE + 0.005 + 0.05 * SPREAD, 0.03),
        "no clear change (at most 0.016 less diverse), within the 0.03 allowed: passed",
    ),
    "a loss without spread": (
        ("steadiness_dis", np.ones(10), np.full(10, 0.95), 0.05),
        "0.05 less steady (all prompts alike), within the 0.05 allowed: passed",
    ),
    "a loss without spread in few prompts": (
        ("words_right", np.ones(4), np.full(4, 0.9), 0.09),
        "0.1 worse (0.089 to 0.11), perhaps more than the 0.09 allowed: undecided",
    ),
    "shown to be non-inferior": (
        ("fidelity", BASE, BASE - 0.05 + 0.05 * SPREAD, 0.07, NON_INFERIOR),
        "0.05 worse (0.039 to 0.061), within the 0.07 allowed: passed",
    ),
    "not shown to be non-inferior": (
        ("fidelity", BASE, BASE - 0.05 + 0.05 * SPREAD, 0.055, NON_INFERIOR),
        "0.05 worse (0.039 to 0.061), perhaps more than the 0.055 allowed: FAILED",
    ),
}


@pytest.mark.parametrize("kind", ANSWERS)
def test_the_answer_on_a_gate_in_words(kind: str) -> None:
    (metric, *values), expected = ANSWERS[kind]
    assert said(metric, *values) == f"{title(metric)}: {expected}"


@pytest.mark.parametrize(
    ("phrase", "expected"),
    [
        (FAULTS["blank"].description, "show nothing"),
        (FAULTS["still"].description, "stand still"),
        (FAULTS["twin"].description, "look like another prompt's"),
        (FAULTS["soft"].description, "are blurred"),
        (FAULTS["garish"].description, "have burnt, garish colours"),
        (FAULTS["bright"].description, "are too bright"),
        (FAULTS["damaged"].description, "are damaged"),
        (TITLES["twin"], "duplicates across prompts"),
        (TITLES["damaged"], "damaged samples"),
        (BURNT, "the samples are burnt"),
        (shares.STILL_BASE, "the base has no visible motion to lose"),
        (headline.SAME_FILES, "both folders hold the same files: was the student's LoRA applied?"),
        (headline.UNCHANGED, "it is unchanged, with the same files as its baseline"),
        (NAME_THE_PROMPTS, "name the prompts with --prompts FILE"),
        (spec("fidelity").when_low, "what the prompt states is missing or wrong"),
        (title("dinov3_similarity"), "DINOv3 similarity"),
        (title("steadiness_dis"), "steadiness (DIS)"),
        (title("words_right"), "readable words"),
    ],
)
def test_a_phrase_that_other_tests_import_says_what_its_name_means(phrase: str, expected: str) -> None:
    """Those tests would not notice if two causes swapped their words."""
    assert phrase == expected


def test_a_gate_without_numbers_says_why() -> None:
    (outcome,) = decide(Gates("here", (Gate("lpips", 0.1),)), {}, {"lpips": "m003-3 is missing"})
    why = wording.CANNOT_BE_JUDGED.format(cause="m003-3 is missing")
    assert metric_words(None, outcome) == why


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
    assert numbers.amount(value, scale, digits=3) == text


@pytest.mark.parametrize(("end", "text"), [(0.2004, "20.04"), (0.1996, "19.96"), (0.2, "20"), (0.234, "23")])
def test_rounding_never_moves_an_end_onto_the_margin(end: float, text: str) -> None:
    assert numbers.number(end, "ratio", numbers.digits_beside(end, 0.2)) == text


def test_a_ratio_that_should_be_low_is_stated_as_a_share_of_the_base() -> None:
    pair = PairedValues("glare", "lower", np.full(N, 2.0), np.full(N, 4.0), scale_name="ratio")
    (outcome,) = decide(Gates("here", (Gate("glare", 0.2),)), {"glare": pair}, {})
    change = change_of(pair, 0.95, outcome)
    assert change.change == pytest.approx(1)
    answer = metric_words(change, outcome)
    assert outcome.status == "failed"
    assert answer.startswith(f"100 % {spec('glare').worse}")
    assert re.findall(r"[\d.]+ %", answer) == ["100 %", "20 %"]
