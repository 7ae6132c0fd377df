"""Adapts a run's settings to its teacher and to the machine, for ../preparation.py.

checks.py         checks that the settings suit the teacher, in training and in a dry run
experts.py        gives the student a network for each of the teacher's experts
kernel_faults.py  knows which settings for speed are unsafe with this machine's torch
teacher_loras.py  refuses LoRAs for the teacher that a run would not learn from
tuner.py          chooses the fastest attention backend, and whether to compile
"""
