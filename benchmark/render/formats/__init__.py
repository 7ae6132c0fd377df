"""The output formats that all reports share. These files know how to write a report, but not what it says.

reporter.py        writes a comparison for the terminal, and as Markdown, JUnit XML, JSON and HTML. Start here
findings.py        lays out a comparison's sentences and table, for the terminal and as Markdown
markup.py          renders the templates to safe HTML
markdown_text.py   escapes text for Markdown, and writes tables
public_text.py     removes the paths of this machine from text that people publish
latex_text.py      escapes text for LaTeX
embedded_media.py  puts samples into a page of limited size, with their motion as colour
subject_overlay.py tints what counts as a subject in a few frames of a clip
charts.py          computes axes, bar charts, histograms and plots over time, and formats numbers
flow_plot.py       computes the plot of each model's optical flow against the base's
"""
