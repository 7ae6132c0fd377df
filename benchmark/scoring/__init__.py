"""The details of score.py, which measures a folder of samples. Open scorer.py first, then items.py and passes.py.

scorer.py             decides which metrics apply to a folder, and what computes each
items.py              samples and prompts with their values, and their CSV files
passes.py             puts the cache and the threads around the function that scores samples
cache.py              the cache of scores
workers.py            the threads that measure several samples at once
call_user_metrics.py  calls the formulas of --metric, and reports their errors
watched_prompt.py     notices if such a formula reads a prompt that is not known
images.py             reads images, and says which of them count for a metric
prompts.py            decides which prompts go into the means
details.py            what a result records beside a metric's mean
absent.py             explains why a result lacks a metric
failures.py           the error if nothing could be measured, and the warning if a network has failed
blank_frames.py       finds the frames in which RAFT's optical flow is only a guess
raft_time.py          estimates how long RAFT takes
world.py              the scores that only a built-in test world has, by its reader and its encoder
for_comparisons.py    the features that only a later comparison uses, such as DINOv2's embeddings
input_images.py       the signatures of the images that image-to-video clips start from
kept_frames.py        keeps a few frames for DINOv2 and the reports, so that a clip is not decoded again
flow_pass.py          measures a single metric of optical flow on one clip
python_inputs.py      reads the files, tensors and images that the functions of api.py are given

item       one sample with what was measured on it; a row of items.csv. It has 0 frames if it could not be read
group      the samples that are scored together: one clip, or all images of one prompt
problem    the reason why a sample or a prompt has no value of a metric
facts      what the metrics note about a sample beside their values
estimator  the network or formula that computes a metric
reader     recognises what a sample of a test world, such as `sprites`, shows. Other samples have no reader
"""
