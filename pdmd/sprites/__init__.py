"""The built-in test world, coloured shapes that move, and its teachers.

world.py          scenes, their pixels and their true optical flow
grammar.py        prompts
reader.py         reads the factors of a scene from pixels
frame_encoder.py  a small network that embeds frames
teacher*/         the built-in teachers, as diffusers folders
"""

from pathlib import Path

ENCODER = Path(__file__).with_name("encoder.safetensors")  # the weights of frame_encoder.py
