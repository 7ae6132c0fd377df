"""Offers pdmd's own samplers, and the checks that they share, in one place."""

from pdmd.sample.base_sampler import Sampler, speed_up_decoder
from pdmd.sample.guided import WARM_UP_STEPS, Guided, PredictorCorrector, guided_settings
from pdmd.sample.model import OFFLOADED, Model, check_finite, unread_text, warn_of_shape
from pdmd.sample.student import Student, student_settings

__all__ = [
    "OFFLOADED",
    "WARM_UP_STEPS",
    "Guided",
    "Model",
    "PredictorCorrector",
    "Sampler",
    "Student",
    "check_finite",
    "guided_settings",
    "speed_up_decoder",
    "student_settings",
    "unread_text",
    "warn_of_shape",
]
