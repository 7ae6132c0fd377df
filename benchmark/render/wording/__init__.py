"""Puts the verdict of one comparison into words. judge.py has decided it, and these files only explain it.

headline.py      the headline, such as "FAILED: it keeps only 48 % of the motion (39 to 62)"
remarks.py       the lines below it: further failures, artefacts, and what was not judged
causes.py        chooses the check that the headline is about
losses.py        orders the prompts by their loss in one metric
shares.py        what a student keeps of the motion or the diversity, as a number and in words
summary.py       a sentence for each check, for the JSON and for JUnit
next_step.py     the line "What to do"
more_samples.py  that line after an undecided verdict: how many seeds or prompts would decide it
remedies.py      that line after a failure: what to change in training
numbers.py       formats numbers, intervals and lists
"""
