"""Reads adapter files from outside a run, such as a style LoRA, and merges them into a model. Start with fine_tune.py.

fine_tune.py       merges the files into a teacher, or into a model that is sampled
lora_routing.py    decides which of two transformers gets which file
adapter_files.py   reads a file as changes of parameters, and decides its scale
adapter_report.py  tells the user the file's rank and scale
layer_names.py     finds the parameters that the file's layer names stand for
original_names.py  the layer names in the original code of Stable Diffusion, FLUX.1, SD3 and HunyuanVideo
student_header.py  reads the header that pdmd writes into the LoRA files of its students

The adapters that pdmd trains are in ../runtime/lora.py.
"""
