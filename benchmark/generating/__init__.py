"""The details of generate.py, which makes a model write a file for each prompt and seed. Open generation.py first.

generation.py  everything that determines a model's samples, and its record in generation.json
calls.py       calls a model with a batch of prompts, seeds and first frames
writer.py      writes the samples' files while the model makes the next batch
resume.py      finds the samples of a folder that are still valid, and maintains the manifests that list them
earlier.py     moves aside the samples that another model has left under the same name, and restores them later
shard.py       divides the work among the processes of torchrun

A model's identity is a dict that says which model it is and how it is sampled. A sample's identity is a hash of
everything that determines the sample, by which a later run reuses its file. The record is generation.json, which says
how the samples of a folder were made. `out` is always the folder of one model.
"""
