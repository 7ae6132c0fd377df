"""The generic teacher, for any unmodified ("stock") pipeline of diffusers that has no model family of its own.

pdmd does not know how such a pipeline conditions and guides its network. So it lets the pipeline's own sampling loop
compute each velocity, and checks beforehand that this gives the pipeline's steps. Open teacher.py first, then loop.py.

These terms are used throughout the package:

loop       one way to call the pipeline, rigged to compute a single step at a latent of our choice. The guided loop
           computes the teacher's velocity, and the unguided loop that of the student and the critic
network    the function that a loop calls in place of the pipeline's denoiser
passes     how many samples go through the denoiser in one step: two with classifier-free guidance, one without
survey     both loops, and what trial runs have shown about the pipeline, such as the size of its samples
recording  what the pipeline's encoders returned for a prompt. It is replayed, so that they need not stay loaded
condition  a prompt and its image, with a recording for each loop

teacher.py       the teacher, which ties the other files together
family.py        finds the parts of a pipeline, and refuses a pipeline that cannot be a teacher
loop.py          calls the pipeline with a scripted scheduler, to get one velocity or to decode
batches.py       sends the samples of a batch through the network together
joining.py       joins the arguments of their calls, and splits the output
noise_levels.py  translates between the pipeline's scheduler and pdmd's flow
arguments.py     translates pdmd's settings into the arguments of the pipeline's call
recording.py     records what the pipeline's encoders return, and replays it without them
conditions.py    a batch of recorded prompts, and its form in the cache
prompts.py       encodes prompts through that cache
tiles.py         decides when the autoencoder decodes in tiles
survey.py        finds out the size of the samples, and how to turn guidance off
proof.py         checks the teacher against the pipeline, step by step
untouched.py     compares the teacher with the pipeline's own scheduler and precision
unused.py        finds the settings that have no effect
calls.py         compares the network's arguments, for proof.py, untouched.py and unused.py
refusal.py       the error for a pipeline that fails any of these checks
"""
