"""Samples the models that pdmd did not train, as their official implementations do. Start at pipeline_model.py.

"Levels" are timesteps or sigmas that the settings list one by one.

pipeline_model.py   a diffusers pipeline as a model, which is called unchanged
pipeline_loader.py  loads such a model, and completes its settings
function_model.py   the user's own function as a model
choice.py           chooses between a pipeline's own loop and pdmd's Euler steps, and interprets the call's arguments
loading.py          reads a pipeline's parts, and puts them on a device
modular.py          builds a modular pipeline, and finds its parts
noise.py            gives a pipeline the starting noise of its students
schedulers.py       gives a pipeline another scheduler, or another time shift
levels.py           makes a pipeline sample at stated timesteps or sigmas
fastwan.py          FastVideo's way to sample FastWan, which diffusers lacks
meter.py            counts and times a pipeline's network calls, and notes their timesteps
differences.py      finds the settings that a pipeline has not followed
"""
