"""Checks the time and the memory of `pdmd bench` for pipelines that it calls unchanged.

    python -m tests.scripts.foreign_cost

It compares the seconds a sample in a result with a plain timing of the same pipeline, and the peak memory of a
benchmark of six models with that of one. Run it on an idle core.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import diffusers
import torch

from pdmd.benchmark.request import Request
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.suites import DIVERSITY, load_prompts
from pdmd.sample import load_model
from tests.foreign.conftest import write_lora
from tests.scripts.tiny_sd_student import TEACHER
from tests.support import stock_pipelines

STEPS, ROUNDS = 10, 5
STRENGTHS = (1.0, 0.9, 0.8, 0.7, 0.6, 0.5)


def seconds_by_pdmd(out: Path) -> float:
    request = Request(DIVERSITY, [load_model(str(TEACHER), STEPS)], out, limit=1, batch_size=1, quiet=True)
    (result,) = run_suite(request)
    speed = json.loads(result.read_text())["provenance"]["speed"]
    return speed["text_encoder_seconds"] + speed["denoising_seconds"] + speed["decoder_seconds"]


def seconds_by_diffusers() -> float:
    """The mean over the same samples, after one that warms the pipeline up."""
    pipeline = diffusers.DiffusionPipeline.from_pretrained(TEACHER, dtype=torch.float32)
    pipeline.set_progress_bar_config(disable=True)
    prompt, seconds = load_prompts(DIVERSITY, "sprites").prompts[0].text, []
    for seed in (0, *DIVERSITY.seeds):
        noise, start = torch.Generator().manual_seed(seed), time.perf_counter()
        pipeline(prompt, num_inference_steps=STEPS, guidance_scale=3.0, generator=noise, output_type="np")
        seconds.append(time.perf_counter() - start)
    return statistics.mean(seconds[1:])


def write_heavy_model(folder: Path) -> tuple[Path, Path]:
    """A Stable Diffusion pipeline whose weights outweigh Python and its libraries, and a LoRA for it."""
    pipeline, _ = stock_pipelines.sd2()
    pipeline.unet = diffusers.UNet2DConditionModel.from_config(pipeline.unet.config, block_out_channels=(640, 1024))
    pipeline.save_pretrained(folder / "heavy")
    return folder / "heavy", write_lora(folder / "fast.safetensors", pipeline.unet, "unet")


def peak_gigabytes(model: Path, lora: Path, strengths: tuple[float, ...]) -> float:
    """The peak resident memory of a benchmark with one model for each strength."""
    out = model.with_name(f"bench-{len(strengths)}")
    command = [sys.executable, "-m", "pdmd", "bench", "--suite=diversity", "--limit=1", "--steps=1", "--guidance=1"]
    command += [f"--model={model}", f"--lora={lora}", f"--out={out}"]
    command += [f"--lora-strength={strength}" for strength in strengths]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise subprocess.CalledProcessError(os.waitstatus_to_exitcode(status), command)
    return usage.ru_maxrss * 1024 / 1e9


def main() -> None:
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        ratios = [seconds_by_pdmd(folder / f"round-{n}") / seconds_by_diffusers() for n in range(ROUNDS)]
        spread = f"from {min(ratios):.2f} to {max(ratios):.2f} in {ROUNDS} rounds"
        print(f"seconds a sample, pdmd / plain timing: {statistics.median(ratios):.2f} ({spread})")

        model, lora = write_heavy_model(folder)
        weights = sum(file.stat().st_size for file in model.rglob("*.safetensors")) / 1e9
        one, six = peak_gigabytes(model, lora, STRENGTHS[:1]), peak_gigabytes(model, lora, STRENGTHS)
        print(f"peak memory, six models / one: {six / one:.2f} ({six:.2f} GB, {one:.2f} GB; weights {weights:.2f} GB)")


if __name__ == "__main__":
    main()
