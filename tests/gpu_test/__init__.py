"""A short test of whether pdmd runs on a GPU, and how fast. Start it with `python -m tests.gpu_test`.

The test consists of parts, each of which becomes a section of the report. Open __main__.py first.

__main__.py  lists the parts, runs each part in its own process, and writes the report
parts.py     helpers for measuring, and the parts that check kernels, the benchmark's networks and a whole student
training.py  the parts that compare losses with the CPU and time training steps
job.py       the part that runs pdmd's commands, from training to the gate
blank.py     teachers with random weights

A part is a function that is called with four keyword arguments, and ignores those that it does not need: `part` (its
name), `device`, `tiny` (whether to use tiny sizes) and `seconds` (its time limit). It yields the rows of a table as
dicts. The first key of each row is `what`, the row's label. A row that has the key `passed` is a check, which can fail.
"""
