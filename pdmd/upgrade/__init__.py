"""Turns what an earlier release of pdmd has stored into today's form, as it is read. No other code knows of a release.

    module          record                                          its reader
    runs.py         a run's config.json                             config/run_record/run_config.py
    defaults.py     a teacher's defaults that a run has relied on   config/run_record/
    logs.py         a run's log, and its record of a tracker        run.py, train/validating/, train/trackers.py
    checkpoints.py  checkpoints                                     train/saved_state/, train/trainers/subclass_state.py
    prompts.py      the prompts that a run began with               train/data/training_prompts.py
    students.py     a student's student.json                        teachers/sources/model_files.py
    identities.py   checksums of teachers and of cached embeddings  wherever a recorded checksum is compared

Results and baselines are upgraded in benchmark/upgrade/. An upgraded run keeps its settings, prompts and state, and
continues with today's arithmetic.

To add a migration, write a step in the record's module: a short function that turns the old form into today's.
Its docstring names the last release with the old form, and its test goes into tests/upgrade. A step for config.json
changes the content in place. List it in `runs.STEPS`, and raise `runs.VERSION`.

The readers import this package, so it imports none of them. A step that needs a teacher gets it as an argument.
"""
