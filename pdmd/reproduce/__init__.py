"""`pdmd reproduce`: tests the paper's claims on the built-in models. The command is in command.py.

tables         the tables as data: which variants are compared, and which should lead
make_table     chooses learning rates, trains and measures the missing students, and writes one table
students       how a student is trained
model_results  measures the students and the base model, and caches the results in committed files
readings       what the table `freeze` keeps of each clip and student
verdict        when an ordering holds; pure functions
paper_page     a table's Markdown page, its CSV file, and its row in README.md

sections, freeze        additional sections of single tables
one_dimension, modes    the two tables that train no students of `sprites`
three_methods           the tables `three-methods` and `paper-baselines`, by protocols that were fixed in advance
replicates              their students and their measurements
fast_motion             the table `fast-motion`, on the teacher `pans`; the files pans_* are its parts
pans_spread             the measures of diversity on `pans`, for tests/scripts/pans_diversity.py
"""
