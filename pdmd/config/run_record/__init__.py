"""Reads what a run has recorded in its config.json. pdmd/run.py writes that file. Open run_config.py first.

run_config.py        reads the run's settings, with paths that work from the current directory
changed_settings.py  finds the settings that a command changes when it resumes the run
recorded_teacher.py  recognises the run's teacher, and remembers where that teacher has been
"""
