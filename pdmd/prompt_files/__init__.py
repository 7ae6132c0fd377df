"""Prompts as people keep them. Start with prompt_file.py, which picks the reader for a file or a folder.

prompt_table.py     CSV and other tables
caption_folder.py   a caption beside each clip
foreign_prompts.py  the files of other trainers, and formats that are refused
image_columns.py    the columns that name a prompt's images
prompt_set.py       the prompts of a benchmark, with their ids
prompt_summary.py   the summary of its prompts that a run logs
compat.py           how earlier versions read these files, for resumed runs
"""
