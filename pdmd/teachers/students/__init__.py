"""Writes and reads the folder of a trained student. Start with pipeline_students.py.

pipeline_students.py  saves and loads students of pipelines, as a diffusers folder or as LoRA files
pipeline_start.py     initialises a new student of a pipeline from another model (the setting `start_from`)
ddpm_students.py      saves, loads and initialises students of unconditional U-Nets
module_students.py    does the same for the students of a user's own nn.Module
model_card.py         writes the folder's README.md
publishing.py         keeps the user's paths and tokens out of the folder
other_programs.py     the files and instructions with which diffusers, ComfyUI and LightX2V run a LoRA student
lora_formats.py       writes an expert's LoRA in the layer names of each program
comfyui.py            decides what ComfyUI gets of a student, and explains it in the model card
comfyui_workflow.py   builds ComfyUI's workflow
comfyui_models.py     the layer names, files and nodes of each model in ComfyUI
"""
