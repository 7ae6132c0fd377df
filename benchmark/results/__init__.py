"""The stored form of a benchmark's results: how they are written to disk and read back.

A result is a folder with result.json (the means), items.csv (a row for each sample) and a few further files. Its
"provenance" is the part of result.json that says how the samples were measured, and an "estimator" is the network or
algorithm behind a metric. A "user's metric" is one that was given with --metric. Start at schema.py and saved.py.

schema.py               the content of result.json, and how it is written and read
saved.py                a result together with its CSV files, and how to find results in a folder
values.py               a metric's values by sample and by prompt, and all values as a data frame
embeddings.py           the files with the samples' embeddings
signatures.py           the file with a small summary of each sample, which outlasts the sample's own file
provenance.py           where a result comes from: versions, machine, commit and command
causes.py               why a metric is missing or a file was left out, as data
judging.py              the scale, version and largest margin of each metric
stored_user_metrics.py  what a result records about the user's metrics (--metric)
recorded_gates.py       what a result records about the gates of its benchmark (--gates)
stale.py                marks an old result that a failed benchmark should have replaced
dropped_rows.py         names the results that a new joint report no longer shows
table_files.py          the files of the main table, which never replace a table of the user's
versions.py             what a comparison has to know about results of different releases
compat.py               brings the results of earlier versions into today's form
"""
