"""The helpers of ../job.py, which starts or resumes a training run. Start with request.py.

request.py           defines Job, which holds what a user asks for
preflight.py         checks the run and gives advice, before and after the teacher is loaded
plan_lines.py        says what a dry run's estimate is for
dropped_settings.py  finds the settings that a new run lacks, although the run of its `start_from` had them
resume_notes.py      says what a new learning rate, length or number of processes means for a resumed run
same_inputs.py       finds the teacher of a resumed run, and checks that the run's inputs are unchanged
report_to.py         checks --report-to, and says what resuming means for a run's trackers
progress.py          shows the progress bar, and calls the user's callback after each update
"""
