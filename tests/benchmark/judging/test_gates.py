"""Gates files, and what the gates decide: how often they alarm and how often they catch."""

from dataclasses import replace

import numpy as np
import pytest

from pdmd.benchmark.judging import gate_files
from pdmd.benchmark.judging.checks import FAILED, NOT_MEASURED, PASSED, UNDECIDED
from pdmd.benchmark.judging.evidence import Outcome
from pdmd.benchmark.judging.gate_files import NON_INFERIOR, NOT_WORSE, Gate, Gates, default_gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.errors import UserError
from tests.support import wording
from tests.support.wording import pattern


def pair(metric: str, drop: float, n: int = 50, sd: float = 0.1) -> PairedValues:
    """Values whose mean drop is `drop` and whose differences spread by `sd`."""
    x = np.random.default_rng(0).normal(size=n)
    x = (x - x.mean()) / x.std(ddof=1)
    return PairedValues(metric, "higher", np.full(n, 0.5), 0.5 - drop + sd * x)


@pytest.mark.parametrize(
    ("suite", "metrics"),
    [
        ("diversity", {"dinov3_similarity", "lpips", "factor_diversity"}),
        ("motion", {"optical_flow", "dynamic_degree"}),
        ("motion-i2v", {"optical_flow", "dynamic_degree"}),
    ],
)
def test_every_suite_ships_gates_on_all_its_metrics(suite: str, metrics: set[str]) -> None:
    gates = default_gates(suite)
    assert gates.suite == suite
    assert gates.level == 0.95
    assert {"fidelity", *metrics} <= {gate.metric for gate in gates.gates}
    assert all(gate.optional for gate in gates.gates if gate.metric != "fidelity")


def lpips_outcome(gates: Gates, base: float, kept: float) -> Outcome:
    """The outcome of the gate on LPIPS for a student that keeps about this share in each of 21 prompts."""
    values = base * np.random.default_rng(0).normal(1, 0.02, (2, 21))
    outcomes = decide(gates, {"lpips": PairedValues("lpips", "higher", values[0], kept * values[1])}, {})
    return next(outcome for outcome in outcomes if outcome.metric == "lpips")


@pytest.mark.parametrize("base", [0.007, 0.07, 0.2, 0.6])
def test_a_student_that_loses_over_15_percent_of_any_base_s_lpips_fails(base: float) -> None:
    """An absolute margin alone passed a student of `pans` that had lost a third."""
    assert lpips_outcome(default_gates("diversity"), base, kept=0.82).status == FAILED
    unchanged = lpips_outcome(default_gates("diversity"), base, kept=1.0)
    assert unchanged.status == PASSED
    assert unchanged.margin == pytest.approx(min(0.035, 0.15 * base), rel=0.01)


def test_a_file_without_a_relative_margin_keeps_its_absolute_margin() -> None:
    outcome = lpips_outcome(
        gate_files.parse_gates('extends = "none"\n[gate.lpips]\nmargin = 0.035', "g.toml"), 0.07, kept=0.67
    )
    assert (outcome.status, outcome.margin) == (PASSED, 0.035)


def test_a_base_without_diversity_leaves_the_margin_as_it_is() -> None:
    outcome = lpips_outcome(default_gates("diversity"), 0.0, kept=1.0)
    assert (outcome.status, outcome.margin) == (PASSED, 0.035)


def test_a_relative_margin_is_in_the_unit_of_a_metric_whose_losses_are_shares() -> None:
    gates = Gates("g.toml", (Gate("sharpness", 0.35, relative_margin=0.1),))
    (outcome,) = decide(gates, {"sharpness": pair("sharpness", 0.0, sd=0.01)}, {})
    assert outcome.margin == 0.1


def test_a_file_that_starts_from_no_gates_has_only_its_own(tmp_path) -> None:
    path = tmp_path / "g.toml"
    path.write_text('extends = "none"\nlevel = 0.9\n[gate.lpips]\nmargin = 0.1\nrequire = "non-inferior"\n')
    gates = gate_files.extended(gate_files.read_gates(path), "diversity", ["lpips"])
    assert gates.level == 0.9
    assert gates.gates == (Gate("lpips", 0.1, NON_INFERIOR),)
    with pytest.raises(UserError, match=pattern(wording.UNREADABLE_GATES, file=tmp_path / "none.toml")):
        gate_files.read_gates(tmp_path / "none.toml")


