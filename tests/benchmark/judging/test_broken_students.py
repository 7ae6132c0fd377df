"""The gates on real students: sound ones pass, and none that was broken on purpose does.

broken.jsonl has the recorded values of each student: reports/gates says how they were made.
"""

import json
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.artefacts.faults import detectors
from pdmd.benchmark.judging.checks import FAILED, PASSED
from pdmd.benchmark.judging.evidence import Outcome
from pdmd.benchmark.judging.gate_files import default_gates, extended, read_gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.results.saved import read_saved

BASELINES = Path(__file__).parents[3] / "reports" / "baselines"
ROWS = [json.loads(line) for line in Path(__file__).with_name("broken.jsonl").open(encoding="utf-8")]


def recorded(student: str, suite: str) -> dict[str, np.ndarray]:
    """The values of each metric, over the suite's prompts."""
    return {
        row["metric"]: np.array(row["values"]) for row in ROWS if (row["student"], row["suite"]) == (student, suite)
    }


def against_whole(student: str, suite: str) -> dict[str, Outcome]:
    """The gates' outcomes by metric, of a student against the whole one: by the gates for a retrained student, or, if
    the noise differs, by those for two models."""
    whole, other = recorded("whole", suite), recorded(student, suite)
    gates = default_gates(suite) if "noise" in student else read_gates(BASELINES / suite / "gates.toml")
    gates = extended(gates, suite, whole)
    pairs = {metric: PairedValues(metric, spec(metric).direction, whole[metric], other[metric]) for metric in whole}
    return {outcome.metric: outcome for outcome in decide(gates, pairs, {}) if outcome.metric in pairs}


@pytest.mark.parametrize(
    ("student", "broken"),
    [
        ("whole", False),
        ("on two threads", False),
        ("another draw of the noise", False),
        ("naive target", True),
        ("disjoint intervals", True),
        ("first expert skipped", True),
    ],
)
def test_only_a_sound_student_passes_every_gate(student: str, broken: bool) -> None:
    outcomes = [against_whole(student, suite) for suite in ("diversity", "motion")]
    assert all("fidelity" in by_metric for by_metric in outcomes)
    statuses = {outcome.status for by_metric in outcomes for outcome in by_metric.values()}
    assert (statuses != {PASSED}) == broken


@pytest.mark.parametrize("name", ["diversity", "motion", "motion-i2v", "pans"])
def test_every_baseline_judges_prompt_accuracy_blur_and_artefacts(name: str) -> None:
    gates, baseline = read_gates(BASELINES / name / "gates.toml"), read_saved(BASELINES / name)
    assert gates.suite == baseline.result.suite
    measured = {metric.name for metric in baseline.result.metrics}
    assert {"fidelity", "sharpness"} <= measured & {gate.metric for gate in gates.gates}
    assert [artefact for artefact in detectors() if gates.allows(artefact)] == []
    assert "look" in baseline.items[0]  # without it, no artefact is counted


def alarms(suite: str, margins: float, runs: int) -> float:
    """How often a default gate fails between two draws of one model, over prompts drawn anew, if the new one loses so
    many margins of every metric."""
    gates, rng, failed = default_gates(suite), np.random.default_rng(0), 0
    stated = {gate.metric: gate.margin for gate in gates.gates}
    draws = [recorded(name, suite) for name in ("whole", "another draw of the noise")]
    for _ in range(runs):
        n, pairs = len(draws[0]["fidelity"]), {}
        rows, swapped = rng.integers(0, n, n), rng.random(n) < 0.5
        for metric in draws[0]:
            one, other = (draw[metric][rows] for draw in draws)
            old, new, loss = np.where(swapped, one, other), np.where(swapped, other, one), margins * stated[metric]
            if "flow" in metric:
                new = new * (1 - stated[metric]) ** margins
            else:
                new = new * (rng.random(n) > loss / new.mean()) if "dynamic" in metric else new - loss
            pairs[metric] = PairedValues(metric, spec(metric).direction, old, new)
        failed += any(outcome.status == FAILED for outcome in decide(gates, pairs, {}))
    return failed / runs


@pytest.mark.integration
@pytest.mark.parametrize("suite", ["diversity", "motion"])
def test_default_gates_alarm_as_docs_compare_md_promises(suite: str) -> None:
    assert alarms(suite, 0, 50) == 0
    assert alarms(suite, 1, 200) <= 0.08  # 5 % and two standard errors
    assert alarms(suite, 2, 50) >= 0.9


@pytest.mark.integration
@pytest.mark.parametrize("n", [21, 220])
def test_the_interval_of_a_result_holds_the_mean_of_all_prompts(n: int) -> None:
    rng = np.random.default_rng(0)
    for metric, values in recorded("whole", "motion").items():
        drawn = [spec(metric).interval(rng.choice(values, n).tolist()) for _ in range(800)]
        assert 0.93 <= np.mean([i.low <= values.mean() <= i.high for i in drawn]) <= 0.97, metric
