"""Samples third-party models, which pdmd did not train, like their official implementations.

choice           which settings a model gets, and whether its pipeline is called
pipeline_model   a diffusers pipeline, called unchanged
function_model   the user's own function
loading          reads a pipeline's parts; `modular` finds those of a modular pipeline
noise            gives a pipeline the noise of its students
student_lora     LoRA files that say in their header how pdmd trained them
schedulers       another scheduler, and fixed timesteps
fastwan          FastVideo's way to sample, which diffusers lacks
meter            counts and times a pipeline's network calls
words            how a model is sampled, in a few words
"""
