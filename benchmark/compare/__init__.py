"""Did a student lose anything? Start with steps.py, which calls five steps in this order:

pair/       which files of the two sides belong together
measure.py  results for the sides that have none yet
align/      the values of both results, prompt by prompt
judge/      how each metric changed, and which gates pass (gate_files.py reads them)
say/        the answer in words, for every format

Beside these: voting/ (what people prefer), accept.py (a new baseline), joint_report.py (`pdmd report`). Folders without
any pairs go to benchmark/sets/. To gate a metric, give it a margin in benchmark/gates/SUITE.toml.
"""

from __future__ import annotations

from pathlib import Path

from .align.values import align
from .gate_files import read_gates
from .judge.comparison import Comparison
from .judge.verdict import judge
from .say.words import say


def compare(
    baseline: Path,
    new: Path,
    gates_file: Path | None = None,
    same_noise: bool = True,
    without_fidelity: bool = False,
) -> Comparison:
    """Version 0.1.0's way to compare two saved results; today's is `pdmd.compare`. `without_fidelity` is ignored."""
    gates = read_gates(gates_file) if gates_file else None
    return say(judge(align(baseline, new, same_noise), gates))
