"""Write a copy of `sprites` that has two experts, as Wan2.2-A14B has, and whose low-noise expert is bad at high noise.

    python -m pdmd.benchmark.studies.two_experts FOLDER

The real low-noise expert was never trained above its boundary, but the critic starts from it and has to learn there.
This copy shows whether that harms the student (reports/lora/README.md).
"""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path

import torch
from diffusers import WanTransformer3DModel
from torch import Tensor

from pdmd import sprites
from pdmd.flow import renoise
from pdmd.sample import guided_flow, noise
from pdmd.teachers import expert_at
from pdmd.teachers.load import load_teacher

#: The noise level between the two experts of Wan2.2-A14B.
BOUNDARY = 0.875
#: The low-noise expert mistakes pure noise for this level.
PERCEIVED_PURE_NOISE = 0.5


def perceived_level(t: Tensor) -> Tensor:
    """The noise level that the low-noise expert perceives at t: correct up to the boundary, then increasingly wrong."""
    above = ((t - BOUNDARY) / (1 - BOUNDARY)).clamp(min=0)
    return t.clamp(max=BOUNDARY) - above * (BOUNDARY - PERCEIVED_PURE_NOISE)


def mislead(transformer: WanTransformer3DModel) -> None:
    """Fine-tune only the time embedding, so that the transformer acts at each level as at the perceived level."""
    embedder = transformer.condition_embedder
    t = torch.linspace(0, 1, 4001)
    sinusoids = embedder.timesteps_proj(1000 * t)
    with torch.no_grad():
        target = embedder.time_embedder(embedder.timesteps_proj(1000 * perceived_level(t)))
    optimizer = torch.optim.Adam(embedder.time_embedder.parameters(), lr=1e-3)
    schedule = torch.optim.lr_scheduler.LinearLR(optimizer, 1.0, 0.0, total_iters=600)
    for _ in range(600):
        optimizer.zero_grad()
        (embedder.time_embedder(sinusoids) - target).pow(2).mean().backward()
        optimizer.step()
        schedule.step()


def write(folder: Path) -> None:
    """Write the two-expert teacher into a new folder."""
    shutil.copytree(Path(sprites.__file__).parent / "teacher", folder, ignore=shutil.ignore_patterns("SHA256SUMS"))
    low_noise = WanTransformer3DModel.from_pretrained(folder / "transformer")
    mislead(low_noise)
    low_noise.save_pretrained(folder / "transformer_2")
    index = json.loads((folder / "model_index.json").read_text())
    index |= {"transformer_2": index["transformer"], "boundary_ratio": BOUNDARY}
    (folder / "model_index.json").write_text(json.dumps(index, indent=2))


@torch.no_grad()
def print_errors(folder: Path) -> None:
    """Print the squared error of the low-noise expert's velocity at some levels, relative to the sound expert's."""
    teacher = load_teacher(str(folder))
    cond = teacher.encode(teacher.training_prompts(32, seed=0, image=True).texts)
    x0 = guided_flow(teacher, noise(teacher, range(32), 1), cond, grid=teacher.grid(20))
    eps = noise(teacher, range(32, 64), 1)
    for t in (0.3, 0.6, 0.85, 0.9, 0.95, 0.99):
        errors = []
        for level in (1.0, 0.0):
            expert = teacher.experts[expert_at(level, teacher.bounds)]
            v = teacher.velocity(expert, renoise(x0, eps, 0.0, t), torch.full((32,), t), cond)
            errors.append(float((v - (eps - x0)).pow(2).mean()))
        print(f"t = {t}: {errors[1] / errors[0]:.2f} times the error of the sound expert")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
    print_errors(Path(sys.argv[1]))
