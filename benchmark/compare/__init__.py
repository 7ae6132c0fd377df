"""The work behind `pdmd compare`: it turns two paths, a base and a student, into a comparison. Start at steps.py.

pairs_or_sets.py      the entry point, which chooses one of the three kinds of comparison
steps.py              the usual kind, prompt by prompt: pair the files, score them (../run.py), judge them (../judge.py)
pair/                 decides which files belong together, and what still has to be scored
same_seed.py          the second kind: checks each sample against its reference from the same seed
same_seed_folders.py  pairs the files of two folders for that check
ignored.py            which options each kind of input ignores
accept.py             makes a result the new baseline, for --accept

The third kind compares two folders without any pairs as sets of images, and is in ../unpaired/.
"""
