"""The details of score.py.

scorer.py           which metrics apply to a folder, and what computes each; absent.py says why others are missing
call_user_metrics.py     calls the formulas of --metric
items.py            samples and prompts with their values, and their CSV files
passes.py           the cache (cache.py) and the threads (workers.py) around the scoring of a sample
images.py           reads images, and says which of them count
prompts.py          which prompts go into the means
failures.py         the error if nothing could be measured, and the warning if a network has failed
details.py          what a result says beside a mean
blank_frames.py     finds frames in which RAFT's flow is only a guess
raft_time.py        estimates how long RAFT takes
world.py            the reader and the encoder of a test world
for_comparisons.py  DINOv2's embeddings, and the signatures of input images (input_images.py)
kept_frames.py      what DINOv2 and the pages take from the pass that scores a clip
flow_pass.py        one metric of flow alone
python_inputs.py    reads the files, tensors and images that the functions of api.py are given
"""
