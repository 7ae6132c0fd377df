"""The work behind `pdmd compare`: it turns two paths, a base and a student, into a comparison.

pairs_or_sets.py  the entry point, which chooses one of three kinds of comparison

by_prompt.py      the usual kind: scores both sides (../run.py), and judges them prompt by prompt (../judge.py)
same_seed.py      checks that each sample still equals its reference from the same seed, with ../same_seed/
sets.py           compares images that have no pairs by their distributions, with ../unpaired/

pair/             decides which files belong together, for the first two kinds
archives.py       reads a set of images from an .npz or a .zip, for the third kind
ignored.py        warns of the options that have no effect on a kind of input
accept.py         makes a result the new baseline, for --accept

../same_seed/ and ../unpaired/ stand outside this folder, because `pdmd bench` uses them too.
"""
