"""Loads teachers, and saves and loads their students. README.md is the map of this folder."""

from pdmd.plan import expert_at
from pdmd.protocol import Cond
from pdmd.teachers.input_images import References
from pdmd.teachers.interface import (
    EMBEDDED,
    MIXTURE,
    MODULE,
    PIPELINE,
    UNCONDITIONAL,
    Compute,
    Guidance,
    Lora,
    Prompts,
    Teacher,
    check_device,
    compute_in,
    faster_dtype,
)
from pdmd.teachers.load import load_teacher