def out_of_range(key: str, value: int) -> str:
    return wording.OUT_OF_RANGE.format(key=key, value=value)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("[gate.lpips\nmargin = 1", "not TOML"),
        ("", "there is no gate"),
        ('extends = "none"\n[gate]\n', "there is no gate"),
        ('extends = "none"\n[gate.lpips]\n', "margin is missing"),
        ("[gate.lpips]\nmargin = 0\n", out_of_range("margin", 0) + ": more than 0 and less than 1"),
        ("[gate.lpips]\nmargin = 1\n", out_of_range("margin", 1) + ": more than 0 and less than 1"),
        ("[gate.lpips]\nmargin = 0.1\nrelative_margin = 15\n", out_of_range("relative_margin", 15)),
        ("level = 95\n[gate.lpips]\nmargin = 0.1\n", out_of_range("level", 95) + ": more than 0.5 and less than 1"),
        ("[gate.lpips]\nmargin = 0.1\nrequire = 'non-inferor'\n", wording.DID_YOU_MEAN.format(name="non-inferior")),
    ],
)
def test_a_bad_file_is_one_clear_line(text: str, says: str) -> None:
    with pytest.raises(UserError, match=r"g\.toml") as caught:
        gate_files.parse_gates(text, "g.toml")
    assert says in str(caught.value)
    assert "\n" not in str(caught.value)


def test_not_worse_fails_where_the_bound_passes_the_margin() -> None:
    gates = Gates("here", (Gate("lpips", 0.05),))
    se = 0.1 / np.sqrt(50)
    for drop, status in ((0.05 + 1.6 * se, UNDECIDED), (0.05 + 1.75 * se, FAILED)):  # t's 95 % point is 1.68
        (outcome,) = decide(gates, {"lpips": pair("lpips", drop)}, {})
        assert outcome.status == status
        assert (outcome.bound > 0.05) == (status == FAILED)
        assert (outcome.adjusted <= 0.05) == (status == FAILED)
        assert outcome.level == 0.95


def test_non_inferior_passes_where_the_bound_stays_short_of_the_margin() -> None:
    gates = Gates("here", (Gate("lpips", 0.05, NON_INFERIOR),))
    se = 0.1 / np.sqrt(50)
    for drop, status in ((0.05 - 1.75 * se, PASSED), (0.05 - 1.6 * se, FAILED)):
        (outcome,) = decide(gates, {"lpips": pair("lpips", drop)}, {})
        assert outcome.status == status
        assert (outcome.bound < 0.05) == (status == PASSED)
        assert outcome.unchanged == pytest.approx(0.967, abs=0.01)  # t's chance at 3.54 standard errors


def test_what_a_gate_could_have_seen_follows_from_n_spread_and_rows() -> None:
    gates = Gates("here", (Gate("a", 0.05),))
    (alone,) = decide(gates, {"a": pair("a", 0.0)}, {})
    assert alone.detectable == pytest.approx(0.05 + (1.677 + 0.849) * 0.1 / np.sqrt(50), abs=5e-4)
    both = Gates("here", (Gate("a", 0.05), Gate("b", 0.05)))
    assert decide(both, {"a": pair("a", 0.0), "b": pair("b", 0.0)}, {})[0].detectable > alone.detectable


def test_few_prompts_fail_no_gate_that_has_to_show_a_loss() -> None:
    for require, statuses in ((NOT_WORSE, ["undecided"] * 3 + [FAILED]), (NON_INFERIOR, [FAILED] * 4)):
        gates = Gates("here", (Gate("lpips", 0.05, require),))
        pairs = [PairedValues("lpips", "higher", np.full(n, 0.9), np.linspace(0.1, 0.11, n)) for n in (1, 2, 3, 4)]
        assert [decide(gates, {"lpips": pair}, {})[0].status for pair in pairs] == statuses
        (same,) = decide(gates, {"lpips": replace(pairs[0], student=pairs[0].base, same_files=True)}, {})
        assert same.status == PASSED


@pytest.mark.parametrize(("factor", "least", "most"), [(1.0, 0, 0.03), (0.5, 0.9, 1)])
def test_a_still_clip_hides_no_lost_motion_and_raises_no_alarm(factor: float, least: float, most: float) -> None:
    """On each side, 3 % of 50 clips stand still: they are 4 to 6 units off on the scale of logarithms."""
    gates, rng, n = Gates("here", (Gate("optical_flow", 0.2),)), np.random.default_rng(0), 50
    failed = []
    for _ in range(60):
        level, noise, moves = rng.normal(size=n), 0.3 * rng.normal(size=(2, n)), rng.random((2, n)) > 0.03
        old, new = np.exp(level + noise) * moves * [[1], [factor]]
        failed.append(decide(gates, {"optical_flow": PairedValues("optical_flow", "higher", old, new)}, {})[0].status)
    assert least <= np.mean([status == FAILED for status in failed]) <= most


def test_prompts_that_lose_all_motion_fail_a_gate_on_flow() -> None:
    gates, old = Gates("here", (Gate("optical_flow", 0.2),)), np.linspace(1, 2, 12)

    def outcome(new: np.ndarray) -> Outcome:
        return decide(gates, {"optical_flow": PairedValues("optical_flow", "higher", old, new)}, {})[0]

    assert outcome(0 * old).status == FAILED
    assert outcome(0 * old).bound == 1
    assert outcome(old * (np.arange(12) > 0)).status == UNDECIDED
    assert outcome(old * (np.arange(12) > 7)).status == FAILED


