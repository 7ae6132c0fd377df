"""Where a model comes from, before any weights are loaded.

names.py            resolves a name: a built-in teacher, a folder or a hub id
pipeline_folder.py  diffusers' files in a model's folder, locally or on the hub
model_files.py      pdmd's own files in that folder: student.json and pdmd.json
published.py        the configurations and sampling settings of the published models
"""
