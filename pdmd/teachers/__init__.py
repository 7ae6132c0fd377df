"""Teachers, and their students on the disk.

interface        what the trainer needs of a teacher
load             loads a teacher or a student by its name, and saves a student
mixture          the teacher `mixture`
ddpm             unconditional U-Nets, with ddpm_schedule.py and ddpm_students.py; all other teachers take prompts:
pipeline         what these have in common; running.py has its networks, images.py what teachers of images share
wan, z_image ... a family each; families.py lists them and loads their pipelines
embeddings       encoded prompts, on the disk
lora             adapters in training
fine_tune        LoRA files of one's own, merged into a teacher

names            what a model's name means: an embedded teacher, a folder or a hub id
pipeline_folder  diffusers' files in a model's folder, here or on the hub
model_files      pdmd's own files there: student.json and pdmd.json
published        the published models, known without a download
students         writes and reads a student's folder; card.py has its model card, programs.py files for other programs
"""

from pdmd.teachers.interface import (
    EMBEDDED,
    UNCONDITIONAL,
    Compute,
    Cond,
    Guidance,
    Lora,
    Pictured,
    Prompts,
    Teacher,
    check_device,
    compute_in,
    expert_at,
    faster_dtype,
)
from pdmd.teachers.load import load_teacher
