"""The details of generate.py, which makes a model write a file for each prompt and seed. Open generation.py first.

generation.py  which model is to make which samples, what that model can do, and the record in generation.json
writer.py      writes the samples' files while the model makes the next batch
resume.py      finds the samples of a folder that are still valid, and maintains the manifests that list them
reuse.py       decides whether a model's old samples still stand for the model as it is today
noise.py       tells whether a model still makes a sample, but for the rounding of a GPU
earlier.py     moves aside the samples that another model has left under the same name, and restores them later
shard.py       divides the work among the processes of torchrun
"""
