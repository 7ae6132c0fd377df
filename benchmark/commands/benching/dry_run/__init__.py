"""Estimates what a benchmark would cost, for `pdmd bench --dry-run`. It loads no weights, and writes nothing. Start
with cost.py.

cost.py        counts the samples that each model has to make, estimates their time and price, and prints the tables
stand_ins.py   makes a stand-in without weights for each row of the table
plan_lines.py  says how each model would be sampled, and on which GPUs it fits
existing.py    counts the existing samples that the benchmark would reuse
downloads.py   lists what would be downloaded
"""
