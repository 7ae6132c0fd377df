"""Checks whether a new sample still shows the same as its reference, which was generated earlier from the same seed.

People use this after a change that should not alter the samples, such as another kernel or a lower precision. It needs
no suite and no statistics, since a single pair decides. artefacts/same_sample.py has the rule that tells harmless drift
from damage. A pair is a reference with its new sample, and a Golden (batches.py) is a stored reference with its pairs.
Start with check.py.

These files serve `pdmd compare` with two files, or with --same-seed:

check.py       checks one pair, and measures its PSNR, SSIM and LPIPS
steps.py       checks many pairs in parallel
pairs.py       finds the files of two results that belong together
lossy.py       checks a pair again if its reference is a lossy file
result.py      the outcome of all pairs, as data and in words
formats.py     the content for the terminal, Markdown, JUnit XML, JSON and the HTML page
pictures.py    draws a pair beside its difference

These files serve `pdmd.assert_same_sample`, which is the same check inside a user's test:

assertion.py   the steps of the assertion; read this file first
batches.py     works out which new sample belongs to which reference
references.py  writes and replaces references
failures.py    saves the new sample and the picture of a failure
"""
