"""The tables on the built-in teacher `sprites`. Open make_table.py first.

The tables that ../tables.py defines as data:
make_table.py     chooses learning rates, trains and measures the missing students, and writes one table
model_results.py  measures the students and their teacher, and saves the results
sections.py       additional sections of single tables
freeze.py         the additional section of the table `freeze`
readings.py       what the table `freeze` keeps of each clip and student

The tables `three-methods` and `paper-baselines`, by protocols that were fixed in advance:
three_methods.py  writes the pages
replicates.py     trains and measures their students
"""
