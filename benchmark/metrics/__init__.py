"""One file for each metric, with its definition, its formula and its row (`SPEC`).

The paper's four are here: optical_flow.py, dynamic_degree.py, dinov3_similarity.py and lpips.py. The others:

motion/     is the motion real, and the one that was asked for?
quality/    does a sample look good and show its prompt?
diversity/  do different prompts or seeds give the same picture?
world/      metrics of the built-in world, which need no download
sets/       metrics of two sets of images without pairs

table.py lists the rows by name, and common/ has what the files share. docs/extend.md shows how to add a metric.
"""
