"""Compares 4-step students of tests/support/tiny_sd with their teacher's own 4 steps, and draws their samples.

    python -m tests.scripts.tiny_sd_student PICTURE RUN [RUN ...]

All models get the same noise and the same prompts, on which neither the teacher nor a student was trained. The
teacher is sampled by diffusers alone. The distance is the RMS difference from its 40 steps, in levels of 255.
"""

import sys
from collections.abc import Collection
from pathlib import Path
from typing import Any

import pdmd  # noqa: F401  # isort: skip  # diffusers needs it for torchvision

import numpy as np
import torch
from diffusers import DDIMScheduler, DPMSolverMultistepScheduler, PNDMScheduler, StableDiffusionPipeline
from scipy.stats import ttest_rel

from pdmd.media import image_grid, write_png
from pdmd.sample import load_model, noise
from pdmd.sprites import grammar, reader, world

TEACHER = Path(__file__).parents[1] / "support" / "tiny_sd"
PROMPTS, SHOWN = 512, 12
REFERENCE, EULER = "teacher, 40 Euler steps", "teacher, 4 Euler steps"
UNGUIDED = "teacher, 4 Euler steps without guidance"
#: How the teacher is sampled: the scheduler, the steps and the guidance. DDIM's steps are Euler's.
BASELINES = {
    REFERENCE: (DDIMScheduler, 40, 3.0),
    UNGUIDED: (DDIMScheduler, 4, 1.0),
    "teacher, 4 steps of its own PNDM": (PNDMScheduler, 4, 3.0),
    EULER: (DDIMScheduler, 4, 3.0),
    "teacher, 4 steps of DPM-Solver++": (DPMSolverMultistepScheduler, 4, 3.0),
}


def held_out_prompts() -> list[str]:
    rng, prompts = np.random.default_rng(0), []
    while len(prompts) < PROMPTS:
        factors = world.sample_scene(rng).factors
        text = grammar.prompt({name: factors[name] for name in world.IMAGE_FACTORS if rng.random() < 0.8})
        if grammar.held_out(text):
            prompts.append(text)
    return prompts


def teacher_images(prompts: list[str], z: torch.Tensor, scheduler: Any, steps: int, guidance: float) -> np.ndarray:
    """uint8 (n, H, W, 3). Except for PNDM, the steps start at the last timestep, as the student's do."""
    pipeline = StableDiffusionPipeline.from_pretrained(TEACHER, dtype=torch.float32)
    pipeline.set_progress_bar_config(disable=True)
    if scheduler is not PNDMScheduler:
        options = {"timestep_spacing": "trailing", "clip_sample": False, "set_alpha_to_one": True}
        pipeline.scheduler = scheduler.from_config(dict(pipeline.scheduler.config) | options, **options)
    images = pipeline(prompts, num_inference_steps=steps, guidance_scale=guidance, latents=z, output_type="np").images
    return (255 * images).round().astype(np.uint8)


def measure(runs: dict[str, Path]) -> tuple[dict[str, np.ndarray], dict[str, np.ndarray], dict[str, np.ndarray]]:
    """Each model's images, their fidelities, and their distances from the reference. `runs` names the students."""
    students, prompts = {name: load_model(str(run)) for name, run in runs.items()}, held_out_prompts()
    z = noise(next(iter(students.values())).teacher, range(PROMPTS), 1)
    images = {name: teacher_images(prompts, z, *sampling) for name, sampling in BASELINES.items()}
    for name, student in students.items():
        images[name] = student.generate(prompts, range(PROMPTS))[:, 0]
    fidelities, distances = {}, {}
    for name, pixels in images.items():
        pairs = zip(prompts, pixels, strict=True)
        fidelities[name] = np.array([reader.fidelity(grammar.parse(text), reader.read(x[None])) for text, x in pairs])
        distances[name] = np.sqrt(((pixels.astype(float) - images[REFERENCE]) ** 2).mean((1, 2, 3)))
    return images, fidelities, distances


def lead(values: dict[str, np.ndarray], student: str, other: str, digits: int) -> str:
    """A student's mean less another model's, with its 95 % interval over prompts."""
    if other == student:
        return ""
    low, high = ttest_rel(values[student], values[other], nan_policy="omit").confidence_interval()
    return f"{np.nanmean(values[student] - values[other]):+.{digits}f} ({low:+.{digits}f} to {high:+.{digits}f})"


def print_table(title: str, values: dict[str, np.ndarray], students: Collection[str], digits: int) -> None:
    print(f"| model | {title} | {' | '.join(f'{student} less this' for student in students)} |")
    print("|---" * (2 + len(students)) + "|")
    for name in values:
        leads = [lead(values, student, name, digits) for student in students]
        print(f"| {name} | {np.nanmean(values[name]):.{digits}f} | {' | '.join(leads)} |")
    print()


def main(picture: Path, *folders: Path) -> None:
    runs = {f"`{folder.name}`": folder for folder in folders}
    images, fidelities, distances = measure(runs)
    print_table("fidelity", fidelities, runs, digits=3)
    print_table("distance", distances, runs, digits=1)
    shown = [image for name in (UNGUIDED, EULER, *runs, REFERENCE) for image in images[name][:SHOWN]]
    write_png(picture, image_grid(shown, SHOWN, scale=1))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
