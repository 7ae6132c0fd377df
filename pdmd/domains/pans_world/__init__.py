"""The test world `pans`: a camera that pans quickly over a landscape, and a small teacher of such clips.

The world shows how much motion a student loses, because a clip's true speed and blur can be read from its latents.
General code reaches it through pdmd/domains/pans.py. Open world.py first.

world.py    the latents, and their true speed and blur
grammar.py  the prompts, which name the scene and leave the speed open
scenery.py  the landscapes
decoder.py  the fixed decoder from latents to pixels
reader.py   reads the scene and the camera's motion from pixels
teacher.py  the teacher, a FlowModel, and the program that trains it
"""
