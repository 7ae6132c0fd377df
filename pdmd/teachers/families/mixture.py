"""The built-in teacher `mixture`: a Gaussian mixture, whose velocity is known exactly. Its students are small MLPs.

It trains in seconds and has no conditions. What a distillation lost can be measured exactly: modes, their weights, and
the spread within a mode. The tests of the method therefore use it.

The teacher is a formula, so there is no network for a student to copy. Students start instead from an MLP that `fit`
has regressed on the exact velocity.

The flow is x_t = alpha_t x0 + t eps, with alpha_t = 1 - t.
"""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

import copy
import functools
import hashlib
import math
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np
import torch
from safetensors.torch import load as load_bytes
from safetensors.torch import load_file, save_file
from torch import Tensor, nn

from pdmd.errors import UserError, explained
from pdmd.io.checksums import check_sums
from pdmd.plan import expert_at
from pdmd.teachers.family import Family, copy_weights, refuse_conditions
from pdmd.teachers.interface import MIXTURE, Compute, Images, Lora, Prompts, Teacher
from pdmd.teachers.sources.model_files import STUDENT_FILE, StudentFile
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.spec import ModelSpec

#: The lower bound on the variance of x_t around a mode. It keeps the velocity of point masses finite near t = 0.
SMALLEST_VARIANCE = 1e-8
#: A mode counts as covered if it gets at least this fraction of its true weight.
COVERED = 0.1
#: The plot that `decode` makes: half its side in units of x, its side in pixels, and a dot's radius in pixels.
EXTENT, PIXELS, DOT = 2.5, 64, 1.5
#: The regression that initialises a student from the teacher: Adam steps, batch size, peak learning rate, seed.
FIT_STEPS, FIT_BATCH, FIT_LR, FIT_SEED = 1500, 512, 4e-3, 0
#: The initial network for the default mixture. Its checksum is in mixture.sha256.
FITTED = Path(__file__).with_name("mixture.safetensors")


def lattice(side: int = 4, dim: int = 2) -> tuple[tuple[float, ...], ...]:
    """Return the side^dim points of a square lattice that is centred on 0, and has variance 1 in each coordinate."""
    line = torch.arange(side) - (side - 1) / 2
    line = line / line.pow(2).mean().sqrt().clamp(min=0.5)
    axes = [line] * dim
    points = torch.cartesian_prod(*axes).view(-1, dim)
    return tuple(tuple(point) for point in points.tolist())


#: The weights of the 16 default modes. The largest is four times the smallest, and they are scattered over the lattice.
WEIGHTS = tuple((5 + (7 * k) % 16) / 200 for k in range(16))


