"""Where a model comes from, before any weights are loaded.

model_source.py     resolves a name, once, into the record that everything else takes; start here
name_checks.py      refuses a name that cannot be a model, and suggests others
built_in.py         the names of the built-in teachers
run_layout.py       where a run keeps its student and its checkpoints
moved_files.py      finds the files that a run or a student has recorded, after they have moved
download.py         the small files of a model on the hub
pipeline_folder.py  diffusers' files in a model's folder: which are loaded, and their checksums
model_files.py      pdmd's own files in that folder: student.json and pdmd.json
kinds.py            what kind of model a pipeline is, by the names of its classes
licence.py          reads the licence that a model's folder states
single_file.py      a checkpoint in one file, converted to a folder; checkpoint_sampling.py reads how it is sampled
headers.py          what a .safetensors file says about its scales and its training
quantised.py        applies the scales of weights in eight bits
lost_tensors.py     finds what the conversion of a checkpoint has left out
sampling.py         the keys of a pdmd.json that only sampling follows, and LoRA files on the disk or the hub
sampling_record.py  how a model is sampled, with the origin of each value
student_header.py   what the LoRA file of a student says: its steps, and its transformer
public_students.py  how the makers of published few-step models sample them
published.py        the configurations and sampling settings of the published models
"""
