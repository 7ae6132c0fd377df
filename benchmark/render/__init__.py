"""The details of report.py: words, tables, plots and pages. markup.py renders the templates/ to safe HTML.

One result, or several:

summary.py              the sentence that the report of a single result begins with
overview.py             the table of several models; overview_rows.py fills it, and overview_notes.py has its notes
terminal.py             results in the terminal
markdown.py             report.md; pictures.py draws its picture
results_page.py         report.html; opening.py chooses the samples on its first screen
visible_artefacts.py    the table of each model's artefacts
paper.py                the paper's numbers, and what stands in for its metrics
history.py              results over time; checkpoint_order.py finds the checkpoints among them

A comparison:

reporter.py             the five formats of any comparison; findings.py and junit.py write them
comparison_reporter.py  what these formats say of a comparison of prompts
headline.py             its verdict in at most 25 words; figures.py words the figure that decides it
causes.py               which failure the headline and the advice are about
words.py                a sentence for each metric, and the notes
answer.py               what a student keeps, as shares of its base
tables.py               the rows that decide; artefact_table.py has the counts of artefacts
next_step.py            what to do next, with remedies.py, more_seeds.py and sampling.py
comparison_page.py      what only its page shows, and a cell of a notebook
base_ids.py             a student's samples under the ids of their partners
blind_page.py           a page on which people vote

Parts of pages:

exhibits.py             samples, inline or linked, with their motion as colour
charts.py               axes, bars and histograms
tradeoff.py, flow_plot.py, time_plot.py, decay_plot.py    the plots
"""
