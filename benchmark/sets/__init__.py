"""Sets of images that have no prompts and no pairs. They are compared as distributions of DINOv2's embeddings.

ladder    unconditional models against their teacher, and against the teacher with fewer steps (pdmd bench)
folders   two folders whose file names have nothing in common (pdmd compare)
images    a set's embeddings; what a model has generated is cached
result    the numbers, and what they mean in words
report    the terminal, Markdown, JSON and the page

The formulas are in ../set_metrics.py.
"""
