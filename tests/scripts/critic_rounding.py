"""What rounding the critic's weights to bfloat16 does to the student: the figures in reports/lora/README.md.

python -m tests.scripts.critic_rounding CRITIC_LR UPDATES SEED...

Everything is computed in float32, because bfloat16 is slow on most CPUs. Only the rounding of the critic's weights is
emulated. Each seed trains the same student of `sprites` three times, on the same batches: with a critic that computes
with its float32 weights, with one that rounds them, and with one that rounds them after `dither`.
"""

from __future__ import annotations

import json
import sys

import numpy as np
import torch
from torch import Tensor

from pdmd.config import make_config
from pdmd.domains import domain_of
from pdmd.rollout import simulate
from pdmd.teachers.solvers import noise
from pdmd.train.preparation import prepare
from pdmd.train.rounding import ROUNDED_LAYERS, dither
from pdmd.train.run_trainer import RunTrainer
from pdmd.train.task import Task
from pdmd.trainees import Trainee

SETTINGS = "frames=1 batch=4 fits=2 ema=0 lr=5e-5 prompt_count=256 dtype=float32".split()
#: The students are measured on this many prompts, with as many seeds each.
PROMPTS, SEEDS = 24, 4


def compute_with_rounded_weights(critic: Trainee) -> None:
    """As under autocast: the optimiser updates float32 weights, and the layers get them rounded."""
    layers = [layer for layer in critic.net.modules() if isinstance(layer, ROUNDED_LAYERS)]
    weights = [parameter.data for layer in layers for parameter in layer.parameters(recurse=False)]
    exact = [torch.empty_like(weight) for weight in weights]

    def round_weights(*_: object) -> None:
        for weight, saved in zip(weights, exact, strict=True):
            saved.copy_(weight)
            weight.copy_(weight.bfloat16())

    def restore_weights(*_: object) -> None:
        for weight, saved in zip(weights, exact, strict=True):
            weight.copy_(saved)

    round_weights()
    critic.optimizer.register_step_pre_hook(restore_weights)
    critic.optimizer.register_step_post_hook(round_weights)


def samples_of_student(task: Task, critic: str, prompts: list[str]) -> Tensor:
    """Train a student with an "exact", a "rounded" or a "dithered" critic. Returns its latents for the prompts."""
    teacher, config = task.teacher, task.config
    trainer = RunTrainer(task)
    assert trainer.critic
    if critic == "dithered":
        dither(trainer.critic.net, torch.Generator().manual_seed(config.seed))
    if critic != "exact":
        compute_with_rounded_weights(trainer.critic)
    while trainer.done < config.generator_steps:
        trainer.update()
    z = noise(teacher, range(len(prompts)), 1)
    return simulate(teacher.velocity, trainer.experts, config.plan().phases, z, teacher.encode(prompts))


def main(critic_lr: str, updates: str, *seeds: str) -> None:
    for seed in seeds:
        settings = [*SETTINGS, f"fake_lr={critic_lr}", f"generator_steps={updates}", f"seed={seed}"]
        task = prepare(make_config("sgts", "sprites", None, settings))
        teacher, reader = task.teacher, domain_of("sprites").reader
        assert reader
        for parameter in teacher.experts[0].parameters():  # as a run in bfloat16 loads a published model
            parameter.data.copy_(parameter.bfloat16())
        prompts = [text for text in teacher.training_prompts(PROMPTS, 1000, True).texts for _ in range(SEEDS)]
        samples = {critic: samples_of_student(task, critic, prompts) for critic in ("exact", "rounded", "dithered")}
        for critic, x in samples.items():
            pairs = zip(prompts, teacher.decode(x), strict=True)
            accuracy = np.nanmean([reader.fidelity(reader.stated(text), reader.read(image)) for text, image in pairs])
            distances = torch.stack([torch.pdist(group) for group in x.view(PROMPTS, SEEDS, -1)])
            row = {"critic_lr": critic_lr, "seed": seed, "critic": critic, "accuracy": accuracy}
            row["diversity"] = float(distances.mean()) / x[0].numel() ** 0.5
            row["from_exact"] = float((x - samples["exact"]).norm() / samples["exact"].norm())
            print(json.dumps(row), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
