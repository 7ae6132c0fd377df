"""Prints the identity of tiny models, and the checksum of a sample, for each pair of sources that can disagree on how a
model is sampled. A change that should not change samples keeps this output identical on one machine.

    python -m tests.scripts.sampling_checksums WORK [MODEL ...] > after.tsv

tests/released/sampling.tsv is the output of version 0.8.0, except for the stated levels of flows, which that version
shifted, for settings that it refused only while sampling, and for levels over a base's steps and a LoRA on a
student, which it refused. Its checksums of samples depend on the machine.
"""

import hashlib
import json
import re
import shutil
import sys
from contextlib import chdir, redirect_stdout
from itertools import combinations
from pathlib import Path
from typing import Any
from unittest.mock import patch

import diffusers

from pdmd.io.files import identity_without_path
from tests.released.store import pdmd
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.foreign_models import write_lora, write_settings

SHORT = "generator_steps=1 batch=1 prompt_count=2 probe_every=0 ema=0 dtype=float32 student_rank=2"
#: A source is an option, a key in the pdmd.json of the model's `own` folder, or one in a `file` that names it as base.
STEPS = "--steps=2 file.steps=3 own.steps=5 file.call.num_inference_steps=7 own.call.num_inference_steps=6"
LEVELS = "file.timesteps=[900,500] own.timesteps=[800,600,200]"
GUIDANCE = "--guidance=2 --guidance=0 file.guidance=4 own.guidance=6 file.call.guidance_scale=2.5"
NEGATIVE = '--negative-prompt=red file.negative_prompt="blue" own.negative_prompt="green" --guidance=1'
SIZE = "--height=48 file.height=64 file.call.height=16"
SHIFT = 'file.shift=2 own.shift=7 file.scheduler="UniPCMultistepScheduler" file.call.sigmas=[1,0.4]'
EULER, TEACHER = "--scheduler=euler", "--with-teacher"
LIGHTNING, HEADER = "--lora=Wan2.2-Lightning-8steps.safetensors", "--lora=run/student/expert_1.safetensors"
MERGED = '--lora=wan.safetensors file.lora="../wan.safetensors" file.lora_strength=0.5 --lora-strength=2'
DMD2, QWEN = "--lora=dmd2_sdxl_4step.safetensors", "--lora=Qwen-Image-Lightning.safetensors"
#: For each model, the groups of sources within which every pair is tried.
GROUPS = {
    "wan": [
        f"{STEPS} {LEVELS} {SHIFT} file.steps=0 {EULER} {LIGHTNING} {HEADER}",
        f"{GUIDANCE} {EULER} {LIGHTNING} {HEADER}",
        f"{NEGATIVE} {EULER}",
        f"{SIZE} {EULER} {TEACHER}",
        f"{MERGED} {LIGHTNING} {HEADER} {TEACHER} --untrained-calls=2",
    ],
    "sd": [
        f'{STEPS} {LEVELS} {DMD2} {EULER} file.scheduler="LCMScheduler" own.scheduler="EulerDiscreteScheduler"',
        f"{GUIDANCE} {DMD2} {EULER} {TEACHER}",
    ],
    "qwen": [f'{QWEN} {TEACHER} file.prompt_suffix="red" own.prompt_suffix="blue" file.noise="pipeline" file.shift=2'],
    "FLUX.1-schnell": [f'{STEPS} --guidance=2 file.call.guidance_scale=2.5 own.noise="pipeline" {EULER}'],
    "FastWan": [f"--steps=2 {LEVELS} own.guidance=6 file.shift=2 --scheduler=UniPCMultistepScheduler"],
    "run": [f"{TEACHER} --steps=2 --guidance=2 --negative-prompt=red --height=48 file.steps=3 --model=wan"],
    "export": [f"{TEACHER} --untrained-calls=2 --height=48 file.shift=2 file.timesteps=[900,500] {LIGHTNING}"],
    "sd-run": [f"{TEACHER} --guidance=0 file.steps=3"],
    "sprites": ["--steps=2 --steps=3 --guidance=0 file.shift=2"],
    "pans": [f"--steps=2 --guidance=0 --height=48 {EULER}"],
}


class Planned(BaseException):
    """Stops a benchmark once its models are known."""


def cases(model: str) -> list[str]:
    """The model alone, with each source, and with each pair of sources."""
    chosen: list[tuple[str, ...]] = [()]
    for group in GROUPS[model]:
        chosen += [*combinations(group.split(), 1), *combinations(group.split(), 2)]
    return list(dict.fromkeys(" ".join([model, *sources]) for sources in chosen))


