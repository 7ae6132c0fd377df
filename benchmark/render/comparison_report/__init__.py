"""The reports of a comparison between a student and its base. Start at comparison_reporter.py.

comparison_reporter.py  what the terminal, Markdown, HTML, JUnit and JSON reports say
comparison_page.py      what only the HTML page shows; decay_plot.py draws one of its plots
artefact_table.py       the counts of artefacts; base_ids.py matches a student's samples with the base's
blind_page.py           the page on which people vote
overview_rows.py        fills the table of `pdmd bench` from the verdicts; overview_notes.py adds its notes
"""
