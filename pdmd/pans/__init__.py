"""The test world `pans`: a camera that pans quickly over a landscape, and a small teacher of such clips.

grammar.py  its prompts, which name the scene and leave the speed open
world.py    its latents, and their true speed and blur
scenery.py  the landscapes
decoder.py  the fixed decoder from latents to pixels
reader.py   reads the scene and the camera's motion from pixels
teacher.py  the teacher, a FlowModel, and the program that trains it
"""
