"""The parts of the training loop in train.py.

task.py                the teacher and the batches of a run, and writing its student
checks.py              whether the settings suit the teacher, in training and in a dry run
reporter.py            the callbacks for progress and warnings
schedule.py            which phase a step belongs to
run_trainer.py         the Trainer with a run's networks and batches
networks.py            the student's and the critic's networks: full copies or LoRA
experts.py             a network of the student for each of the teacher's experts
rounding.py            keeps small updates from being rounded away in bfloat16
batches.py, pool.py    the samples that a training step starts from
sizes.py               the sizes of the samples, and which one a step trains on
training_prompts.py    the training prompts, encoded once
prompt_images.py       the images that come with the prompts, and the shape of the samples
validation.py          when to validate, the warnings, and the best student so far
validation_set.py      the fixed prompts and noise for validation
validation_metrics.py  the metrics of validation
checkpoints.py         saving and loading the state
checkpoint_student.py  the student in a checkpoint
resume.py              the settings that a resumed run may change
advice.py              what to change after a NaN or a lack of memory
signals.py             Ctrl-C, SIGTERM, a scheduler's warning and a closed terminal
tuner.py               choosing the fastest attention backend and whether to compile
compat.py              checkpoints and run folders of earlier versions
"""
