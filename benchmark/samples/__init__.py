"""Reads folders of samples, whether pdmd or any other tool generated them.

The benchmark only measures files, so everything about what people's files look like is in this folder. A command reads
each folder once, into an inventory that says of every file whether it is a sample, a frame of a sample, or left out:

folder.py            the entry point: reads a folder, and answers what a command asks about it
listing.py           walks the folder, and says which files are images or videos
recorded.py          if a manifest lists the samples, it decides what each file is
clips_and_images.py  otherwise these rules decide, such as "an image with a video's name is its preview"
grids_and_copies.py  the rule among them that compares pixels
inventory.py         the outcome, with all the reasons for leaving a file out
matching/            finds the prompt and the seed of each sample, and its partner in another folder
sample_folder.py     the matched samples and the record of how they were made; scoring reads nothing else
record.py            that record, as typed fields

The other files describe single samples:

manifest.py          a Sample, and its line in manifest.jsonl
black.py             recognises the black images that safety checkers save
frame_format.py      which sizes and frame rates can be compared, and how to convert the others
preview.py           the few frames of a clip that reports show
spool.py             keeps such frames on disk, from scoring until the reports are written
rounds.py            the prompts of each round of --until-decided, and the round's share of the error rates
speed.py             what a sample cost, and the speed-up between two models

A folder's record is its generation.json, which says which model, suite and prompts made the samples. A sample's `id` is
the id of its prompt, so the samples of one prompt share their id and differ in their seed.
"""
