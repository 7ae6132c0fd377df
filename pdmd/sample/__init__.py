"""Generates samples from any model, for `pdmd sample`, for the benchmark and for Python programs. Start at load.py.

load.py          loads any model by its name
resolve.py       decides how a model is sampled, from the options, the pdmd.json files and the LoRAs
expert_files.py  the same for a student whose experts are given as LoRA files
added_loras.py   decides which networks get a LoRA on top of a student, such as a style
model.py         what the benchmark needs from anything that makes samples
base_sampler.py  the way from prompts and seeds to pixels, which the next two share
guided.py        samples a teacher with CFG in many steps
student.py       samples a student in a few steps
samplers.py      offers the names of these four files in one place
foreign/         samples the models that pdmd did not train, as their official implementations do
schedule.py      describes the timesteps and the guidance that a network really got
stopwatch.py     times the text encoder, the denoising steps and the decoder
modes.py         measures and plots how samples of the toy teacher `mixture` spread over its modes
"""

from pdmd.sample.load import load_model, load_source
from pdmd.sample.model import Model, check_finite, unread_text
from pdmd.sample.samplers import WARM_UP_STEPS, Guided, PredictorCorrector, Sampler, Student
from pdmd.teachers.solvers import expert_flow, guided_flow, noise

__all__ = ["guided_flow", "load_model", "noise"]
