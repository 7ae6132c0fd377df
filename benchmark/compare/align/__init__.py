"""Step 3: line up the values of two results, prompt by prompt.

values.py           `align`: everything that the gates will look at
comparable.py       the same ids for samples that belong together, and whether the results measured the same thing
aligned_results.py  two results after that
paired_values.py    one metric's values in both
equal_noise.py      optical flow, measured again where one clip has more grain than the other
"""
