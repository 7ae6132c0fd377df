"""Estimates the memory, disk space, time and money that a run needs, before it starts.

estimate.py     the memory, disk space and FLOPs of training; start here
sizes.py        a teacher's parameters, activations and FLOPs, from its configuration alone
counting.py     counts those numbers for a teacher that has no formulas, by running it without weights
passes.py       the number of forward and backward passes that a method takes
machine.py      this machine's free memory and speed, and the GPUs of gpus.toml
fitting.py      searches for the settings with which a run fits
advice.py       turns the estimates into warnings before a run
gpu_dry_run.py  turns them into the text and the JSON of `pdmd train --dry-run`
unet.py         the dry run of an unconditional U-Net, which is timed on this machine
sampling.py     the time that sampling takes
__main__.py     prints a table of memory for several numbers of GPUs

"Room" is the memory or disk space that a run can use, in bytes. `processes` is the number of processes that train
together, one for each GPU.
"""
