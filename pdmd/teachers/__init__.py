"""Loads teachers, and saves and loads their students.

interface.py      what a run and the sampler need from a teacher, in addition to pdmd/protocol.py
load.py           loads a teacher or a student by name, and saves and starts students
family.py         what load.py asks of each kind of model
load_pipeline.py  loads diffusers pipelines, and has the table of families
load_empty.py     loads them without weights, for exports and estimates
load_planned.py   the teacher of a dry run, which needs no files for a published model
fine_tune.py      merges the user's own LoRA files into a teacher
adapter_files.py  reads such a file as changes of parameters
layer_names.py    finds the layers that it names; original_names.py has the makers' names of some networks
solvers.py        the noise of a seed, and the Euler steps of a teacher and of a student
prompt_text.py    warnings about prompts that are cut, or that have a web UI's weights
compat.py         what programs and runs of earlier versions need; earlier_members.py keeps renamed members working
families/         one file for each model family
runtime/          precision, offloading, gradient checkpointing, LoRA adapters, the cache of prompt embeddings
sources/          model names, folders and the hub, before any weights are loaded
students/         a student's folder, its model card, and its files for other programs
"""

from pdmd.plan import expert_at
from pdmd.protocol import Cond
from pdmd.teachers.compat import Pictured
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
    References,
    Teacher,
    check_device,
    compute_in,
    faster_dtype,
)
from pdmd.teachers.load import load_teacher
