"""The test world `sprites`, coloured shapes that move, and its built-in teachers.

A program can read what a clip of this world shows, so prompt accuracy, diversity and motion are known exactly. General
code reaches the world through pdmd/domains/sprites.py. Open world.py first.

world.py          draws random scenes, and renders them
grammar.py        writes and parses prompts
reader.py         reads the factors of a scene from pixels
frame_encoder.py  a small network that embeds frames
teacher/          the built-in teacher for text to video, as a diffusers folder
teacher_i2v/      the same for image to video
"""

from pathlib import Path

ENCODER = Path(__file__).with_name("encoder.safetensors")  # the weights of frame_encoder.py
