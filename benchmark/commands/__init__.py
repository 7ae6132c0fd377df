"""The benchmark's commands, one file each: bench.py, compare.py, history.py, prompts.py, report.py and reproduce.py.

They import what they need only when they run, so that `pdmd --help` starts quickly.
"""
