"""Exports a student for other programs.

formats.py      checks the request and chooses the format
pipeline.py     a diffusers pipeline
lora.py         LoRA files
onnx_graphs.py  ONNX graphs
stored.py       reads a student without loading its weights
"""
