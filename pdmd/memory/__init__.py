"""What a run needs of memory, disk, time and money, estimated before it starts.

estimate.py  memory and FLOPs of training; start here
sizes.py     a teacher's sizes, from its configuration alone
counting.py  the sizes of a teacher that has no formulas, counted by running it without weights
passes.py    the forward and backward passes of a method
machine.py   this machine's free memory and speed, and the GPUs of gpus.toml
advice.py    warnings before a run, and `pdmd train --dry-run`
unet.py      the dry run of an unconditional U-Net, which is timed
sampling.py  the time that sampling takes
__main__.py  a table of memory for several numbers of GPUs
"""
