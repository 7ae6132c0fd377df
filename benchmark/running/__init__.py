"""What run.py needs around the steps of a benchmark. Open request.py first, then session.py.

request.py            what a run measures, and how
settings.py           converts and checks the settings that a Python program passes
ignored_options.py    names the options that have no effect on a command's input
session.py            a run that has started: its checks, locks, progress bars, and the order of models and folders
preparation.py        loads and checks all that could fail before the first sample
one_model.py          loads one model, and has it make its samples
until_decided.py      the rounds of --until-decided
load_user_metrics.py  loads the metrics of --metric
metric_code.py        the checksums that identify the code of such a metric
like_base.py          chooses the estimator of flow and checks the weights, so that a result fits its base and its gates
without.py            refuses a --without that would leave a gate unjudged
networks.py           loads the metrics' networks, and tries them before the first sample
ranks.py              shares the scoring of a folder among the processes of torchrun
first_frames.py       the input images of the image-to-video suite, and of models that edit images
unloaded.py           keeps models in memory only while they are needed
batch_size.py         chooses how many samples are generated at once
timed.py              times a model while generate.py calls it

A request names `models`, whose samples pdmd generates, and `media`, which are folders of samples that other tools have
made. "Networks" are always those of the metrics, and `networks` maps a name such as "raft" to the loaded network. A
stored base is a base that an earlier run has measured.
"""
