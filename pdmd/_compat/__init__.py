"""Keeps programs for earlier versions working. Files that they stored are read by a compat.py beside today's reader.

compat.py         the tables of the modules and names that have moved
earlier_names.py  the finder that serves these tables, and two decorators for earlier calls
step_compat.py    the earlier functions and classes of the core
train_compat.py   `pdmd.train.prepare` and `train`, with the arguments of every release
"""
