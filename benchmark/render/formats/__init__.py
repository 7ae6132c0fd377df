"""The output formats that all reports share. These files know how to write a report, but not what it says.

Start at reporter.py.

reporter.py        writes a comparison in five formats: the terminal, Markdown, JUnit XML, JSON and an HTML page
findings.py        lays out a comparison's sentences and table, for the terminal and as Markdown
junit.py           writes checks as JUnit XML
markup.py          renders the templates to safe HTML
markdown_text.py   escapes text for Markdown, and writes tables
latex_text.py      escapes text for LaTeX
embedded_media.py  puts samples into a page of limited size, with their motion as colour
charts.py          computes axes, bar charts and histograms, and formats numbers
flow_plot.py       computes the plot of each model's optical flow against the base's
time_plot.py       computes a plot of values over the time of a clip
"""
