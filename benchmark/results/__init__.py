"""Results on disk.

schema.py               result.json
saved.py         a result with its CSV files
values.py        a metric's values by prompt, and all values as a data frame
embeddings.py    the files of embeddings
signatures.py    the file of signatures, by which a sample is held against its partner
provenance.py    versions, machine, commit and command
causes.py        why a metric is missing or a file was left out, as data
judging.py       the scale and version of each metric
stored_user_metrics.py  the words and the margin of each metric of --metric
stale.py         marks a result that a failed benchmark should have replaced
compat.py        brings results of earlier versions into today's form
"""