def test_the_prompts_that_an_undecided_gate_needs_decide_it() -> None:
    gates, rng = Gates("here", (Gate("lpips", 0.05),)), np.random.default_rng(0)

    def outcome(n: int) -> Outcome:
        pair = PairedValues("lpips", "higher", np.full(n, 0.5), 0.5 + 0.1 * rng.normal(size=n))
        return decide(gates, {"lpips": pair}, {})[0]

    needed = [few.needed for _ in range(60) if (few := outcome(8)).status == UNDECIDED]
    assert np.mean([outcome(n).status == PASSED for n in needed if n]) > 0.6


def test_two_families_of_gates_share_the_chance_of_a_false_alarm() -> None:
    gates = Gates("here", (Gate("lpips", 0.05),), alpha_share=0.5)
    assert decide(gates, {"lpips": pair("lpips", 0.0)}, {})[0].level == pytest.approx(0.975)


def test_a_problem_fails_a_gate_and_leaves_the_others_their_level() -> None:
    gates = Gates("here", (Gate("a", 0.05), Gate("b", 0.05), Gate("c", 0.05)))
    outcomes = decide(gates, {"a": pair("a", 0.0), "b": pair("b", 0.0)}, {"b": "m003-3 is missing"})
    assert [o.status for o in outcomes] == [PASSED, FAILED, NOT_MEASURED]
    assert outcomes[1].reason == "m003-3 is missing"
    assert outcomes[1].bound is None
    assert outcomes[0].level == 0.95


def test_the_rows_of_not_worse_gates_share_the_false_alarms() -> None:
    pairs = {name: pair(name, drop) for name, drop in (("a", 0.095), ("b", 0.0765), ("c", 0.0))}
    alone = Gates("here", (Gate("b", 0.05), Gate("c", 0.05, NON_INFERIOR)))
    assert [o.status for o in decide(alone, pairs, {})] == [FAILED, PASSED]
    outcomes = decide(Gates("here", tuple(Gate(name, 0.05) for name in pairs)), pairs, {})
    assert [o.status for o in outcomes] == [FAILED, UNDECIDED, PASSED]
    assert outcomes[0].level == pytest.approx(1 - 0.05 / 3)


@pytest.mark.parametrize(
    ("lost", "status", "counts"), [(0, UNDECIDED, False), (7, UNDECIDED, True), (12, FAILED, True)]
)
def test_a_secondary_gate_holds_up_the_verdict_only_if_it_shows_a_loss(lost: int, status: str, counts: bool) -> None:
    """16 equal answers of yes or no cannot exclude a loss of 12 points, so sound students would never pass."""
    flow, dynamic = np.linspace(1, 3, 16), np.repeat([1.0, 0.0], [8, 8]) if lost == 0 else np.ones(16)
    paired = {
        "optical_flow": PairedValues("optical_flow", "higher", flow, 0.99 * flow),
        "dynamic_degree": PairedValues("dynamic_degree", "higher", dynamic, dynamic * (np.arange(16) >= lost)),
    }
    gates = Gates("test", (Gate("optical_flow", 0.2), Gate("dynamic_degree", 0.2 if lost else 0.05)))
    outcome = decide(gates, paired, {})[1]
    assert (outcome.status, outcome.counts) == (status, counts)
    assert decide(replace(gates, gates=gates.gates[1:]), paired, {})[0].counts  # alone, it is the user's question


@pytest.mark.parametrize(("one_sample", "counts"), [(True, False), (False, True)])
def test_content_is_not_held_to_a_base_that_was_compared_with_itself(one_sample: bool, counts: bool) -> None:
    student = 0.85 + np.linspace(-0.15, 0.15, 16)
    paired = {"content": PairedValues("content", "higher", np.ones(16), student, base_against_itself=one_sample)}
    gates = Gates("test", (Gate("content", 0.15), Gate("lpips", 0.05)))
    outcome, _ = decide(gates, paired | {"lpips": pair("lpips", 0)}, {})
    assert (outcome.status, outcome.counts) == (UNDECIDED, counts)


@pytest.mark.parametrize(("kept", "counts"), [(0.85, False), (0.6, True)])
def test_a_secondary_gate_counts_if_its_estimate_is_beyond_the_margin(kept: float, counts: bool) -> None:
    """The prompts scatter so much that the interval includes zero either way."""
    flow, scatter = np.linspace(1, 3, 8), np.resize([0.25, 4], 8)
    paired = {
        "optical_flow": PairedValues("optical_flow", "higher", flow, flow),
        "subject_motion": PairedValues("subject_motion", "higher", flow, kept * scatter * flow),
    }
    _, outcome = decide(Gates("test", (Gate("optical_flow", 0.2), Gate("subject_motion", 0.25))), paired, {})
    assert outcome.bound < 0
    assert (outcome.status, outcome.counts) == (UNDECIDED, counts)
