"""Compares samples that have no prompts and no pairs. Such samples can only be compared as whole sets, that is, as
distributions. Images are compared by their DINOv2 embeddings, with the formulas in ../metrics/sets/.

Start with folders.py for `pdmd compare`, or with unconditional.py for `pdmd bench`.

folders.py          compares two folders or archives of images
archives.py         reads a set of images from an .npz or a .zip
artefacts.py        finds visible artefacts that nearly all images of a set have
shared_subjects.py  tests whether two sets show the same prompts

unconditional.py    measures unconditional models against their teacher
ladder.py           finds the number of the teacher's steps that a model is as good as
reference.py        turns a model's scores against the teacher's reference images into a result
shipped.py          finds the sets of a published teacher that come with pdmd, in shipped_sets/
points.py           measures models of the toy teacher `mixture`, whose samples are points
saving.py           saves a model's set as an ordinary result, for compare, report and history

images.py           generates or reads a set of images, and embeds it; generated images are cached
result.py           computes the metrics of a set, with their intervals
report.py           writes the table, sets.json and the sheets of samples

Terms:
reference  the set that the others are scored against: the base's images, or the teacher's from the seeds 0, 1, 2 ...
ladder     the teacher sampled with more and more steps of one solver. Each number of steps is a rung
standing   a model's place on a ladder, by its kernel distance
identity   a dict that describes a model: the checksum of its weights, and how it is sampled
"""
