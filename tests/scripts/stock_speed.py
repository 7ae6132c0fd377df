"""A student's speed-up as `pdmd bench` times it, compared with a plain timing of diffusers' own pipeline.

    python -m tests.scripts.stock_speed STUDENT TEACHER

It takes a fully fine-tuned Wan student, such as the demo's, or an unconditional U-Net's student with one expert.
"""

from __future__ import annotations

import sys
import time

from pdmd.benchmark.media.timed import speed_of, timing
from pdmd.benchmark.speed import Speed, speedup
from pdmd.sample import Sampler, load_model
from pdmd.teachers import UNCONDITIONAL
from pdmd.teachers.families.ddpm import part_folder
from pdmd.teachers.sources.names import find_model

BATCH = 8
#: Batches are repeated for at least this long, since a short one is easily disturbed.
SECONDS = 4
PROMPTS = ["two small red circles moving left quickly on sand"] * BATCH


def by_pdmd(model: Sampler) -> Speed:
    with timing(model) as stopwatch:
        model.warm_up(PROMPTS, range(BATCH))
        while sum(stopwatch.seconds.values()) < SECONDS:
            model.generate(PROMPTS, range(BATCH))
    return speed_of(model, stopwatch, BATCH, "")


def by_diffusers(model: Sampler, name: str) -> float:
    """The seconds of one sample in calls of the stock pipeline, after a call that warms it up."""
    from diffusers import DDIMPipeline, DDIMScheduler, UNet2DModel, WanPipeline  # after pdmd, which torchvision needs

    teacher, steps = model.teacher, model.identity["steps"]
    if teacher.domain == UNCONDITIONAL:
        unet = UNet2DModel.from_pretrained(part_folder(teacher.folder, "unet"))
        pipeline = DDIMPipeline(unet, DDIMScheduler.from_pretrained(part_folder(teacher.folder, "scheduler")))
        arguments = {"batch_size": BATCH}
    else:
        pipeline = WanPipeline.from_pretrained(find_model(name).folder)
        arguments = teacher.stock_arguments | {"prompt": PROMPTS, "guidance_scale": model.identity["guidance"]}
    pipeline.set_progress_bar_config(disable=True)
    pipeline(num_inference_steps=2, output_type="np", **arguments)
    start, samples = time.perf_counter(), 0
    while time.perf_counter() - start < SECONDS:
        pipeline(num_inference_steps=steps, output_type="np", **arguments)
        samples += BATCH
    return (time.perf_counter() - start) / samples


def main(*names: str) -> None:
    speeds, stock_seconds = [], []
    for name in names:
        model = load_model(name)
        speeds.append(by_pdmd(model))
        stock_seconds.append(by_diffusers(model, name))
        print(f"{name}: {speeds[-1].in_detail()}; diffusers takes {stock_seconds[-1]:.3g} s")
    print(f"pdmd: {speedup(speeds[1], speeds[0])}")
    print(f"diffusers: {stock_seconds[1] / stock_seconds[0]:.3g} times as fast, from the prompt to the pixels")


if __name__ == "__main__":
    main(*sys.argv[1:])
