"""The details of job.py.

request.py       Job, what a user asks for
preflight.py     checks and advice, before and after the teacher is loaded
same_teacher.py  finds the teacher of a resumed run, and checks that it is unchanged
progress.py      the progress bar, the user's callback, and interruptions
"""
