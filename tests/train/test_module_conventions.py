"""A module in any convention is the same teacher, by the manual's own lines, and a wrong convention is refused."""

import json
import re
import runpy
from functools import partial
from pathlib import Path

import numpy as np
import pytest
import safetensors.torch
import torch
from huggingface_hub import try_to_load_from_cache
from torch import Tensor, nn

import pdmd
from pdmd.errors import UserError
from pdmd.sample import load_model
from pdmd.teachers.solvers import noise
from tests.support.own_modules import CLASSES, SHAPE, Net, frechet_distance, images, labels_of, seeded
from tests.support.scaled_pans import scaled_pans

ROOT = Path(__file__).resolve().parents[2]
MANUAL = (ROOT / "docs/python.md").read_text()
BETAS = torch.linspace(1e-4, 0.02, 1000)
SIGNAL = torch.cumprod(1 - BETAS.double(), 0)
CIFAR = try_to_load_from_cache("google/ddpm-cifar10-32", "diffusion_pytorch_model.safetensors")


def code_with(word: str) -> str:
    return next(block for block in re.findall(r"```python\n(.*?)```", MANUAL, re.DOTALL) if word in block)


def arguments_in_manual() -> dict[str, dict]:
    """The arguments of FlowModel for each codebase in the manual's table."""
    names = {"torch": torch, "betas": BETAS, "seq_len": 16}
    exec(code_with("def edm"), names)
    rows = re.findall(r"^\| (.+) \| `((?:forward|predicts)=.+)` \|$", MANUAL, re.MULTILINE)
    return {codebase: eval(f"dict({arguments})", names) for codebase, arguments in rows}


# Exact networks for Gaussian data with a mean for each class


def exact(x: Tensor, alpha: Tensor, sigma: Tensor, labels: Tensor) -> tuple[Tensor, Tensor]:
    """The means of x0 and eps given x = alpha x0 + sigma eps."""
    alpha, sigma, labels = (values.view(-1, 1, 1, 1) for values in (alpha, sigma, labels))
    mean, variance = (labels - 1) / 2 * torch.linspace(-1, 1, 4), 0.04
    whitened = (x - alpha * mean) / (alpha**2 * variance + sigma**2)
    return mean + alpha * variance * whitened, sigma * whitened


def velocity(x: Tensor, t: Tensor, labels: Tensor) -> Tensor:
    x0, eps = exact(x, 1 - t, t, labels)
    return eps - x0


def of_few_images(x: Tensor, t: Tensor) -> Tensor:
    """The velocity for a mixture of narrow Gaussians. A single Gaussian with reversed time is just a wider one."""
    means = torch.randn(4, 16, generator=torch.Generator().manual_seed(0)).sign()
    t, variance = t.view(-1, 1, 1), 0.01
    offsets, total = x.flatten(1)[:, None] - (1 - t) * means, (1 - t) ** 2 * variance + t**2
    weights = (-offsets.square().sum(2, keepdim=True) / (2 * total)).softmax(1)
    return (weights * ((t - (1 - t) * variance) * offsets / total - means)).sum(1).view_as(x)


def ddpm(prediction: str, x: Tensor, timesteps: Tensor, labels: Tensor) -> Tensor:
    signal = torch.from_numpy(np.interp(timesteps, np.arange(1000), SIGNAL)).float().view(-1, 1, 1, 1)
    alpha, sigma = signal.sqrt(), (1 - signal).sqrt()
    x0, eps = exact(x, alpha, sigma, labels)
    return {"epsilon": eps, "sample": x0, "v_prediction": alpha * eps - sigma * x0}[prediction]


class Exact(nn.Module):
    def __init__(self, function) -> None:
        super().__init__()
        self.function = function

    def forward(self, *args, **kwargs):
        return self.function(*args, **kwargs)


NETWORKS = {
    "SiT, flow_matching": lambda x, t, y: -velocity(x, 1 - t, y),
    "torchcfm": lambda t, x, y: -velocity(x, 1 - t, y),
    "REPA": lambda x, t, y: (velocity(x, t, y), []),
    "Wan2.1": lambda xs, t, context, seq_len: list(velocity(torch.stack(xs), t / 1000, torch.stack(context))),
    "DiT, Latte, guided-diffusion": lambda x, t, y: torch.cat([ddpm("epsilon", x, t, y), x * torch.nan], 1),
    "diffusion_policy": lambda x, t, local_cond=None, global_cond=None: ddpm("epsilon", x, t, global_cond),
    "lucidrains' Unet": partial(ddpm, "v_prediction"),
    "a DDPM that predicts x0": partial(ddpm, "sample"),
    "EDM": lambda x, sigma, y: exact(x, torch.ones_like(sigma), sigma, y)[0],
}


