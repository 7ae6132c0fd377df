"""The benchmark: files in, numbers and reports out. It reads in the order in which a clip passes through:

api, *_command, commands   what people call
request, run, measuring    one measurement, from prompts or a folder to result.json
models, speed              a student with its own teacher; what a sample costs
suites, media/             prompts and seeds; which file belongs to which prompt
features/, scores/         what a network or optical flow sees; the numbers of a clip, a prompt and a suite
metrics, metric_table      the formulas; every metric with its unit, its direction and what it needs
faults                     what anybody can see in a sample
results/                   result.json and the tables beside it
compare/                   two sides -> a verdict, in five steps; sets/ does it for images without pairs
report/                    numbers -> Markdown and pages
stats, paired_tests        the intervals and tests behind them

You can skip reproduce/ (the paper's claims on the test world) and studies/ (single questions). Measuring uses neither.
"""

if __name__ != "pdmd.benchmark":  # a second copy under another name would have classes of its own
    raise ImportError("import this package as pdmd.benchmark")
