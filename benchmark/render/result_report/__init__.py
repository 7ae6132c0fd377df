"""The reports of a benchmark's results: of one model, or of several models side by side. Start at results_page.py.

results_page.py       report.html
prompt_choice.py      chooses the prompts whose samples a page shows
featured_samples.py   the samples at the top of a page
gallery.py            loads a page's samples, as many as it has room for
tradeoff_plot.py      the page's plots of what each model keeps against what it costs
markdown.py           report.md
contact_sheet.py      the picture in report.md
terminal.py           the tables in the terminal
fitted_table.py       fits the table of several models into the terminal's width
overview.py           the table of several models, which all three formats show
summary.py            the first sentence of a single result's report
visible_artefacts.py  the table of each model's artefacts
paper.py              the paper's numbers, and the metrics that stand in for the paper's
paper_table.py        table.csv and table.tex, the main table for a user's own paper
history.py            results over time, as a page and a plot
checkpoint_order.py   finds the checkpoints of training runs among the models of a history
"""
