"""Whatever decides the verdict, a headline says how much motion or diversity the student has kept."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.artefacts.faults import FAULTS
from pdmd.benchmark.judging.checks import FAILED, PASSED, UNDECIDED
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.counts.artefact_counts import with_decay
from pdmd.benchmark.judging.evidence import ArtefactCount, count_check
from pdmd.benchmark.render.wording.causes import ranked_failures
from pdmd.benchmark.render.wording.headline import first_line, headline_of
from pdmd.benchmark.render.wording.remarks import remarks_of
from tests.support import wording
from tests.support.html_pages import worst_prompts
from tests.support.result_folders import write
from tests.support.wording import says

N = 20
SIGNS = np.resize([-1.0, 1.0], N)
#: By suite: the metric that answers its question, and the word for what it measures.
QUESTIONS = {
    "motion": ("optical_flow_dis", "motion"),
    "motion-i2v": ("optical_flow_dis", "motion"),
    "diversity": ("lpips", "diversity"),
}
#: By the status that they give a gate: the student's share of the base's value, and the spread of its logarithm.
SHARES = {PASSED: (0.98, 0.01), UNDECIDED: (0.86, 0.3), FAILED: (0.4, 0.01)}


def compared(folder: Path, suite: str, asked: tuple[float, float], sharpness: tuple[float, float]) -> Comparison:
    metric, _ = QUESTIONS[suite]
    base = {metric: np.full(N, 0.5), "sharpness": np.full(N, 100.0), "fidelity": np.ones(N)}
    student = dict(base)
    for name, (share, spread) in {metric: asked, "sharpness": sharpness}.items():
        student[name] = share * base[name] * np.exp(spread * SIGNS)
    return pdmd.compare(write(folder / "base", base, suite), write(folder / "student", student, suite))


def with_count(comparison: Comparison, name: str, status: str, prompts: tuple[str, ...]) -> Comparison:
    description = FAULTS[name].description
    count = ArtefactCount(name, "clips", description, N, 0, len(prompts), prompts, 0.01, status != PASSED, status)
    return replace(comparison, checks=(*comparison.checks, count_check(count)))


def percents_kept(headline: str, topic: str) -> list[int]:
    percents = []
    for message in wording.SHARES_KEPT + wording.SHARES_LOST:
        if stated := says(headline.replace("typical ", ""), message, topic=topic):
            percent = int(stated["percent"])
            percents.append(100 - percent if message in wording.SHARES_LOST else percent)
    return percents


@pytest.mark.parametrize("suite", QUESTIONS)
@pytest.mark.parametrize("asked", SHARES)
@pytest.mark.parametrize("sharpness", SHARES)
def test_every_headline_answers_its_suite_s_question(tmp_path, suite: str, asked: str, sharpness: str) -> None:
    metric, topic = QUESTIONS[suite]
    plain = compared(tmp_path, suite, SHARES[asked], SHARES[sharpness])
    assert (plain.statuses[metric], plain.statuses["sharpness"]) == (asked, sharpness)
    burnt = [with_count(plain, "garish", status, ("m001", "m002")) for status in (UNDECIDED, FAILED)]
    for comparison in plain, *burnt:
        line = first_line(comparison)
        assert len(line.split()) <= 40, line
        assert percents_kept(line, topic) == [pytest.approx(100 * SHARES[asked][0], abs=5)], line
    if sharpness == plain.verdict != asked:
        assert "sharpness" in headline_of(plain).finding


def test_a_figure_that_artefacts_may_inflate_is_left_out(tmp_path) -> None:
    sound = compared(tmp_path / "sound", "motion", SHARES[PASSED], SHARES[PASSED])
    flickering = with_count(sound, "flicker", FAILED, ("m001", "m002"))
    blurred = compared(tmp_path / "blurred", "motion", (1.5, 0.01), SHARES[FAILED])
    for comparison in flickering, blurred:
        reason = headline_of(comparison).finding
        assert says(reason, wording.MAY_BE_INFLATED, topic="motion")
        assert not percents_kept(reason, "motion")


def test_a_guess_at_the_prompts_does_not_lead_where_they_are_read_exactly(tmp_path) -> None:
    blurred = compared(tmp_path, "motion", SHARES[PASSED], SHARES[FAILED])
    failures = ranked_failures(with_count(blurred, "twin", FAILED, ("m001", "m002")))
    assert [check.name for check in failures] == ["sharpness", "twin"]


def test_a_failed_decay_is_not_counted_again_with_other_artefacts() -> None:
    """Colour casts and cuts fail together in 3 of 5 clips, and the check of decay finds 4 of 5."""

    def count(name: str, affected: int, joint: ArtefactCount | None = None) -> ArtefactCount:
        return ArtefactCount(name, "clips", FAULTS[name].description, 5, 0, affected, (), 0.01, True, FAILED, joint)

    joint = count("drifting", 3)
    parts = count("drifting", 2, joint), count("cut", 1, joint)
    checks = with_decay(parts, count_check(count("drifting", 4)))
    assert [(check.name, check.status, check.is_repeat) for check in checks] == [
        ("drifting", FAILED, False),
        ("cut", FAILED, True),
    ]


def test_a_failure_opens_the_page_with_the_cause_in_its_headline(tmp_path) -> None:
    """An artefact in a few clips used to open the page, although the headline was about the motion."""
    slow = with_count(compared(tmp_path, "motion", SHARES[FAILED], SHARES[PASSED]), "garish", FAILED, ("m003",))
    assert ranked_failures(slow)[0].name == "optical_flow_dis"
    assert worst_prompts(slow).reason == wording.GREATEST_LOSS.format(topic="optical flow (DIS)")
    mostly_garish = with_count(slow, "garish", FAILED, tuple(f"m{i:03}" for i in range(5, N)))
    assert worst_prompts(mostly_garish).ids[0] == "m005"


def test_no_remark_repeats_a_loss_that_the_headline_states(tmp_path) -> None:
    slower = compared(tmp_path, "motion", (0.75, 0.3), SHARES[PASSED])
    comparison = with_count(slower, "garish", UNDECIDED, ("m003", "m004"))
    assert percents_kept(headline_of(comparison).finding, "motion")
    assert not [remark for remark in remarks_of(comparison) if percents_kept(remark, "motion")]


def test_a_blurred_model_is_not_credited_with_its_mean_motion_if_its_typical_motion_is_inflated(tmp_path) -> None:
    """The headline said that 90 % of the motion was kept, above a table in which 129 % was marked as an artefact."""
    flow = np.resize([0.5, 0.5, 0.5, 10.0], N)
    base = write(tmp_path / "base", {"optical_flow_dis": flow, "sharpness": np.full(N, 100.0)})
    blurred = {"optical_flow_dis": np.where(flow < 1, 1.0, 8.5), "sharpness": 30 + SIGNS}
    reason = headline_of(pdmd.compare(base, write(tmp_path / "student", blurred))).finding
    assert says(reason, wording.MAY_BE_INFLATED, topic="motion")


@pytest.mark.parametrize("status", [UNDECIDED, FAILED])
def test_decay_that_passes_does_not_hide_a_worse_count_of_colour_casts(status: str) -> None:
    casts = ArtefactCount("drifting", "clips", FAULTS["drifting"].description, 20, 0, 6, (), 0.01, True, status)
    decay = replace(casts, student=4, status=PASSED)
    assert [check.status for check in with_decay([casts], count_check(decay))] == [status]
