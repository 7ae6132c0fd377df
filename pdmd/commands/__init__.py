"""The commands that train, sample and export models. benchmark/commands/ has the commands that measure them. To follow
a training run, start with job.py.

train.py           `pdmd train`, and its dry run
sample.py          `pdmd sample`
export.py          `pdmd export`
doctor.py          `pdmd doctor`
job.py             starts or resumes a run, for both `pdmd train` and `pdmd.distill`; training/ has the details
next_steps.py      the commands that `pdmd train` suggests for a finished student
help.py            lays out the help of all commands
pointers.py        says what to type in place of an unknown command or option
repeats.py         names the values on a command line that other values override
shared_options.py  the options that several commands take
"""
