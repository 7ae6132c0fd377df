"""Version 0.1.0, docs/metrics.md and docs/comparison.md: benchmark any object with `generate`, and compare results."""

from pathlib import Path

import numpy as np
from common import pan, run

from pdmd.benchmark import metrics
from pdmd.benchmark.compare import compare
from pdmd.benchmark.result import load
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.suites import get_suite


class Panning:
    domain, first_frames, fps, frames = "open", False, 12, 6

    def __init__(self, speed: int) -> None:
        self.speed, self.name, self.identity = speed, f"speed-{speed}", {"kind": "panning", "speed": speed}

    def generate(self, prompts, seeds, frames):
        return np.stack([pan(seed, self.speed) for seed in seeds])


fast, slow = run_suite(get_suite("motion"), [Panning(6), Panning(2)], Path("out"), limit=6, quiet=True, command=None)
assert 5 < load(fast).metric("optical_flow_dis").value < 7

comparison = compare(fast, slow, without_fidelity=True)
change = next(change for change in comparison.changes if change.metric == "optical_flow_dis")
assert not comparison.passed
assert change.new < change.old / 2
assert (comparison.old.model, comparison.new.model) == ("speed-6", "speed-2")

# VBench's rule on a flow of one's own.
verdict = metrics.dynamic([metrics.pair_score(np.full((32, 32, 2), 5.0, np.float32))] * 4, 32, 32)
assert verdict.dynamic
assert verdict.kept == 5

# The exit codes that a job relies on.
run("compare", str(fast), str(fast), code=0)
run("compare", str(fast), str(slow), code=1)
run("compare", str(fast), "absent", code=2)
run("train", "--set", "no_such_setting=1", "--out", "refused", code=2)
assert not Path("refused").exists()
