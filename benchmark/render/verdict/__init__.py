"""Puts the verdict of a comparison into words, which all report formats share. Start at headline.py.

judge.py has already decided the verdict, and this folder only explains it.

headline.py       the verdict, the suite's answer and the main cause, in at most 35 words
suite_answer.py   says how much motion or diversity the student has kept
causes.py         ranks the failures and the undecided gates, to choose what the headline is about
key_numbers.py    words the number that the headline quotes
words.py          a sentence for each metric, and the phrases that the other files share
table_notes.py    the notes below the table
number_format.py  formats changes and the ends of their intervals
sampler_notes.py  says whether the two models were sampled with different settings
shares_kept.py    what a student keeps of its base, such as 93 % of the motion
key_rows.py       which rows of the main table decide the verdict, or answer the suite's question
tables.py         the rows and legends of the tables
next_step.py      the line that says what to do next
remedies.py       what to change in training after a failure
more_seeds.py     how many seeds would decide an undecided verdict

Terms:
count     how many samples have an artefact, as in "5 of 10 clips flicker"
answer    a check whose text is a sentence for people. The suite's answer is how much motion or diversity was kept
cause     the check that the headline is about
estimate  the measured loss in a metric whose gate is undecided
caveat    something that the verdict does not cover, such as missing prompts
tone      contrast, colour and brightness, which no gate judges
loss      a change that is positive if the student is worse

A metric's change has a row for each way of measuring it, and `judged` is the row to quote. Most metrics have only their
main row. Optical flow has a second row for the "typical prompt", which gives each moving prompt the same weight.
Sharpness grows with contrast, so it has a second row "at equal contrast".
"""
