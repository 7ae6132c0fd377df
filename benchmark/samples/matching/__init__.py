"""Works out which file of a sample folder belongs to which prompt and seed, whichever tool named the files.

Start with prompts.py, which matches one folder to a list of prompts. Then read pairing.py, which pairs the files of two
folders with each other.

prompts.py            matches a folder to a suite's prompts, by its manifest or by its file names
named_prompts.py      looks up file names that contain the id or the text of a known prompt
name_pattern.py       reads file names by the pattern that the user gives with --names
pairing.py            builds the table of file, prompt and seed, for one folder or for two together
units.py              groups a folder's samples by prompt, for pairing
unit_pairs.py         finds the partner of each such unit

If no prompt is known, the names themselves have to show which files belong together:

name_rule.py          decides whether a number in a file name identifies the prompt, is a seed, or means nothing
name_disagreement.py  its rule on numbers that differ between two folders
name_groups.py        its rules on numbers that are not needed, or that count a prompt's samples
name_columns.py       finds the positions at which a folder's file names have numbers
name_sides.py         holds the state of one folder while its names are interpreted
name_labels.py        turns the outcome into a label for each file, and into the log line "names: ..."

Both ways use these helpers:

file_names.py         splits a file name into words and numbers
text_index.py         looks items up by a text, or by the beginning of a text

These two names show the terms of this folder:

    rank0_a_red_fox-0.png        rank0 | a red fox | 0
    rank1_two_dogs-1.png         rank1 | two dogs  | 1

name         a file's whole path within its folder. The file's own name is the last part of that path
number       any word with a digit in it
column       a position at which most names of a folder have a number, here the first and the last
key          what is left of a name without the ignored columns, such as "aredfox". Equal keys mean the same prompt
group        the files of a folder that have the same key
marked seed  a number that the name itself calls a seed, as in cat_seed42.png. It is never part of a key
side         one of the two folders of a comparison. A file's partner has the same key on the other side
known texts  the ids and texts of a folder's prompts, where a manifest or a suite states them
"""
