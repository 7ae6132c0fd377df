"""What the loop in train.py works with.

task.py              the teacher and the batches of a run; writing its student
schedule.py          which stage a step belongs to
state.py             the networks and optimisers of a run, stage by stage
batches.py, pool.py  where the samples of a step start
training_prompts.py  the prompts of a run, encoded once
probe.py, health.py  fixed samples, and what their figures say about a run
watch.py             when to look at them, the warnings, and the best student so far
checkpoints.py       the state on disk
signals.py           Ctrl-C, SIGTERM and a closed terminal
"""
