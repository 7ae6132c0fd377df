"""The record of a report: everything that it says about a base and any number of students. Start at report.py.

report.py     `Report`, and `report_of`, which builds it
models.py     `Model` and `Student`: what a report knows about each result
rows.py       the rows that compare one student with the base
tables.py     the table of a report: of one model's metrics, of one student's rows, or of several models
ranking.py    orders several students by the suite's question
worst.py      orders a model's prompts from the worst to the best
artefacts.py  counts each model's visible artefacts
results.py    what a result says by itself: its main metrics, what it lacks, and how it was made
sharpness.py  the geometric mean of a result's sharpness, which is what reports call its sharpness
paper.py      the paper's metrics, what stands in for them, and how to get those that did not run

../README.md defines the terms, such as label, topic and share.
"""
