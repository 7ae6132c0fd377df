"""`pdmd reproduce TABLE`, which tests the claims of the Phased DMD paper on pdmd's small built-in teachers.

A table is one experiment: it trains students, measures them, and writes a Markdown page with its verdicts. The
measurements are saved and committed in reports/paper/results, so a page can be redrawn without training.

    row        a model that a table compares: the teacher, or a method with settings, with a student per training seed
    part       one comparison of a table: some rows, on one kind of samples
    claim      which of two rows should be better, such as "phased > sgts"
    ordering   the test of a claim on one metric
    lead       by how much a claim's first row beats the second; for flow it is a difference of logarithms
    fidelity   prompt accuracy: how well samples show what their prompts ask for
    replicate  one repetition of a whole experiment, with its own training seed and its own sampling noise

Open command.py first, which chooses among the four groups below.

The main table, `fast-motion`, on the teacher `pans`:
fast_motion.py    writes the page
pans_protocol.py  which students are compared, and how their learning rates are chosen
pans_trials.py    trains and measures them
pans_worlds.py    the teacher and its variants
pans_pictures.py  the plots and the animation
pans_spread.py    the measures of diversity on `pans`, for tests/scripts/pans_diversity.py

The tables `three-methods` and `paper-baselines`, on `sprites`, by protocols that were fixed in advance:
three_methods.py  writes the pages
replicates.py     trains and measures their students

The other tables on `sprites`, which are defined as data:
tables.py         which variants each table compares, and which variant should lead
make_table.py     chooses learning rates, trains and measures the missing students, and writes one table
sections.py       additional sections of single tables
freeze.py         the additional section of the table `freeze`
readings.py       what the table `freeze` keeps of each clip and student

The two tables on mixtures of points or Gaussians:
one_dimension.py  `figure2`, the critic's target in one dimension
modes.py          `modes`, how well each method preserves the weights of modes

The groups share these modules:
students.py       the command's options, and how a student is trained
model_results.py  measures the students and their teacher, and saves the results
saved_lines.py    reads and writes the files of saved results
verdict.py        the statistical tests of whether one model leads another; pure functions
paper_page.py     a table's Markdown page, its CSV file, and its row in README.md
"""
