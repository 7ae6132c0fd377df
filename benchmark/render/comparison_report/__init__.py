"""The reports of a comparison between a student and its base. Start at comparison_reporter.py.

comparison_reporter.py  the content of the terminal, Markdown, HTML, JUnit and JSON reports
fill_overview.py        fills the table of several models from their verdicts, with the advice and notes below it
artefact_table.py       the table of artefact counts, for the page and for the overview
base_ids.py             gives a student's samples the ids of their partners in the base
"""
