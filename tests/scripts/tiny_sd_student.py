"""Compares a 4-step student of tests/support/tiny_sd with its teacher's own 4 steps, and draws their samples.

    python -m tests.scripts.tiny_sd_student RUN PICTURE

All models get the same noise and the same prompts, on which neither the teacher nor the student was trained. The
teacher is sampled by diffusers alone. The distance is the RMS difference from its 40 steps, in levels of 255.
"""

import sys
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
REFERENCE, STUDENT = "teacher, 40 Euler steps", "student, 4 steps"
#: How the teacher is sampled: the scheduler, the steps and the guidance. DDIM's steps are Euler's.
BASELINES = {
    REFERENCE: (DDIMScheduler, 40, 3.0),
    "teacher, 4 Euler steps without guidance": (DDIMScheduler, 4, 1.0),
    "teacher, 4 steps of its own PNDM": (PNDMScheduler, 4, 3.0),
    "teacher, 4 Euler steps": (DDIMScheduler, 4, 3.0),
    "teacher, 4 steps of DPM-Solver++": (DPMSolverMultistepScheduler, 4, 3.0),
}
PICTURE_ROWS = ("teacher, 4 Euler steps without guidance", "teacher, 4 Euler steps", STUDENT, REFERENCE)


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


def measure(run: Path) -> tuple[dict[str, np.ndarray], dict[str, np.ndarray], dict[str, np.ndarray]]:
    """Each model's images, their fidelities, and their distances from the reference."""
    student, prompts = load_model(str(run)), held_out_prompts()
    z = noise(student.teacher, range(PROMPTS), 1)
    images = {name: teacher_images(prompts, z, *sampling) for name, sampling in BASELINES.items()}
    images[STUDENT] = student.generate(prompts, range(PROMPTS))[:, 0]
    fidelities, distances = {}, {}
    for name, pixels in images.items():
        pairs = zip(prompts, pixels, strict=True)
        fidelities[name] = np.array([reader.fidelity(grammar.parse(text), reader.read(x[None])) for text, x in pairs])
        distances[name] = np.sqrt(((pixels.astype(float) - images[REFERENCE]) ** 2).mean((1, 2, 3)))
    return images, fidelities, distances


def lead(values: dict[str, np.ndarray], name: str, digits: int) -> str:
    """The student's mean less another model's, with its 95 % interval over prompts."""
    if name == STUDENT:
        return ""
    low, high = ttest_rel(values[STUDENT], values[name], nan_policy="omit").confidence_interval()
    return f"{np.nanmean(values[STUDENT] - values[name]):+.{digits}f} ({low:+.{digits}f} to {high:+.{digits}f})"


def main(run: Path, picture: Path) -> None:
    images, fidelities, distances = measure(run)
    print("| model | fidelity | student less this | distance | student less this |\n|---|---|---|---|---|")
    for name in images:
        fidelity, distance = np.nanmean(fidelities[name]), distances[name].mean()
        print(
            f"| {name} | {fidelity:.3f} | {lead(fidelities, name, 3)} | {distance:.1f} | {lead(distances, name, 1)} |"
        )
    shown = [image for name in PICTURE_ROWS for image in images[name][:SHOWN]]
    write_png(picture, image_grid(shown, SHOWN, scale=1))


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
