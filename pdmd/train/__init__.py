"""What `pdmd train` adds to pdmd/trainer.py: a folder, checkpoints, validation, pools and sharding. Start at loop.py.

The run:
    loop.py                drives the Trainer, and saves, validates and stops it
    preparation.py         loads the teacher and the prompts
    checks.py              whether the settings suit the teacher, in training and in a dry run
    task.py                the teacher and the batches of a run, and writing its student
    schedule.py            which phase a step belongs to
    run_trainer.py         the Trainer with a run's networks and batches
    run.py, run_config.py  a run's folder, and its config.json
    reporter.py            the callbacks for progress and warnings
    advice.py              what to change after a NaN or a lack of memory
    tuner.py               choosing the fastest attention backend and whether to compile

Networks:
    networks.py            the student's and the critic's networks: full copies or LoRA
    experts.py             a network of the student for each of the teacher's experts
    rounding.py            keeps small updates from being rounded away in bfloat16

Prompts and batches:
    training_prompts.py    the training prompts, encoded once
    prompt_images.py       the images that come with the prompts, and the shape of the samples
    sizes.py               the sizes of the samples, and which one a step trains on
    batches.py, pool.py    the samples that a training step starts from

Validation:
    validation.py          when to validate, the warnings, and the best student so far
    validation_set.py      the fixed prompts and noise for validation
    validation_metrics.py  the metrics of validation
    spread.py              the student's spread against the teacher's, for samples that are not images

Saving and resuming:
    checkpoints.py         saving and loading the state
    saving.py              saves the finished updates, wherever a run stops
    signals.py             Ctrl-C, SIGTERM, a scheduler's warning and a closed terminal
    resume.py              the settings that a resumed run may change
    lost_checkpoints.py    keeps the log and what else is left, if a run resumes without its checkpoints
    checkpoint_student.py  the student in a checkpoint
    trained.py, origin.py  finds the student that a name means, and the teacher that it was trained from
    teacher_option.py      --teacher beside a student: the user's own module, or a teacher that has moved
    compat.py              checkpoints and run folders of earlier versions

A user's subclass of Trainer:
    own_trainer.py         the user's subclass of Trainer: loading it, and its record in a run
    subclass_checks.py     refuses a subclass with parts that a run would ignore or could not save
    subclass_state.py      a subclass's part of a checkpoint
    subclass_watch.py      logs a subclass's learning rates, and names the state that it does not save
    subclass_values.py     the numbers in an attribute, for that comparison
"""

#: This file loads no torch. The table of earlier names adds `prepare` and `train`, which are imported when used.
__all__: list[str] = []