def test_the_manual_has_a_line_for_each_network():
    assert arguments_in_manual().keys() == NETWORKS.keys()


@pytest.mark.parametrize("codebase", NETWORKS)
@pytest.mark.parametrize("steps", [4, 40])
def test_gaussians_give_the_same_samples_in_every_convention(codebase, steps, capsys):
    """DDPM's schedule and EDM's sigma end just below t = 1, which leaves a small difference."""
    expected = load_model(images(Exact(velocity), steps=steps)).latents(CLASSES, range(3))
    teacher = images(Exact(NETWORKS[codebase]), steps=steps, **arguments_in_manual()[codebase])
    torch.testing.assert_close(load_model(teacher).latents(CLASSES, range(3)), expected, rtol=0, atol=3e-3)
    assert capsys.readouterr().err == ""


def test_a_variance_is_dropped_also_where_frames_come_before_channels():
    """As in Latte."""
    with_variance = Exact(lambda x, t: torch.cat([x, x * torch.nan], 2))
    teacher = pdmd.FlowModel(with_variance, (5, 4, 2, 2), predicts="epsilon", betas=BETAS, steps=2)
    assert load_model(teacher).latents([""], [0]).isfinite().all()


@pytest.mark.parametrize(
    ("network", "arguments", "advice"),
    [
        (lambda x, t, y: -of_few_images(x, 1 - t), {}, "forward=lambda net, x, t, cond: -net(x, 1 - t, cond)"),
        (lambda x, t, y: velocity(x, t / 1000, y), {}, "forward=lambda net, x, t, cond: net(x, 1000 * t, cond)"),
        (velocity, {"forward": lambda net, x, t, cond: -net(x, t, cond)}, "no forward="),
        (partial(ddpm, "v_prediction"), {"predicts": "epsilon", "betas": BETAS}, 'predicts="v_prediction"'),
        (partial(ddpm, "epsilon"), {"predicts": "sample", "betas": BETAS}, 'predicts="epsilon"'),
        (partial(ddpm, "sample"), {}, 'predicts="sample" and your betas'),
    ],
)
@pytest.mark.parametrize("shift", [1, 5])
def test_a_wrong_convention_is_refused_with_the_likely_argument(network, arguments, advice, shift, capsys):
    """Such a run ends well, and its samples can even be legible."""
    with pytest.raises(UserError, match=re.escape(f"its convention may be wrong; try {advice}")):
        load_model(images(Exact(network), shift=shift, **arguments))
    load_model(images(Exact(network), shift=shift, check_convention=False, **arguments))
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(("scale", "shift"), [(5, 5), (5, 3), (25, 25), (1, 20)])
def test_a_trained_network_with_large_latents_or_a_high_shift_gets_no_warning(scale, shift, capsys):
    load_model(scaled_pans(shift, scale))
    assert capsys.readouterr().err == ""


def test_a_network_too_large_for_that_test_still_samples(capsys):
    def small_batches(x, t, labels):
        if len(x) > 2:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return velocity(x, t, labels)

    assert load_model(images(Exact(small_batches))).latents(["a"], [0]).isfinite().all()
    assert "too little memory to test the convention" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "time_scale"),
    [
        ({}, 1),
        ({"predicts": "epsilon", "betas": BETAS}, 1000),
        ({"predicts": "v_prediction", "betas": BETAS[:100]}, 100),
    ],
    ids=["velocity", "epsilon", "a short schedule"],
)
def test_the_manuals_lines_sample_a_student_in_the_users_own_class(arguments, time_scale, tmp_path):
    def forward(net, x, t, cond):
        return net(x, t / time_scale, cond)

    teacher = images(forward=forward, **arguments)
    student = pdmd.distill(teacher, out=tmp_path, generator_steps=4, batch=4, fits=1, ema=0, probe_every=0, quiet=True)
    net = Net().eval()
    names = {"json": json, "safetensors": safetensors, "torch": torch, "folder": tmp_path / "student", "net": net}
    names |= {"x": noise(student.teacher, [0, 1], 1), "network": partial(forward, net, cond=labels_of(["a", "c"]))}
    exec(code_with("steps.json"), names)
    torch.testing.assert_close(names["x"], student.latents(["a", "c"], [0, 1]), rtol=1e-4, atol=1e-4)
    assert not torch.equal(net.stages[0][0].weight, seeded().stages[0][0].weight)


