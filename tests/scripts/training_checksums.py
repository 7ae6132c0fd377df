"""Checksums of short trainings, to show that a change keeps every loss and weight, bit for bit.

    python -m tests.scripts.training_checksums [CASE ...] > before.txt

Run it before and after the change, on one machine, and compare the outputs. A line has the checksums of a run's log
without its seconds, of all its checkpoints, and of its student.
"""

import hashlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import pdmd  # isort: skip  # diffusers needs it for torchvision

import torch
from safetensors.torch import load_file

from pdmd.plan import METHODS
from tests.support import stock_pipelines, tiny_pipelines

SHORT = dict(generator_steps=8, batch=4, pool=8, ema=0.5, probe_every=3, checkpoint_every=2, keep=100)
PIPELINE = dict(prompt_count=4, accumulate=2, dtype="float32", probe_every=0)
LORA = dict(student="lora", fake="lora", student_rank=4, fake_rank=4)
EVEN_SPLIT = dict(student_experts=False, fake_experts=True)
TINY_TEACHERS = {
    "wan2.2": tiny_pipelines.MODELS["wan2.2"],
    "unet": tiny_pipelines.unconditional,
    "sdxl": lambda folder: stock_pipelines.save(stock_pipelines.BUILDERS["sdxl"], folder),
}
#: A teacher, a method and settings. A run is interrupted after each of its `stops`, and extended to `extend` updates.
CASES = {method: ("mixture", method, {}) for method in METHODS} | {
    "clips": ("sprites", "phased", PIPELINE | dict(probe_every=4)),
    "first-frames": ("sprites-i2v", "sgts", PIPELINE),
    "module": ("pans", "phased", dict(pool=0, probe_every=0)),
    "lora": ("sprites", "phased", PIPELINE | LORA),
    "sizes": ("sprites", "phased", PIPELINE | dict(sizes=["32x64", "64x32"])),
    "bfloat16": ("sprites", "phased", PIPELINE | dict(dtype="bfloat16", fake="lora", batch=2, stops=[3])),
    "pool": ("mixture", "phased", dict(phases=4, pool_refresh=None)),
    "two-networks": ("mixture", "sgts", dict(boundary=2)),
    "two-networks-path": ("mixture", "path", dict(boundary=2)),
    "two-experts": ("wan2.2", "phased", PIPELINE | EVEN_SPLIT | dict(t_floor=0.875, probe_every=4)),
    "two-experts-warm": ("wan2.2", "sgts", PIPELINE | dict(student_experts=True, fake_experts=True, warm_start=2)),
    "reuse-sample": ("mixture", "sgts", dict(reuse_sample=True, fake_samples="stopped", accumulate=3)),
    "no-critic-updates": ("mixture", "phased", dict(fits=0, weight="paper")),
    "warm-start": ("mixture", "phased", dict(warm_start=3, warm_start_lr=1e-3, lr_decay=True)),
    "empty-phase": ("mixture", "phased", dict(phase_steps=[8], extend=11)),
    "unet": ("unet", "phased", dict(dtype="float32", probe_every=0)),
    "stock": ("sdxl", "phased", PIPELINE | dict(batch=2, generator_steps=4)),
    "resume": ("mixture", "phased", dict(warm_start=2, pool_refresh=None, stops=[1, 2, 4, 5, 7])),
    "resume-lora": ("sprites", "phased", PIPELINE | LORA | dict(stops=[4, 5])),
    "extend": ("mixture", "phased", dict(extend=12)),
    "two-processes": ("sprites", "phased", PIPELINE | dict(processes=2, warm_start=2, probe_every=4)),
    "two-processes-lora": ("wan2.2", "phased", PIPELINE | EVEN_SPLIT | dict(processes=2, context=2)),
}


def train(run: Path, teacher: str, method: str, processes=1, stops=(), extend=None, **settings) -> None:
    def interrupt(metrics: dict[str, float], step: int) -> None:
        if step in stops:
            raise InterruptedError

    if processes > 1:
        options = [f"--teacher={teacher}", f"--method={method}", f"--out={run}", f"--processes={processes}"]
        options += [f"--set={key}={value}" for key, value in settings.items()]
        subprocess.run([sys.executable, "-m", "pdmd", "train", *options], check=True, stdout=sys.stderr)
        return
    for _ in range(len(stops) + 1):
        with suppress(InterruptedError):
            pdmd.distill(teacher, method, out=run, quiet=True, on_step=interrupt, **settings)
    if extend:
        pdmd.distill(teacher, method, out=run, quiet=True, generator_steps=extend)


def of_log(file: Path) -> str:
    rows = [json.loads(line) | {"seconds": 0} for line in file.read_text().splitlines()]
    return f"{len(rows)} rows {hashlib.sha256(json.dumps(rows).encode()).hexdigest()[:12]}"


def of_tensors(files: Iterable[Path]) -> str:
    checksum, count = hashlib.sha256(), 0
    for file in sorted(files):
        for name, x in sorted(load_file(file).items()):
            checksum.update(name.encode() + x.flatten().view(torch.uint8).numpy().tobytes())
            count += 1
    return f"{count} tensors {checksum.hexdigest()[:12]}"


def checksums(case: str, folder: Path) -> str:
    teacher, method, settings = CASES[case]
    if teacher in TINY_TEACHERS:
        teacher = str(TINY_TEACHERS[teacher](folder / teacher))
    run = folder / "run"
    train(run, teacher, method, **SHORT | settings)
    checkpoints = of_tensors(run.glob("checkpoints/**/*.safetensors"))
    student = of_tensors(run.glob("student/**/*.safetensors"))
    return f"{case}: log {of_log(run / 'metrics.jsonl')}, checkpoints {checkpoints}, student {student}"


if __name__ == "__main__":
    torch.set_num_threads(1)
    for case in sys.argv[1:] or CASES:
        with tempfile.TemporaryDirectory() as temporary:
            os.environ["PDMD_CACHE"] = temporary
            print(checksums(case, Path(temporary)), flush=True)
