"""Does the verdict agree with the truth about really trained models? reports/gates has the counts.

    python -m tests.scripts.verdicts WORK [WORLD ...]

models.py    the runs, checkpoints and undistilled baselines, in two halves
truth.py     the rule that calls a model sound, broken or borderline
__main__.py  trains, benchmarks and counts. Everything is kept in WORK, so a stopped run continues
"""
