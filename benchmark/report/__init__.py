"""Results -> reports for people.

answer.py     the sentence that the report of a single result begins with
terminal.py   a result in the terminal
markdown.py   report.md, of one result or of several
pictures.py   the picture in report.md
plain_faults.py  the faults that samples show by themselves
page.py       report.html: which samples it shows, and its numbers
charts.py     axes and bars of the page's charts
paper.py      the paper's numbers, and what stands in for its metrics
exhibits.py   samples as a page shows them: embedded or linked, with their motion as colour
history.py    results over time
markup.py     templates (*.j2) -> HTML that is safe to open
"""
