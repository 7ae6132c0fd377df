"""The details of score.py, which measures a folder of samples. README.md has the map of this folder."""
