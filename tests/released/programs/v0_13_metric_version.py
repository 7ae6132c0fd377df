"""Version 0.13.0, docs/extend.md: if both results state a metric's version, the versions alone decide."""

from pathlib import Path

from common import run, write_clips

METRIC = """
from pdmd.benchmark.metrics.common.spec import MetricSpec
level = MetricSpec("grey levels", "higher", of_sample=lambda sample: {}, margin=10, version={})
"""

write_clips("clips", 4)
for out, formula, version in ("first", "100", 1), ("edited", "50 + 50", 1), ("raised", "100", 2):
    Path(f"{out}.py").write_text(METRIC.format(formula, version))
    run("bench", "--suite", "motion", "--media", "clips", "--metric", f"{out}.py:level", "--out", out)
run("compare", "first/clips", "edited/clips")
run("compare", "first/clips", "raised/clips", code=1)
