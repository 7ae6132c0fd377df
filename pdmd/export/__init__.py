"""Exports a student for other programs, as `pdmd export` does.

formats.py      checks the request, chooses the format and writes the folder; start here
pipeline.py     the export as a diffusers pipeline
lora.py         the export as LoRA files
onnx_graphs.py  the export as ONNX graphs
caveats.py      names the programs that cannot run the export, and refuses to lose experts
stored.py       reads a student and its base model without loading their weights
"""
