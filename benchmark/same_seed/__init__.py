"""Checks whether a new sample still shows the same as its reference, which was generated earlier from the same seed.

People use this after a change that should not alter the samples, such as another kernel or a lower precision. It needs
no suite and no statistics, since a single pair decides. ../artefacts/same_sample.py has the rule that tells harmless
drift from damage.

check.py       checks one pair, and measures its PSNR, SSIM and LPIPS. Start here
pictures.py    draws a pair beside its difference

For `pdmd compare` with two files or --same-seed (../compare/same_seed.py), and for `pdmd bench --same-seed`:

pairs.py       lists the pairs of two folders or results, and checks them in parallel
result.py      the outcome of all pairs, as data and in words
report.py      the content for the terminal, Markdown, JUnit XML, JSON and the HTML page

For `pdmd.assert_same_sample`, which is the same check inside a user's test:

assertion.py   the steps of the assertion, and the files that a failure leaves
batches.py     works out which new sample belongs to which reference
references.py  writes and replaces references
"""
