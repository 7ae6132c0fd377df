"""The commands `train`, `sample`, `export` and `doctor`, one file each. benchmark/commands/ has the other commands.

job.py starts or resumes a run, for both `pdmd train` and `pdmd.distill`, and training/ has its details. help.py lays
out the long commands' help, pointers.py answers what people type from habit, and next_steps.py suggests commands.
shared_options.py has the options that several commands take.
"""
