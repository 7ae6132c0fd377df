"""Reads folders of samples, whether pdmd or any other tool generated them. Start with sample_folder.py.

The benchmark only measures files, so everything about what people's files look like is in this folder.

sample_folder.py  a folder of samples and the record of how they were made; scoring reads nothing else
manifest.py       manifest.jsonl, the folder's list of samples
folder_files.py   which files in another tool's folder are images or videos
not_samples.py    which of these images are grids, copies or previews
unread_videos.py  measures or names the videos that lie among images
matching/         which of the remaining files belongs to which prompt and seed
black.py          recognises the black images that safety checkers save
frame_format.py   which sizes and frame rates can be compared, and how to convert the others
preview.py        the few frames of a clip that reports show
spool.py          keeps such frames on disk, from scoring until the reports are written
rounds.py         the prompts of each round of --until-decided, and the round's share of the error rates
speed.py          what a sample cost, and the speed-up between two models

A folder's record is its generation.json, which says which model, suite and prompts made the samples. A sample's `id` is
the id of its prompt, so the samples of one prompt share their id and differ in their seed.
"""
