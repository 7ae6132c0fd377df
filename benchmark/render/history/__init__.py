"""`pdmd history`: how the metrics changed from baseline to baseline, from night to night, or over a training run.

points.py            reads the results and baselines, and puts them in order
checkpoint_order.py  recognises the checkpoints of a run by their names
page.py              draws the curves into history.html and history.png
samples.py           one prompt's samples from each result, for the page
"""
