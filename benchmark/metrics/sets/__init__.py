"""Metrics that compare a set of embeddings with a reference set. Embeddings are rows of length 1.

The metrics are coverage.py, precision.py, frechet_distance.py and kernel_distance.py. jackknife.py has their confidence
intervals, and pairs.py computes the cosines of all pairs. A set has no value for a sample or a prompt, so these rows
have no formula, and unpaired/ computes them. modes.py has the metrics of the teacher `mixture`, whose samples are
points.
"""
