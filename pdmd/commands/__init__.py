"""The commands of the trainer, one file each. benchmark/commands/ has those of the benchmark."""
