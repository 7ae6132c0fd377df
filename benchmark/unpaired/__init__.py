"""Measures samples that have no prompts and no pairs. They can only be compared as whole sets, that is, as
distributions. Images are compared by their DINOv2 embeddings, with the formulas in ../metrics/sets/.

For `pdmd compare` on two sets of images (../compare/sets.py), and for `pdmd bench`:

images.py         generates or reads a set of images, and embeds it
result.py         computes the metrics of a set, with their intervals
report.py         writes the table, sets.json and the sheets of samples

For `pdmd bench` on models without prompts:

unconditional.py  measures unconditional image models against their teacher. Start here
ladder.py         finds the number of the teacher's steps that a model is as good as
points.py         measures models of the toy teacher `mixture`, whose samples are points
saving.py         saves a model's set as an ordinary result, for compare, report and history
shipped_sets/     the embeddings of one published teacher's images, which need not be sampled again
"""
