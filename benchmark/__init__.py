"""The benchmark, which measures what a distilled student has lost against its teacher, such as motion or diversity.

It generates samples or takes another tool's files, scores them, and compares the results. Read these seven files, in
this order. Each has a folder for its details, which is on the right:

run.py        all steps of a run                          running/     its request, locks, ranks, rounds and timing
suites.py     which prompts, seeds and metrics            metrics/     a file for each metric, with its formula
generate.py   prompts and seeds into files                generating/  the identity of a sample, resuming, shards
score.py      frames into features, values and means      scoring/     which metrics apply; the cache and the workers
result.py     scores into result.json                     results/     the stored formats
judge.py      two results into a verdict                  judging/     alignment and rules; gates/ has the margins
report.py     results and verdicts into reports           render/      words, tables, plots and pages

All steps share:

samples/      which file shows which prompt and seed
features/     the networks, and the estimators of optical flow
artefacts/    detectors of visible artefacts, such as flicker or a clip that stands still
stats.py      confidence intervals and tests

Users come in through:

commands/     the commands, and `pdmd.bench`
api.py        the other Python functions
compare/      `pdmd compare`: pairs two folders, and hands them to the steps above
same_seed/    checks one sample against its reference from the same seed
unpaired/     compares images without prompts or pairs, as sets
compat.py     keeps programs for earlier versions working
"""

if __name__ != "pdmd.benchmark":  # a second copy under another name would have classes of its own
    raise ImportError("import this package as pdmd.benchmark")
