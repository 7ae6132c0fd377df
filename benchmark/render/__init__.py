"""Turns results and verdicts into reports. One record says everything, and each format only lays it out.

Start at record/report.py. Each entry imports only those in later groups.

comparison_reporter.py  writes one comparison in every format, and has its JUnit cases and its JSON

text.py                 lays the record out for the screen and as Markdown
page/                   lays it out as an HTML page, with the samples
paper_table.py          table.csv and table.tex, for a user's own paper
contact_sheet.py        the picture in report.md
history/                the page of `pdmd history`
blind_page.py           the page on which people vote without knowing the models

record/                 the record of a base and any number of students

wording/                puts one comparison's verdict into words: the headline, the remarks and the next step

formats/                escapes and lays out text for the terminal, Markdown, HTML, LaTeX and JUnit XML
templates/              the Jinja templates of the pages

judging/README.md defines the terms of a verdict. The reports add these:

label       the name under which a report shows a model. In a mapping by label, the base comes first
topic       a property such as "motion" or "diversity", which one of several metrics measures (metrics/table.py)
share       a model's value as a fraction of the base's, such as 93 %
headline    the sentence that gives a verdict and its reason. Remarks follow it
false gain  a share above 100 % that may only come from artefacts, because the model fails on quality
"""
