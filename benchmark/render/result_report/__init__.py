"""The reports of one result, or of several results side by side. Start at results_page.py.

results_page.py       report.html; featured_samples.py chooses its first samples, and tradeoff_plot.py draws its plot
markdown.py           report.md; contact_sheet.py draws its picture
terminal.py           the table in the terminal
overview.py           the table of several models
summary.py            the first sentence of a single result's report
visible_artefacts.py  the table of each model's artefacts
paper.py              the paper's numbers, and the metrics that stand in for the paper's
history.py            results over time; checkpoint_order.py finds the checkpoints among them
"""
