"""Estimates what a benchmark would cost, for `pdmd bench --dry-run`. It loads no weights, and writes nothing. Start
with cost.py.

cost.py       counts the samples that each model has to make, estimates their time and price, and lays out the tables
sources.py    finds a model or a checkpoint by its name
planned.py    describes a model from its configuration files
existing.py   counts the existing samples that the benchmark would reuse
downloads.py  lists what would be downloaded
"""
