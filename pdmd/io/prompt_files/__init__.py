"""Reads prompts for training and for the benchmark, from the many kinds of file in which people keep them.

prompt_file.py      picks the reader for a file or a folder, and reads text and JSON; start here
prompt_table.py     reads CSV, TSV and Parquet
caption_folder.py   reads a folder with a caption beside each clip
foreign_prompts.py  separates a prompt from the options, tags and file names that other programs write around it
image_columns.py    finds the columns that name a prompt's images
prompt_set.py       the prompts of a benchmark, with their ids
prompt_summary.py   the summary of its prompts that a run logs
"""
