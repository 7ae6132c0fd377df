"""Folders of samples. Models write them here, or any other tool has made them.

sample_folder.py a folder of samples with what made them; scoring reads nothing else
manifest.py      its list of samples
generate.py      prompts and seeds -> such a folder
timed.py         how long that takes
first_frames.py  the images that clips start from
matching.py      a folder of any tool -> its samples, by the suite's prompts
folder_files.py  which of its files are images or videos
file_names.py    a file's name as words and numbers
named_prompts.py names that have the id or the text of a known prompt
name_columns.py  where the names of a folder have numbers
name_sides.py    a folder while its names are read
name_rule.py     what these numbers mean: prompt, seed, or nothing
name_labels.py   the result: a label for each file, and the line "names: ..."
text_index.py    lookup by a text or by its beginning
table.py         which file belongs to which prompt and seed, in one folder or in two together
frame_format.py  sizes, lengths and frame rates that can be compared
glimpse.py       the few frames that pages show
"""
