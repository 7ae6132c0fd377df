"""The benchmark: files in, numbers and reports out. These are its parts, in the order in which a clip passes them:

commands/                             the commands
api.py, in_memory.py, settings.py     the Python functions, and the types of their settings
request.py, run.py, measuring.py      one run: generate, score, write; scorers.py loads the metrics' networks
models.py, untrained.py, speed.py     a student with its teacher; the teacher with fewer steps; the time of a sample
dry_run/                              what a run would cost
suites.py, media/                     prompts and seeds; which file belongs to which prompt
features/                             the networks and the estimators of optical flow
metrics/                              one file for each metric, with its definition, formula and unit
scores/                               applies the metrics to a folder of samples, in parallel and with a cache
artefacts/                            detectors of visible artefacts, such as flicker or a clip that stands still
results/                              result.json and the tables beside it
pairs_or_sets.py, compare/, sets/     compares two models prompt by prompt, or as sets if their images have no pairs
checks.py                             what the rules of all comparisons return, and the verdict that follows
gates/                                each suite's default gates
report/                               Markdown and HTML reports
stats.py, paired_tests.py             confidence intervals and statistical tests

Measuring uses neither reproduce/ (the paper's claims on the built-in world) nor studies/ (single questions). compat.py
keeps programs for earlier versions working.
"""

if __name__ != "pdmd.benchmark":  # a second copy under another name would have classes of its own
    raise ImportError("import this package as pdmd.benchmark")
