"""Turns results and verdicts into reports. Each folder imports only the folders that are listed after it.

To follow a report from the top, start at report.py in the folder above, or at comparison_report/comparison_reporter.py.

paper_table.py      table.csv and table.tex, for a user's own paper
contact_sheet.py    the picture in report.md
comparison_report/  the reports of `pdmd compare`, and the students' rows in the table of `pdmd bench`
verdict/            the sentences and tables that explain a verdict, and the advice that follows it
result_report/      report.md, report.html and the terminal table of `pdmd bench`
history/            the page and the picture of `pdmd history`
blind_page.py       the page on which people vote without knowing the models
formats/            HTML, Markdown, JUnit, charts and embedded media
templates/          the Jinja templates of the pages

judging/README.md defines the terms of a verdict. The reports add these:

label       the name under which a report shows a model. In a mapping by label, the base comes first
row, head   a line of a table, and the title of a column
topic       a property such as "motion" or "diversity", which one of several metrics measures (metrics/table.py)
share       a model's value as a fraction of the base's, such as 93 %
overview    the table of several models that `pdmd bench` and `pdmd report` show
headline    the sentence that gives a verdict and its reason. Remarks follow it
answer      a sentence on one metric or count. In an overview, a student's headline with its remarks
key         a row or column is key if it decides a verdict or answers the suite's question
opening     the samples at the top of a page. The gallery has the others
ordinary    a prompt is ordinary if its values are near the median, so that it gives a fair impression
false gain  a share above 100 % that may only come from artefacts, because the model fails on quality
"""
