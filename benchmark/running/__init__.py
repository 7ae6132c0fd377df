"""What run.py needs around the steps of a benchmark. README.md has the map of this folder."""
