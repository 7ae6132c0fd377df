"""Version 0.2.0, docs/compare.md, docs/metrics.md and the notebook: two folders in Python, and a new metric."""

from pathlib import Path

import numpy as np
from common import ANIMALS, pan, write_clips

import pdmd
from pdmd.benchmark.metric_table import METRICS, Kind, SampleView, bounded
from pdmd.errors import UserError


def redness(sample: SampleView) -> float:
    return float(np.mean([frame[..., 0].mean() for frame in sample.frames])) / 255


METRICS["redness"] = Kind("share of full red", "higher", "redder", "less red", bounded(0, 1), of_sample=redness)
write_clips("base", 4)
write_clips("student", 4, still=5)

answer = pdmd.compare("base", "student", out=Path("results"), quiet=True)
assert "still" in answer.failed
assert "5 of 8 clips stand still" in answer._repr_html_()
assert [(count.old, count.new) for count in answer.odd if count.name == "still"] == [(0, 5)]
worst = next(change for change in answer.changes if change.metric == "optical_flow_dis").prompts[0]
assert worst.new < worst.old
assert worst.old_file == worst.new_file

table = pdmd.results("results")
assert table.groupby("result").size().to_dict() == {"base": len(ANIMALS), "student": len(ANIMALS)}
assert table["redness"].between(0.3, 0.7).all()

Path("lenient.toml").write_text('suite = "motion"\nallow = ["still"]\n[gate.redness]\nmargin = 0.2\n')
assert not pdmd.compare("results/base", "results/student", gates="lenient.toml").failed

assert 2.5 < pdmd.optical_flow_dis(pan(0, 3)) < 3.5
try:
    message = f"RAFT measured {pdmd.optical_flow(pan(0, 3))} without weights"
except UserError as error:
    message = str(error)
assert "fetch=True" in message, message
