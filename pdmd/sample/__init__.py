"""Sampling, for `pdmd sample`, for the benchmark and for programs. Start at load.py.

load.py       loads any model by its name
resolve.py    decides how it is sampled, from all sources of settings
samplers.py   a teacher with CFG in many steps, a student in a few
schedule.py   the timesteps and the guidance that a network got
foreign/      the models that pdmd did not train, as their official implementations sample them
stopwatch.py  times the text encoder, the denoising steps and the decoder
modes.py      how samples of the teacher `mixture` spread over its modes
"""

from pdmd.sample.load import load_model, load_source
from pdmd.sample.samplers import (
    WARM_UP_STEPS,
    Guided,
    Model,
    PredictorCorrector,
    Sampler,
    Student,
    check_finite,
    unread_text,
)
from pdmd.teachers.solvers import expert_flow, guided_flow, noise

__all__ = ["guided_flow", "load_model", "noise"]
