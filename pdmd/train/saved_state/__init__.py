"""Saves a run, and resumes it. Open checkpoints.py first.

checkpoints.py       writes, checks and loads checkpoints
saving.py            saves the finished updates, wherever a run stops
retention.py         decides which checkpoints stay on disk
resume.py            applies changed settings to a resumed run
lost_checkpoints.py  keeps the log and what else is left, if a run resumes without its checkpoints
"""
