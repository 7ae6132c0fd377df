"""Which kinds of lost motion the gate on optical flow catches: a table in reports/gates.

    python -m tests.scripts.flow_gate

Speeds are log-normal over prompts, a quarter of the clips only creep, and each side has its own log-normal noise. The
suite's other default gates take part, with no loss, because they share the rate of false alarms.
"""

from collections import Counter
from collections.abc import Callable

import numpy as np

from pdmd.benchmark.judging.gate_files import default_gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues

FLOW, OTHER_METRICS = "optical_flow", ("fidelity", "dynamic_degree", "steadiness", "sharpness")
MEDIAN_SPEED, SPEED_SPREAD, CREEP = 3.0, 1.1, 0.08  # the spread is that of the logarithms
#: The spread of the noise's logarithm, by the number of prompts. Few prompts suffice only for closely paired clips.
NOISE = {220: 0.5, 16: 0.15}
#: A student's flows, from the flows of an equal model and from which of its clips creep.
STUDENTS: dict[str, Callable[[np.ndarray, np.ndarray], np.ndarray]] = {
    "nothing": lambda flows, creeps: flows,
    "only creep": lambda flows, creeps: np.where(creeps, flows / 4, flows),
    "the margin, in all clips": lambda flows, creeps: 0.8 * flows,
    "40 % in all clips": lambda flows, creeps: 0.6 * flows,
    "speed above twice the median": lambda flows, creeps: np.minimum(flows, 2 * MEDIAN_SPEED),
    "70 % in the slower half": lambda flows, creeps: np.where(flows < MEDIAN_SPEED, 0.3 * flows, flows),
    "half, but creeps more": lambda flows, creeps: np.where(creeps, 5 * flows, flows / 2),
}


def statuses(student: str, prompts: int, comparisons: int, creeping_share: float = 0.25) -> Counter[str]:
    """How often the gate on flow has each status."""
    rng, gates, counts = np.random.default_rng(0), default_gates("motion"), Counter[str]()
    unchanged = np.full(prompts, 0.5)
    paired = {metric: PairedValues(metric, "higher", unchanged, unchanged) for metric in OTHER_METRICS}
    for _ in range(comparisons):
        creeps = rng.random(prompts) < creeping_share
        speeds = np.where(creeps, CREEP, rng.lognormal(np.log(MEDIAN_SPEED), SPEED_SPREAD, prompts))
        base, equal = speeds * rng.lognormal(0, NOISE[prompts], (2, prompts))
        paired[FLOW] = PairedValues(FLOW, "higher", base, STUDENTS[student](equal, creeps))
        counts.update(outcome.status for outcome in decide(gates, paired, {}) if outcome.metric == FLOW)
    return counts


def main(comparisons: int = 500) -> None:
    for student in STUDENTS:
        cells = []
        for prompts in NOISE:
            counts = statuses(student, prompts, comparisons)
            cells += [f"{100 * counts[status] / comparisons:.0f}" for status in ("failed", "passed")]
        print(f"| {student} | {' | '.join(cells)} |")
    print(f"40 % in all of 16 clips, if none creeps: {dict(statuses('40 % in all clips', 16, comparisons, 0.0))}")


if __name__ == "__main__":
    main()
