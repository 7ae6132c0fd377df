"""The prompts that a run trains on, and the samples that each step starts from. Open batches.py first.

batches.py           makes the samples that a training step starts from, and caches them in a pool
sizes.py             reads the sizes of the samples, and picks the size that a step trains on
training_prompts.py  reads the training prompts, and encodes them once
long_lists.py        chooses a run's prompts from a file that has more than it needs
prompt_images.py     reads the images that come with the prompts, and sets the shape of the samples
"""
