"""A batch goes through a stock teacher's network together, and each sample gets what it would get alone."""

import diffusers
import pytest
import torch

from pdmd.teachers.families.stock import batches
from pdmd.teachers.interface import Compute, Lora
from pdmd.teachers.load import load_teacher
from tests.support.stock_pipelines import BUILDERS, PROMPTS, picture

QUICK = {"sdxl", "kontext", "hunyuan_video"}


def batch_of(teacher):
    """Three samples with different latents, noise levels, prompts and images."""
    x = torch.randn(3, *teacher.shape(teacher.frames), generator=torch.Generator().manual_seed(0))
    images = [picture(seed) for seed in range(3)] if teacher.first_frames else None
    return x, torch.tensor([0.9, 0.5, 0.2]), teacher.encode(PROMPTS[1:], images)


def counted_calls(teacher) -> list[None]:
    calls = []
    teacher.experts[0].register_forward_hook(lambda *_: calls.append(None))
    return calls


def assert_close(actual, expected):
    assert (actual - expected).norm() < 1e-4 * expected.norm()


@pytest.mark.integration
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.long] * (name not in QUICK)) for name in BUILDERS]
)
def test_a_batch_has_the_velocities_and_gradients_of_single_samples(stock, name):
    teacher = load_teacher(str(stock(name)))
    assert teacher.differences() == []
    x, t, cond = batch_of(teacher)
    student = teacher.network(lora=Lora("student", rank=2, alpha=2, seed=0))
    weights = [weight for weight in student.parameters() if weight.requires_grad]

    def results():
        latents = x.clone().requires_grad_()
        v = teacher.velocity(student, latents, t, cond)
        to_latents, *to_weights = torch.autograd.grad(v.pow(2).sum(), [latents, *weights], materialize_grads=True)
        return teacher.guided(x, t, cond), v, to_latents, torch.cat([g.flatten() for g in to_weights])

    assert teacher.joins_samples
    joined = results()
    teacher.joins_samples = False
    for actual, expected in zip(joined, results(), strict=True):
        assert_close(actual, expected)


@pytest.mark.parametrize(("name", "calls_in_a_step"), [("sd15", 1), ("kontext", 2)])
def test_the_network_runs_once_for_each_call_of_a_step(stock, name, calls_in_a_step):
    """In bfloat16 too, whose rounding must not fail the check."""
    teacher = load_teacher(str(stock(name)), compute=Compute("bfloat16"))
    batch, calls = batch_of(teacher), counted_calls(teacher)
    teacher.guided(*batch)
    assert len(calls) == calls_in_a_step


def test_a_network_that_mixes_up_its_batch_gets_single_samples(stock, monkeypatch):
    kind = diffusers.UNet2DConditionModel
    forward = kind.forward

    def with_first_timestep(self, sample, timestep, **kwargs):
        return forward(self, sample, timestep.flatten()[0], **kwargs)

    expected = load_teacher(str(stock("sd15")))
    expected = expected.guided(*batch_of(expected))
    monkeypatch.setattr(kind, "forward", with_first_timestep)
    teacher = load_teacher(str(stock("sd15")))
    assert not teacher.joins_samples
    assert_close(teacher.guided(*batch_of(teacher)), expected)


def test_large_samples_are_not_joined(stock, monkeypatch):
    """They would gain nothing."""
    monkeypatch.setattr(batches, "LARGEST_JOINED_LATENT", 16)
    teacher = load_teacher(str(stock("sd15")))
    batch, calls = batch_of(teacher), counted_calls(teacher)
    teacher.guided(*batch)
    assert (len(calls), teacher.differences()) == (3, [])
