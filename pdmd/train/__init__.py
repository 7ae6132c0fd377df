"""The training run around pdmd/trainer.py: its data, checkpoints, validation and log. README.md has the map."""