def test_forward_gets_no_condition_if_there_is_none():
    conditions = []

    def forward(net, x, t, cond):
        conditions.append(cond)
        return net(x, t)

    load_model(pdmd.FlowModel(seeded(), SHAPE, forward=forward, check_convention=False)).generate([""], [0])
    assert set(conditions) == {None}


@pytest.mark.long
@pytest.mark.skipif(not isinstance(CIFAR, str), reason="google/ddpm-cifar10-32 is not in the cache")
def test_a_published_unet_as_a_plain_module_gives_the_samples_of_its_own_family(capsys):
    family = load_model(str(Path(CIFAR).parent), steps=6)
    capsys.readouterr()
    module = load_model(pdmd.FlowModel(family.teacher.unet, (3, 32, 32), predicts="epsilon", betas=BETAS, steps=6))
    assert "convention" not in capsys.readouterr().err
    expected = family.latents([""] * 2, [0, 1])
    torch.testing.assert_close(module.latents([""], [0, 1]), expected, rtol=0, atol=1e-5)
    assert 0.1 < expected.std() < 0.6  # an image, where noise would have 1


# A trained network that predicts noise


def noise_predictor(seed: int) -> pdmd.FlowModel:
    """The network of examples/digits.py, trained on its digits with DDPM's loss."""
    example = runpy.run_path(str(ROOT / "examples/digits.py"))
    digits, labels = example["real_digits"]()
    torch.manual_seed(seed)
    net, updates, batch = example["Net"](128), 4000, 128
    optimizer = torch.optim.Adam(net.parameters(), fused=True)
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, 3e-3, total_steps=updates)
    for _ in range(updates):
        rows, timesteps = torch.randint(len(digits), (batch,)), torch.randint(1000, (batch,))
        signal, eps = SIGNAL[timesteps].float().view(-1, 1, 1, 1), torch.randn(batch, 1, 8, 8)
        x = signal.sqrt() * digits[rows] + (1 - signal).sqrt() * eps
        some_labels = labels[rows].masked_fill(torch.rand(batch) < 0.1, 10)
        optimizer.zero_grad()
        nn.functional.mse_loss(net(x, timesteps / 1000, some_labels), eps).backward()
        optimizer.step()
        schedule.step()
    return pdmd.FlowModel(
        net,
        (1, 8, 8),
        forward=lambda net, x, t, cond: net(x, t / 1000, cond),
        predicts="epsilon",
        betas=BETAS,
        prompts=list("0123456789"),
        condition=lambda prompts: torch.tensor([int(prompt or 10) for prompt in prompts]),
        guidance=1.5,
    )


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_the_student_of_a_noise_predictor_beats_its_undistilled_baseline(seed, tmp_path):
    """`pytest -s` prints the Fréchet distances. Samples are compared with the teacher's, because CFG
    takes the teacher itself as far from the real digits as the baseline is."""
    teacher = noise_predictor(seed)
    models = {
        "teacher": load_model(teacher),
        "undistilled": load_model(teacher, steps=4, guidance=1),
        "undistilled with CFG": load_model(teacher, steps=4),
        "no warm start": pdmd.distill(teacher, out=tmp_path / "cold", warm_start=0, quiet=True),
        "student": pdmd.distill(teacher, out=tmp_path / "default", quiet=True),
    }
    prompts = teacher.prompts * 300
    reference = models["teacher"].latents(prompts, range(3000, 6000))
    distance = {name: frechet_distance(m.latents(prompts, range(3000)), reference) for name, m in models.items()}
    print(distance)
    assert distance["student"] < distance["undistilled"] / 3
    assert distance["student"] < 0.75 * distance["no warm start"]
    assert distance["student"] < distance["undistilled with CFG"]
