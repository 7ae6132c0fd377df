"""The commands `train`, `sample`, `export` and `doctor`, one file each. benchmark/commands/ has the other commands."""
