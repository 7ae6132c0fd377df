"""What the files of the metrics share. Open spec.py first.

spec.py        `MetricSpec`, which describes a metric, and the confidence intervals that a metric can choose from
inputs.py      what a metric's formula gets: a sample, a prompt's images, or optical flow
arithmetic.py  means that refuse NaN, and other small calculations
bars.py        the picture between a frame's black bars
similarity.py  cosine similarities of embeddings
"""
