"""Adapts a run's settings to its teacher and to the machine, for ../preparation.py.

checks.py         checks that the settings suit the teacher, in training and in a dry run
experts.py        gives the student a network for each of the teacher's experts
teacher_loras.py  refuses LoRAs for the teacher that a run would not learn from
"""
