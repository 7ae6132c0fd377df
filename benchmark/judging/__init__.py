"""The details of judge.py, which turns two results into a verdict. README.md is the map of this folder."""
