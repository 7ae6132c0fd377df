"""Loads teachers, and saves and loads their students. Start with interface.py, and then read load.py.

These terms are used throughout the package:

family       the class that adapts one architecture, such as Wan, to the interface `Teacher`
stock        diffusers' own pipeline, unmodified. The "generic teacher" runs such a pipeline if it has no family
part         a component that a pipeline's model_index.json names, such as "vae" or "text_encoder"
denoiser     the part that is the pipeline's transformer or U-Net
experts      a teacher may have these too: Wan2.2 A14B has one transformer for high and one for low noise levels
grid         the N + 1 noise levels of N steps, from 1 (pure noise) down to 0
bounds       the noise levels at which one expert hands over to the next
base         here, the model that a LoRA applies to, and not the base of a comparison
identity     a dict of a model's checksums and settings, which runs and results record to recognise the model later
pdmd.json    an optional file in a model's folder that changes its default settings

interface.py        what a training run and the sampler need from a teacher, in addition to pdmd/protocol.py
load.py             loads a teacher or a student by name, saves students, and initialises them from other models
family.py           the four functions that load.py needs for each kind of model
load_pipeline.py    loads diffusers pipelines, and has the table of their families
load_empty.py       loads a pipeline without its weights, for exports and estimates
load_planned.py     builds the teacher of a dry run, which needs no files for a published model
fine_tune.py        merges the user's own LoRA files into a teacher, or into a model that is sampled
added_lora.py       merges such files on top of a student's experts, or of its teacher
adapter_files.py    reads such a file as changes of parameters, and decides its scale
adapter_report.py   tells the user the rank and the scale of such a file
layer_names.py      finds the parameters that the layer names in such a file stand for
original_names.py   the layer names in the original code of Stable Diffusion, FLUX.1 and SD3
device_advice.py    names an idle GPU, and a GPU that only emulates bfloat16
frame_rate.py       warns if the frame rate of a pipeline's clips is a guess
solvers.py          the noise of a seed, and the Euler steps of a teacher and of a student
input_images.py     the images that come with prompts, and a warning about their shapes
prompt_text.py      warns of prompts that are too long, or that use a web UI's syntax
compat.py           what programs and runs of earlier versions need
earlier_members.py  keeps the earlier names of a teacher's methods and attributes working
families/           one file for each model family
runtime/            precision, offloading, gradient checkpointing, LoRA adapters, the cache of prompt embeddings
sources/            model names, folders and the hub, before any weights are loaded
students/           a student's folder, its model card, and its files for other programs
"""

from pdmd.plan import expert_at
from pdmd.protocol import Cond
from pdmd.teachers.compat import Pictured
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
