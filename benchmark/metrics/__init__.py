"""The benchmark's metrics. Each has a file with its definition, its formula and its `SPEC`, which describes it to pdmd.

Open lpips.py first, as the shortest example, and then common/spec.py. The paper's four metrics are in this folder:

optical_flow.py       how much a clip moves
dynamic_degree.py     the share of clips that move
dinov3_similarity.py  how much the images of one prompt look like each other
lpips.py              how much the images of one prompt differ from each other

The other metrics are sorted by their question:

motion/               is the motion real, and is it the motion that the prompt asks for?
quality/              does a sample look good, and does it show its prompt?
diversity/            do different prompts or seeds give the same picture?
world/                metrics of the built-in test worlds, which need no download
sets/                 how close are two sets of images that have no prompts?

table.py lists all metrics by name, and common/ has what their files share. To add a metric, see docs/own-metric.md.

A test world, such as `sprites`, is a built-in domain so simple that a program, its reader, can tell what a sample
shows. It describes a sample by a few factors, such as shape and colour.
"""
