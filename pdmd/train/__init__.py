"""The training run around pdmd/trainer.py: its data, checkpoints, validation and log. README.md has the map."""

#: This file imports nothing, so that it loads no torch. `prepare` and `train` are still available here for code written
#: for earlier versions: pdmd/_compat adds them, and imports them on first use.
__all__: list[str] = []
