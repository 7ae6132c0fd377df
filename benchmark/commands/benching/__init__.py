"""The details of ../bench.py, the command `pdmd bench`. README.md has the map of this folder."""
