"""Step 5: put a Comparison into words. All formats share them.

words.py            `say`: the headline, a sentence for each metric, the cells of tables
next_step.py        what to do about a failed or undecided comparison
formats.py          the terminal, Markdown, JUnit XML and JSON
comparison_page.py  a page for a browser, and a cell of a notebook
"""
