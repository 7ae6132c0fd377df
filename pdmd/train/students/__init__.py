"""Finds a student and its teacher after training, for `pdmd sample`, `bench` and `export`. Open trained.py first.

trained.py             finds the model that a name means, and reads the option --teacher
checkpoint_student.py  extracts the student from a checkpoint
training_teacher.py    finds the teacher that a student was trained from
base_model.py          finds the base of any other model, such as a pipeline with a LoRA
"""
