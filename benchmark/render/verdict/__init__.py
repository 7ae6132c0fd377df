"""Puts a verdict into words. Start at headline.py.

headline.py     the verdict in at most 25 words; key_numbers.py formats the number that decides it
causes.py       ranks the failures, to choose the one that the headline is about
words.py        a sentence for each metric; sampler_notes.py says if the two models were sampled differently
shares_kept.py  what a student keeps, as shares of its base
tables.py       the table of gates
next_step.py    what to do next, with remedies.py and more_seeds.py
"""
