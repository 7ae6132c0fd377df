"""The reports of a comparison between a student and its base. Start at comparison_reporter.py.

comparison_reporter.py  the content of the terminal, Markdown, HTML, JUnit and JSON reports
comparison_page.py      the samples and plots that only the HTML page or a notebook shows
decay_plot.py           the page's plot of clips that decay over time
blind_page.py           the page on which people vote without knowing the models
overview_rows.py        fills the overview from the students' verdicts
overview_notes.py       the advice and the notes below the overview
artefact_table.py       the table of artefact counts, for the page and for the overview
base_ids.py             gives a student's samples the ids of their partners in the base
"""