@dataclass(frozen=True)
class Mixture(Teacher):
    """The distribution sum_k weights_k N(means_k, std^2 I) in d dimensions, as a teacher.

    By default it has 16 modes on a 4 x 4 lattice, and an overall standard deviation of about 1. Latents are points (n,
    d). Conditions are zeros (n, 1, 1), which nothing reads.
    """

    means: tuple[tuple[float, ...], ...] = lattice()
    weights: tuple[float, ...] = WEIGHTS
    std: float = 0.1

    # The same for every mixture.
    name = "mixture"
    kind = domain = MIXTURE
    frames = 1
    fps = 1
    guidance = 1.0
    steps = 40
    shift = 1.0
    device = torch.device("cpu")

    def __post_init__(self) -> None:
        if len(self.means) != len(self.weights) or len({len(m) for m in self.means}) != 1:
            raise ValueError(f"{len(self.means)} means of one dimension need as many weights, got {len(self.weights)}")
        if min(self.weights) <= 0 or self.std < 0:
            raise ValueError("weights must be positive and std must not be negative")

    def _modes(self, x: Tensor) -> tuple[Tensor, Tensor]:
        """Return the means (K, d) and the normalised weights (K,), in float32 on the device of x."""
        w = torch.tensor(self.weights, dtype=torch.float32, device=x.device)
        return torch.tensor(self.means, dtype=torch.float32, device=x.device), w / w.sum()

    def exact_velocity(self, x: Tensor, t: Tensor) -> Tensor:
        """Return the velocity E[eps - x0 | x_t = x], (n, d), in closed form, for x (n, d) and t (n,).

        Given the mode k, x_t is N(alpha_t mu_k, c) with c = alpha_t^2 std^2 + t^2. So the velocity for that mode is

            E[eps - x0 | x_t, k] = (t - alpha_t std^2) / c (x_t - alpha_t mu_k) - mu_k

        These velocities are averaged with the posterior probabilities of the modes.
        """
        means, w = self._modes(x)
        t = t.float().view(-1, 1, 1)
        c = ((1 - t) ** 2 * self.std**2 + t**2).clamp(min=SMALLEST_VARIANCE)
        offsets = x.float()[:, None] - (1 - t) * means
        posterior = (w.log() - offsets.pow(2).sum(-1) / (2 * c[..., 0])).softmax(-1)
        v = (t - (1 - t) * self.std**2) / c * offsets - means
        return (posterior[..., None] * v).sum(1)

    def sample(self, n: int, rng: torch.Generator) -> Tensor:
        """Draw true samples x0 (n, d), on the device of `rng`."""
        eps = torch.randn(n, len(self.means[0]), generator=rng, device=rng.device)
        means, w = self._modes(eps)
        return means[torch.multinomial(w, n, replacement=True, generator=rng)] + self.std * eps

    def measure(self, samples: Tensor) -> Modes:
        """Measure how well samples (n, d) match the mixture. Requires std > 0."""
        means, w = self._modes(samples)
        offsets = samples.float()[:, None] - means
        mode = offsets.pow(2).sum(-1).argmin(-1)
        share = torch.bincount(mode, minlength=len(w)) / len(samples)
        nearest_offsets = offsets[torch.arange(len(samples), device=samples.device), mode]
        return Modes(
            shares=tuple(share.tolist()),
            coverage=float((share >= COVERED * w).float().mean()),
            weights_tv=float(0.5 * (share - w).abs().sum()),
            spread=float(nearest_offsets.pow(2).mean().sqrt()) / self.std,
        )

    def shape(self, frames: int) -> tuple[int, ...]:
        return (len(self.means[0]),)

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        if lora:
            raise UserError("teacher mixture takes no LoRA: leave student and fake at full")

    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        self.check_student((), lora is not None)  # refuses a LoRA
        return copy.deepcopy(_initial_network(self))

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        return net(x, t)

    @torch.no_grad()
    def guided(self, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        """Return the exact velocity. There are no conditions, so there is no guidance."""
        return self.exact_velocity(x, t)

    def encode(self, prompts: Sequence[str], images: Images = None) -> Tensor:
        return torch.zeros(len(prompts), 1, 1)

    def decode(self, x: Tensor) -> np.ndarray:
        """Draw each point as a dark dot on a white image, and return uint8 (n, 1, 64, 64, 3).

        The first coordinate runs to the right, and the second runs up. Further coordinates are not shown.
        """
        points = x.detach().float().cpu().numpy()[:, :2]
        points = np.pad(points, ((0, 0), (0, 2 - points.shape[1])))
        centre = (points * [1, -1] / EXTENT + 1) / 2 * (PIXELS - 1)
        pixel = np.arange(PIXELS)
        distance = np.hypot(pixel - centre[:, 0, None, None], pixel[:, None] - centre[:, 1, None, None])
        ink = np.clip(DOT + 0.5 - distance, 0, 1)
        grey = np.round(255 * (1 - ink)).astype(np.uint8)
        return np.repeat(grey[:, None, :, :, None], 3, axis=-1)

    def training_prompts(self, n: int, seed: int, image: bool) -> Prompts:
        return Prompts([""] * n)

    def identity(self) -> dict[str, Any]:
        return {"kind": "mixture", **asdict(self)}


@dataclass(frozen=True)
class Modes:
    """How well samples match the mixture. Each sample is assigned to its nearest mode.

    shares      the fraction of samples in each mode
    coverage    the fraction of modes that get at least a tenth of their true weight
    weights_tv  the total variation between `shares` and the true weights, in [0, 1]
    spread      the standard deviation around the nearest mode, divided by the true standard deviation
    """

    shares: tuple[float, ...]
    coverage: float
    weights_tv: float
    spread: float


class MLP(nn.Module):
    """The network of a student or critic. It computes the velocity (n, d) from x_t (n, d) and t (n,).

    It uses EDM's preconditioning (arXiv 2206.00364), adapted to this flow, so that layers whose output has unit
    variance fit data of unit variance. With alpha = 1 - t and r^2 = alpha^2 + t^2:

        v = (t - alpha) x / r^2 + layers(x / r, t) / r

    The initial weights are drawn from `rng`.
    """

    def __init__(self, dim: int, rng: torch.Generator, width: int = 128, hidden: int = 3) -> None:
        super().__init__()
        self.frequencies = [math.pi * 2**k for k in range(4)]
        sizes = [dim + 2 * len(self.frequencies), *[width] * hidden, dim]
        layers: list[nn.Module] = []
        for fan_in, fan_out in pairwise(sizes):
            # Leave the global generator as it was. skip_init would do that too, but takes half a second to import.
            with torch.random.fork_rng(devices=()):
                layer = nn.Linear(fan_in, fan_out)
            nn.init.kaiming_uniform_(layer.weight, nonlinearity="relu", generator=rng)
            nn.init.zeros_(layer.bias)
            layers += [layer, nn.SiLU()]
        self.layers = nn.Sequential(*layers[:-1])  # no activation after the last layer

    def forward(self, x: Tensor, t: Tensor) -> Tensor:
        t = t.float().view(-1, 1)
        r = ((1 - t) ** 2 + t**2).sqrt()
        time_features = []
        for frequency in self.frequencies:
            time_features += [torch.sin(frequency * t), torch.cos(frequency * t)]
        out = self.layers(torch.cat([x.float() / r, *time_features], 1))
        return (2 * t - 1) * x.float() / r**2 + out / r


# Loading the teacher, and saving and loading its students


def _load_teacher(spec: ModelSpec) -> Mixture:
    if spec.source.name != MIXTURE:
        raise UserError(f"{spec.source.name} is a student and only works at its own steps; give it as start_from")
    refuse_conditions(spec)
    _check_compute(spec.compute)
    return Mixture()


def _check_compute(compute: Compute) -> None:
    if compute != Compute():
        raise UserError(
            "teacher mixture runs as it is: leave out dtype, checkpointing, offload, compile, device, attention"
        )


def _save_student(
    teacher: Mixture,
    experts: Sequence[nn.Module],
    grid: Sequence[float],
    expert_of_step: Sequence[int],
    folder: Path,
    with_weights: bool,
) -> None:
    """Write a file for each of a student's experts, and its student.json."""
    if with_weights:
        for k, expert in enumerate(experts):
            save_file(expert.state_dict(), folder / f"expert_{k}.safetensors")
    StudentFile(list(grid), list(expert_of_step), teacher.identity()).write(folder)


def _start_student(teacher: Mixture, source: ModelSource, net: nn.Module, level: float) -> None:
    """Give the new network `net` the weights of the expert that the student `source` uses at this noise level."""
    if not source.student:
        raise ValueError("it is not a student of such a teacher")
    _, experts, _ = _load_student(ModelSpec(source))
    copy_weights(experts[expert_at(level, source.student.bounds)].state_dict(), net)


def _load_student(spec: ModelSpec) -> tuple[Teacher, list[nn.Module], dict[str, Any]]:
    """Return a student's teacher, its experts and its identity. The teacher is rebuilt from student.json."""
    _check_compute(spec.compute)
    source = spec.source
    folder, student = source.folder, source.student
    assert student
    try:
        means = tuple(tuple(map(float, mean)) for mean in student.teacher["means"])
        mixture = Mixture(means, tuple(map(float, student.teacher["weights"])), float(student.teacher["std"]))
    except (ValueError, KeyError, TypeError) as error:
        raise UserError(f"{folder / STUDENT_FILE} is damaged: it states no mixture; train it again") from error
    experts: list[nn.Module] = []
    digest = hashlib.sha256()
    for k in range(student.expert_count):
        path = folder / f"expert_{k}.safetensors"
        net = MLP(len(mixture.means[0]), torch.Generator())
        with explained(f"cannot load expert {path}"):
            content = path.read_bytes()
            net.load_state_dict(load_bytes(content))
        digest.update(content)
        experts.append(net.requires_grad_(False).eval())
    return mixture, experts, {"kind": "student", "family": "mixture", "path": str(folder), "sha256": digest.hexdigest()}


FAMILY = Family(_load_teacher, _load_student, _save_student, _start_student)


@functools.cache
def _initial_network(mixture: Mixture) -> nn.Module:
    """Return the network that students start from.

    For the default mixture it comes with the package, because fitting takes seconds. Raises UserError if that file is
    damaged.
    """
    if mixture != Mixture():
        return fit(mixture)
    check_sums(FITTED.with_suffix(".sha256"))
    net = MLP(len(mixture.means[0]), torch.Generator())
    net.load_state_dict(load_file(FITTED))
    return net.eval()


def fit(mixture: Mixture) -> nn.Module:
    """Fit an MLP to the mixture's exact velocity, from a fixed seed.

    FITTED holds the result for the default mixture.
    """
    rng = torch.Generator().manual_seed(FIT_SEED)
    net = MLP(len(mixture.means[0]), rng)
    optimizer = torch.optim.Adam(net.parameters(), FIT_LR, betas=(0.9, 0.99))
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, FIT_LR, FIT_STEPS, pct_start=0.1)
    with torch.enable_grad():
        for _ in range(FIT_STEPS):
            t = torch.rand(FIT_BATCH, generator=rng)
            eps = torch.randn(FIT_BATCH, len(mixture.means[0]), generator=rng)
            x_t = (1 - t[:, None]) * mixture.sample(FIT_BATCH, rng) + t[:, None] * eps
            loss = (net(x_t, t) - mixture.exact_velocity(x_t, t)).pow(2).mean()
            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
            schedule.step()
    return net.eval()
