"""The details of generate.py.

generation.py  what determines a model's samples, and its record in generation.json
calls.py       calls a model with a batch
writer.py      writes the samples' files, while the model makes the next batch
resume.py      which samples of a folder are still valid, and the manifests that list them
earlier.py     keeps the samples that another model has left under the same name
shard.py       the share of one process under torchrun
"""
