"""Finds out where a model comes from and what it is, before any weights are loaded. Start with model_source.py.

Terms of this package:
alias      a folder with only a pdmd.json, which names another model as `base` and changes that model's settings
layer      the settings that one origin states, such as the command line or a pdmd.json
pin        owner/name@commit. Runs and students record the pin of their teacher, to find the same weights again
published  a well-known model, such as Wan2.1, whose architecture and default settings are in the table PUBLISHED
public     a few-step model or LoRA that others have published, and whose official settings pdmd knows

From a name to a model:
model_source.py         resolves a model's name into a `ModelSource`, which the loaders and the commands take
aliases.py              reads a pdmd.json that names another model as its base
name_checks.py          refuses a name that cannot be a model, and suggests others
built_in.py             the names of the built-in teachers
run_layout.py           where a training run keeps its student and its checkpoints
moved_files.py          finds the files that a run or a student has recorded, after they have moved
recorded_loras.py       reads how a run or a student has merged its teacher's LoRA files
download.py             downloads the small files of a model on the hub, such as its configurations

A model's folder:
pipeline_folder.py      diffusers' files in the folder: which of them are loaded, and their checksums
model_files.py          pdmd's own files in the folder: student.json and pdmd.json
kinds.py                what kind of model a pipeline is, judged by its classes
ti2v.py                 lets Wan2.2 TI2V-5B start from an image
licence.py              reads the licence that the folder states

Safetensors files:
single_file.py          converts a Stable Diffusion checkpoint in a single file to a folder
checkpoint_sampling.py  reads how such a checkpoint must be sampled
lost_tensors.py         finds the tensors that the conversion has left out
headers.py              reads what a file's header says about its tensors and its training
quantised.py            multiplies 8-bit weights by their scales
student_header.py       reads the header of a student's LoRA file: its steps, and its transformer

How a model is sampled:
sampling.py             the settings that only sampling follows, and LoRA files on the disk or the hub
sampling_settings.py    what was requested for a model, and the complete settings with which it runs
settings_in_words.py    describes those settings, with the origin of each value
published.py            the architectures and official sampling settings of published teachers
public_students.py      how the makers of published few-step models sample them
"""
