"""Saves and loads a student's folder.

pipeline_students.py  students of pipelines: a diffusers folder, or LoRA files
pipeline_start.py     initialises them from another student (`start_from`)
ddpm_students.py      students of unconditional U-Nets
model_card.py         the folder's README.md
other_programs.py     files and instructions for diffusers, ComfyUI and LightX2V
"""
