"""What the metrics share.

spec.py        the row that describes a metric, and its confidence interval
diagnoses.py   what a failed gate says about a student
inputs.py      what a formula gets: a sample, a prompt's images, or optical flow
arithmetic.py  means that refuse NaN
similarity.py  cosine similarities of embeddings
"""
