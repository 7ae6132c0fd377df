"""Turns results and verdicts into reports. Each folder imports only the folders that are listed after it.

To follow a report from the top, start at report.py in the folder above, or at comparison_report/comparison_reporter.py.

comparison_report/  the reports of `pdmd compare`, and the students' rows in the table of `pdmd bench`
verdict/            the sentences and tables that explain a verdict, and the advice that follows it
result_report/      report.md, report.html and the terminal table of `pdmd bench`
formats/            HTML, Markdown, JUnit, charts and embedded media
templates/          the Jinja templates of the pages

Terms that all folders use:
label     the name under which a report shows a model. In a mapping by label, the base comes first
head      the title of a column
topic     a property such as "motion" or "diversity", which one of several metrics measures (metrics/table.py)
share     a model's value as a fraction of the base's, such as 93 %
overview  the table of several models that `pdmd bench` and `pdmd report` show
headline  the sentence that gives a verdict and its reason
key       a row or column is key if it decides a verdict or answers the suite's question
opening   the samples at the top of a page
ruined    a sample is ruined if it is blank, pure noise or frozen
"""
