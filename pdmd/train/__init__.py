"""The training run around pdmd/trainer.py: its folder, checkpoints, validation and sharding. Open loop.py first.

pdmd/trainer.py has the distillation method, and works in memory. This folder adds what `pdmd train` and `pdmd.distill`
need for a long job. Its terms, besides those of pdmd/__init__.py:

    step      one update of the student; its "row" is the dict of metrics in the log
    bucket    the size and the number of frames of the samples that a step trains on
    pool      cached samples of the frozen experts, from which a later phase starts
    trainee   a network in training, with its optimiser. In checkpoints, its "role" is "expert" or "fake"
    spare     a checkpoint that is written before risky work. The next one replaces it, unless the run stops first
    probe     validation, in the settings and in the log
    identity  a dict with a teacher's checksums and settings, by which a run or a student recognises that teacher
    module    a teacher that is the user's own network in a FlowModel, and not a diffusers pipeline

The run:
    loop.py                 drives the Trainer, and saves, validates and stops it
    preparation.py          loads the teacher and the prompts
    checks.py               checks that the settings suit the teacher, in training and in a dry run
    task.py                 bundles a run's settings, teacher and batches, and writes the student
    schedule.py             says which phase a step belongs to
    run_trainer.py          gives the Trainer a run's networks and batches
    run.py                  writes a run's folder
    run_names.py            names a run without --out, and tells the user of other runs with that name
    run_config.py           reads a run's config.json, and finds the settings that a command changes
    teacher_identity.py     compares a teacher with the one that a run has recorded
    earlier_places.py       keeps the earlier places of a run's teacher, and falls back on them
    reporter.py             holds the callbacks for progress and warnings
    trackers.py             sends a run's log to experiment trackers
    tracker_clients.py      speaks to the clients of Weights & Biases and MLflow
    advice.py               says what to change after a NaN or a lack of memory
    tuner.py                chooses the fastest attention backend, and whether to compile

Networks:
    networks.py             makes the student's and the critic's networks: full copies or LoRA
    experts.py              gives the student a network for each of the teacher's experts
    rounding.py             keeps small updates from being rounded away in bfloat16

Prompts and batches:
    training_prompts.py     reads the training prompts, and encodes them once
    prompt_images.py        reads the images that come with the prompts, and sets the shape of the samples
    trigger_words.py        says if the prompts lack the trigger word of a teacher's LoRA
    sizes.py                reads the sizes of the samples, and picks the size that a step trains on
    batches.py              makes the samples that a training step starts from
    step_expert.py          chooses the one expert of the teacher that a step uses
    pool.py                 caches the samples of earlier phases, from which a later phase starts

Validation:
    validation.py           decides when to validate, warns, and keeps the best student so far
    validation_set.py       samples and measures the student on fixed prompts and noise
    validation_metrics.py   defines the metrics of validation, and their limits
    guidance_progress.py    notices early that the student hardly learns
    spread.py               compares the student's spread with the teacher's, for samples that are not images

Saving and resuming:
    checkpoints.py          writes, checks and loads checkpoints
    checkpoint_damage.py    finds the files of a checkpoint that do not match their checksums
    saving.py               saves the finished updates, wherever a run stops
    retention.py            decides which checkpoints stay on disk
    signals.py              catches Ctrl-C, SIGTERM, a scheduler's warning and a closed terminal
    resume.py               applies changed settings to a resumed run
    lost_checkpoints.py     keeps the log and what else is left, if a run resumes without its checkpoints
    compat.py               reads the checkpoints and run folders of earlier versions

Finding a student and its teacher after training:
    trained.py              finds the model that a name means, which may be the student in a checkpoint
    checkpoint_student.py   extracts the student from a checkpoint
    origin.py               finds the teacher that a student was trained from, or the base of a LoRA
    teacher_option.py       reads --teacher beside a student: the user's own module, or a teacher that has moved

A user's subclass of Trainer:
    own_trainer.py          loads the subclass, and records it in the run
    subclass_checks.py      refuses a subclass with parts that a run would ignore or could not save
    subclass_optimizers.py  checks the subclass's optimisers, and finds how their settings have changed
    subclass_state.py       saves and restores the subclass's part of a checkpoint
    subclass_watch.py       logs the subclass's learning rates, and names the state that it does not save
    subclass_values.py      collects the numbers in an attribute, to see whether they are saved
"""

#: This file imports nothing, so that it loads no torch. `prepare` and `train` are still available here for code written
#: for earlier versions: pdmd/_compat adds them, and imports them on first use.
__all__: list[str] = []
