"""Puts the verdict of a comparison into words, which all report formats share. Start at headline.py.

A comparison judges a student against its base, which is the model or stored result that the student should match. The
verdict is "passed", "undecided" or "failed". judge.py has already decided it, and this folder only explains it.

headline.py       the verdict, the suite's answer and the main cause, in at most 35 words
suite_answer.py   says how much motion or diversity the student has kept
causes.py         ranks the failures and the undecided gates, to choose what the headline is about
key_numbers.py    words the number that the headline quotes
words.py          a sentence for each metric, the notes below the table, and the format of numbers
sampler_notes.py  says whether the two models were sampled with different settings
shares_kept.py    what a student keeps of its base, such as 93 % of the motion
key_rows.py       which rows of the main table decide the verdict, or answer the suite's question
tables.py         the rows and legends of the tables
next_step.py      the line that says what to do next
remedies.py       what to change in training after a failure
more_seeds.py     how many seeds would decide an undecided verdict
"""
