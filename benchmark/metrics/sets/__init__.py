"""Metrics that compare a model's images, as a set, with a reference set, such as the teacher's images.

A set is an array of embeddings (n, d), each of length 1. Such a metric has no value for a single sample or prompt, so
its MetricSpec has no formula, and unpaired/ computes it. Open frechet_distance.py first.

frechet_distance.py  how far apart the sets' means and covariances are, as in FID
kernel_distance.py   how well a kernel test tells the sets apart, as in KID
precision.py         how much of the set lies where the reference is
coverage.py          how much of the reference the set reaches
jackknife.py         the confidence intervals of these four metrics
pairs.py             the cosines of all pairs of two sets
modes.py             the metrics of the teacher `mixture`, whose samples are points

The intervals come from the jackknife, which splits both sets into groups and computes a metric again without some of
them. Each such value is a replicate, and `kept_groups`, bool (replicates, GROUPS), says which groups each replicate
keeps. Row i of a set belongs to group i mod GROUPS.
"""
