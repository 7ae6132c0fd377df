"""Keeps users' programs working that were written for earlier versions of pdmd. Open compat.py first.

This folder is only about names and arguments. Files that earlier versions stored are read elsewhere, by a compat.py
beside today's reader.

compat.py         the tables of the modules and names that have moved
earlier_names.py  the import hook that serves these tables, and two decorators for calls with earlier arguments
step_compat.py    the functions and classes that pdmd.step and its neighbours had in earlier versions
train_compat.py   `pdmd.train.prepare` and `train`, with the arguments of every release
"""
