"""The Trainer of a run, and the user's subclass of Trainer that it may build on. Open run_trainer.py first.

run_trainer.py          adds LoRA, sharding, offloading, several sizes and pools to pdmd.trainer.Trainer
rounding.py             keeps small updates from being rounded away in bfloat16

For a user's subclass:

own_trainer.py          loads the subclass, and records it in the run
subclass_checks.py      refuses a subclass with parts that a run would ignore or could not save
subclass_optimizers.py  checks the subclass's optimisers, and finds how their settings have changed
subclass_state.py       saves and restores the subclass's part of a checkpoint
subclass_values.py      takes checksums of the globals, closures and attributes that the subclass reads
"""
