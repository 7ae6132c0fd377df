"""The output formats that all reports share. Start at reporter.py.

reporter.py        writes a comparison in five formats, with findings.py and junit.py
markup.py          renders the templates to safe HTML
markdown_text.py   escapes text for Markdown, and writes tables
embedded_media.py  puts samples into a page, with their motion as colour
charts.py          axes, bars and histograms; flow_plot.py and time_plot.py draw plots
"""
