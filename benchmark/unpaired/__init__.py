"""Samples that have no prompts and no pairs. They are compared as distributions: images by DINOv2's embeddings.

unconditional    unconditional models against their teacher (pdmd bench)
points           models of the teacher mixture (pdmd bench)
reference        what unconditional models are measured against
saving           a model's set as an ordinary result, for compare, report and history
ladder           the number of the teacher's steps that a model is as good as
shipped          the published teacher's sets, which come with pdmd in shipped_sets/
folders          two folders whose files are not paired (pdmd compare)
artefacts        visible artefacts of nearly all images of a set
shared_subjects  whether two sets show the same prompts
archives         a set in one .npz or .zip
images           a set's embeddings; generated images are cached
result           the metrics of a set, with their intervals
report           the table, sets.json and the sheets of samples

The formulas are in ../metrics/sets/.
"""
