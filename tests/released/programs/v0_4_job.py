"""Version 0.4.0, README and docs/train.md: a job that may be requeued, then its student against the teacher."""

import json
from pathlib import Path

from common import run, settings

short = settings("generator_steps=3", "warm_start=1", "batch=2", "pool=2", "prompt_count=4", "probe_every=0", "fits=1")
for _ in range(2):  # the second time there is nothing left to do
    run("train", "--method", "phased", "--resume", "--out", "runs/job", *short)
    rows = map(json.loads, Path("runs/job/metrics.jsonl").read_text().splitlines())
    assert [row["stage"] for row in rows] == [-1, 0, 1]

assert "20 times fewer calls" in run("bench", "--suite", "motion", "--with-teacher", "--limit", "2")
Path("fast.toml").write_text('suite = "motion"\nmin_speedup = 5000\n[gate.steadiness_dis]\nmargin = 0.9\n')
words = "compare", "bench/motion/sprites", "bench/motion/job", "--gates", "fast.toml", "--json", "-"
assert [failure.split(":")[0] for failure in json.loads(run(*words, code=1))["failures"]] == ["speed"]
