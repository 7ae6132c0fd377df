"""Step 5: put a Comparison into words. All formats share them.

words.py            the headline, a sentence for each metric, and the notes
tables.py           the rows that decide, as cells
artefact_table.py   the counts of artefacts, with a column for each model
base_ids.py         a student's samples under the ids of their partners
answer.py           one sentence on what a student gains and what it keeps
sampling.py         whether the two results differ in their sampler or their noise
next_step.py        what to do about a failed or undecided comparison
more_seeds.py       the command that decides an undecided comparison
remedies.py         what to change in training or sampling if a gate fails
formats.py          what each of the five formats says; report/reporter.py writes them
decay_plot.py       the page's plot of clips that decay
comparison_page.py  what only a page shows (comparison.html.j2), and a cell of a notebook
"""
