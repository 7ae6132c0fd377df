"""Samples third-party models, which pdmd did not train, like their official implementations.

choice           whether a pipeline is called, and what its arguments mean
pipeline_model   a diffusers pipeline, called unchanged
function_model   the user's own function
loading          reads a pipeline's parts; `modular` finds those of a modular pipeline
noise            gives a pipeline the noise of its students
schedulers       another scheduler, or another time shift
levels           stated timesteps and sigmas
fastwan          FastVideo's way to sample, which diffusers lacks
meter            counts and times a pipeline's network calls, and notes their timesteps
differences      the settings that a pipeline has not followed
"""
