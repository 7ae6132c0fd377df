"""What run.py needs around its steps.

request.py        what a run measures, and how; settings.py has the types of these settings in Python
session.py        a run that has started: checks, locks, the order of models and folders, progress bars
until_decided.py  the rounds of --until-decided
load_user_metrics.py   loads the metrics of --metric; metric_code.py identifies their code
like_base.py      a stored base, or else the gates, choose the estimator of flow and the weights
networks.py       loads the metrics' networks, and tries them before the first sample
ranks.py          shares the scoring of a folder among the processes of torchrun
first_frames.py   the input images of the image-to-video suite
unloaded.py       models that are in memory only while they are needed
batch_size.py     how many samples are generated at once
timed.py          times a model while generate.py calls it
"""
