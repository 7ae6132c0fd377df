"""Writes students and fine-tunes with random weights, without training."""

from pathlib import Path

import torch

from pdmd.config import make_config
from pdmd.teachers import Lora
from pdmd.teachers.load import load_teacher, save_student
from tests.support.trainers import trainer_at

#: Of a `trained_adapter`. Its scale alpha / rank is none of the numbers that a mistake would give.
RANK, ALPHA = 2, 5.0


def trained_adapter(teacher, expert: int = 0, level: float = 1.0, spread: float = 0.05) -> torch.nn.Module:
    """A student's expert as it is in training: an adapter on the teacher's network for this noise level. Its B is
    random, with the standard deviation `spread`."""
    net, rng = teacher.network(level, Lora(f"expert_{expert}", RANK, ALPHA, expert)), torch.Generator()
    rng.manual_seed(expert)
    for name, parameter in net.named_parameters():
        if "lora_B" in name:
            parameter.data.normal_(std=spread, generator=rng)
    return net


def write_student(folder: Path, phases: int, to: Path, kind: str = "lora", change: float = 0.1) -> Path:
    """A student's folder as a finished run writes it: adapters of another random B each, or full networks."""
    settings = (f"phases={phases}", f"student={kind}", "student_rank=2", "fake=lora")
    teacher, config = load_teacher(str(folder)), make_config("phased", str(folder), None, settings)
    plan = config.plan()
    experts = trainer_at(teacher, config).experts
    g = torch.Generator().manual_seed(0)
    for net in experts:
        for p in net.parameters():
            p.data.add_(change * torch.randn(p.shape, generator=g))
    to.mkdir(parents=True)
    save_student(teacher, experts, plan.grid, plan.experts, to)
    return to


def write_fine_tune(folder: Path, to: Path) -> list[Path]:
    """A fine-tune of the teacher as one file for each of its transformers, in diffusers' names; ComfyUI's is beside."""
    teacher, g = load_teacher(str(folder)), torch.Generator().manual_seed(0)
    count = len(teacher.experts)
    nets = [teacher.network(1.0 - k, Lora(f"own_{k}", 3, 4, 0)) for k in range(count)]
    for p in (p for net in nets for p in net.parameters()):
        p.data.copy_(0.2 * torch.randn(p.shape, generator=g))
    to.mkdir(parents=True)
    save_student(teacher, nets, (1.0, 0.5, 0.0) if count == 2 else (1.0, 0.0), range(count), to)
    return [to / f"expert_{k + 1}.safetensors" for k in range(len(nets))]


def student_of(teacher, to: Path) -> Path:
    to.mkdir()
    save_student(teacher, [teacher.network(1.0, Lora("expert_0", 2, 3, 0))], teacher.student_grid((1, 0)), [0], to)
    return to
