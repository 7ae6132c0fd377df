"""Works out which sample of a folder belongs to which prompt and seed, whichever tool named the files.

prompts.py        matches one folder to a suite's prompts. Start here
named_prompts.py  its way for names that contain the id or the text of a known prompt
name_pattern.py   its way for a pattern that the user gives with --names
pairing.py        pairs the samples of two folders with each other
name_labels.py    if no prompt is known: reads each file's prompt and seed from its name
name_rule.py      decides for it which numbers in a name identify the prompt
name_columns.py   reads a folder's names as a table, for that rule
file_names.py     splits a file name into words and numbers, for all of the above
"""
