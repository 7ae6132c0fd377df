"""The HTML page of a report, for one model, for a comparison or for several models. Start at report_page.py.

The "opening" is the group of samples right below the verdict. It shows the verdict's cause, if samples can show it.

report_page.py   puts the page together: the verdict, the opening, the metrics, and the table of all prompts
opening.py       chooses the opening's samples
prompt_table.py  the rows and columns of the table
prompts.py       the scenes that its rows open, and which of their samples are embedded
scenes.py        a scene: all models' samples of one prompt. The opening is a scene, and each row opens one
tiles.py         a tile: one sample in a scene, which is embedded in the page or linked to its file
strips.py        the frames below the opening's clips, which show decay or what counts as a moving subject
plots.py         the plot of the intervals, and the chart of decay
notebook.py      the short view of a comparison in a notebook

In ../templates, report.html.j2 lays the page out, player.js plays a scene, and prompts.js sorts and filters the table.
"""
