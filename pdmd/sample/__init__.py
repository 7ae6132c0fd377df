"""Generates samples from any model, for `pdmd sample`, the benchmark and Python programs. README.md is the map."""

from pdmd.sample.load import load_model, load_source
from pdmd.sample.model import Model, check_finite, unread_text
from pdmd.sample.samplers import WARM_UP_STEPS, Guided, PredictorCorrector, Sampler, Student
from pdmd.teachers.solvers import expert_flow, guided_flow, noise

__all__ = ["guided_flow", "load_model", "noise"]
