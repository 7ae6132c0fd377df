"""Turns results and verdicts into reports. Each folder imports only the folders that are listed after it.

To follow a report from the top, start at report.py in the folder above, or at comparison_report/comparison_reporter.py.

comparison_report/  the reports of `pdmd compare`, and the students' rows in the table of `pdmd bench`
verdict/            the sentences and tables that explain a verdict, and the advice that follows it
result_report/      report.md, report.html and the terminal table of `pdmd bench`
formats/            HTML, Markdown, JUnit, charts and embedded media
templates/          the Jinja templates of the pages
"""