def write_models() -> None:
    """Write the models and LoRAs of GROUPS into the working folder."""
    size = {"height": 32, "width": 32}
    tiny_pipelines.wan(Path("wan"), domain="open")
    tiny_pipelines.qwen_image(Path("qwen"), domain="open")
    write_settings(shutil.copytree("wan", Path("FastWan")), **size, frames=5)
    write_settings(stock_pipelines.save(stock_pipelines.sd15, Path("sd")), **size, steps=6)
    write_settings(stock_pipelines.save(stock_pipelines.flux1, Path("FLUX.1-schnell")), **size)
    for model, option in ("wan", "--lora=wan.safetensors"), ("wan", LIGHTNING), ("sd", DMD2), ("qwen", QWEN):
        part = "unet" if model == "sd" else "transformer"
        net = getattr(diffusers.DiffusionPipeline.from_pretrained(model), part)
        write_lora(Path(option.removeprefix("--lora=")), net, part)
    short = ["--method=trajectory", *(f"--set={setting}" for setting in SHORT.split())]
    assert pdmd("train", "--teacher=wan", "--set=guidance=2.5", "--set=negative_prompt=grey", *short, "--out=run") == 0
    assert pdmd("train", "--teacher=sd", *short, "--out=sd-run") == 0
    assert pdmd("export", "run", "export") == 0


def options_of(case: str) -> list[str]:
    """Write a case's pdmd.json files, and return its options for `pdmd bench`."""
    model, *sources = case.split()
    options = [source for source in sources if source.startswith("--")]
    own_keys = _keys("own.", sources)
    if re.search("timesteps|sigmas|num_inference_steps", case):  # the tiny model's few steps would contradict these
        own_keys.setdefault("steps", None)
    if own_keys and model != "export":  # a student's files have checksums
        shutil.rmtree("own", ignore_errors=True)
        folder = shutil.copytree(model, Path("own", model))
        settings = json.loads((folder / "pdmd.json").read_text())
        model = str(write_settings(folder, **settings | own_keys))
    if file_keys := _keys("file.", sources):
        base = f"../{model}" if Path(model).exists() else model
        model = str(write_settings(Path("file"), base=base, **file_keys))
    return [f"--model={model}", *options]


def _keys(prefix: str, sources: list[str]) -> dict[str, Any]:
    keys: dict[str, Any] = {}
    for source in sources:
        if source.startswith(prefix):
            key, _, value = source.removeprefix(prefix).partition("=")
            table = keys.setdefault("call", {}) if key.startswith("call.") else keys
            table[key.removeprefix("call.")] = json.loads(value)
    return keys


def planned_models(options: list[str]) -> list[Any]:
    """The models that a benchmark with these options would measure; none if it refuses the options."""

    def stop(request: Any, sources: Any) -> None:
        raise Planned(request.models)

    try:
        # The order of the models is a part of each case, so the faster model may come first.
        with (
            patch("pdmd.benchmark.commands.bench._run", stop),
            patch("pdmd.benchmark.commands.benching.base._check_guess"),
        ):
            assert pdmd("bench", "--suite=diversity", *options) == 2
    except Planned as planned:
        return list(planned.args[0])
    return []


def identities(models: list[Any]) -> str:
    """The main values of each identity, and a checksum of all that does not depend on the machine."""
    summaries = []
    for model in models:
        text = re.sub(r"[0-9a-f]{64}", "SHA256", json.dumps(identity_without_path(model.identity)))
        identity = json.loads(text, parse_float=lambda number: round(float(number), 3))
        values = [str(identity.get(key, "-")) for key in ("sampler", "steps", "guidance", "shift")]
        summaries.append(" ".join([model.name, *values, _checksum(json.dumps(identity, sort_keys=True).encode())]))
    return "; ".join(summaries) or "refused"


def samples(models: list[Any]) -> str:
    """For each model, a checksum of its whole identity, the order of its noise, and a sample or else the error."""
    checksums = []
    for model in models:
        try:
            sample = model.generate(["a red circle"], [0]).tobytes()
        except Exception as error:
            sample = str(error).encode()
        record = json.dumps([identity_without_path(model.identity), model.load().noise_order], sort_keys=True)
        checksums.append(_checksum(record.encode() + sample))
    return " ".join(checksums) or "-"


def _checksum(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:8]


def main(work: str, *names: str) -> None:
    Path(work).mkdir(exist_ok=True)
    table = sys.stdout
    with chdir(work), redirect_stdout(sys.stderr):
        if not Path("export").exists():
            write_models()
        for name in names or GROUPS:
            for case in cases(name):
                print(f"# {case}")
                models = planned_models(options_of(case))
                print(case, identities(models), samples(models), sep="\t", file=table, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
