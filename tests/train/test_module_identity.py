"""Never a wrong student, never a stale number: the copy of a module learns, and changed code is noticed."""

import json
import shutil
import warnings
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image
from torch import nn
from torch.testing._internal.two_tensor import TwoTensor

import pdmd
from pdmd.errors import UserError
from pdmd.sample import Student, load_model
from pdmd.teachers.families.module_fingerprint import weights_sha256
from tests.support import own_modules
from tests.support.own_modules import images, labels_of, seeded

SHORT = {"generator_steps": 2, "batch": 4, "fits": 1, "ema": 0, "probe_every": 0, "quiet": True}
CHANGED = "does not compute what it did"


def distill(teacher: pdmd.FlowModel, out: Path, **settings) -> Student:
    return pdmd.distill(teacher, out=out, **SHORT | settings)


@pytest.fixture(scope="module")
def finished(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("identity") / "run"
    distill(images(), folder)
    return folder


@pytest.fixture
def run(finished, tmp_path) -> Path:
    return shutil.copytree(finished, tmp_path / "run")


# The gradient reaches the copy


def calling_the_original() -> pdmd.FlowModel:
    net = seeded().eval()
    return images(net, forward=lambda _, x, t, cond: net(x, t, cond))


def calling_it_in_part() -> pdmd.FlowModel:
    net = seeded().eval()
    return images(net, forward=lambda copy, x, t, cond: copy(x, t, cond) + net(x, t, cond))


def calling_another_network() -> pdmd.FlowModel:
    net = seeded().eval()
    return images(nn.Identity(), forward=lambda _, x, t, cond: net(x, t, cond))


class NoBackward(torch.autograd.Function):
    @staticmethod
    def forward(ctx, x):
        return x.clone()


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (calling_the_original, "still calls the original's layers"),
        (calling_another_network, "calls a network that is not part of it"),
        (lambda: images(forward=lambda net, *inputs: NoBackward.apply(net(*inputs))), "fails in the backward pass"),
    ],
)
def test_a_copy_that_cannot_learn_is_refused(make, message, tmp_path):
    """Such a run ended well, with the teacher as its student."""
    teacher = make()
    gradients = {parameter: torch.ones_like(parameter) for parameter in teacher.net.parameters()}
    for parameter, gradient in gradients.items():
        parameter.grad = gradient
    with pytest.raises(UserError, match=message):
        distill(teacher, tmp_path / "run")
    assert not (tmp_path / "run").exists()
    assert all(parameter.grad is gradient and gradient.eq(1).all() for parameter, gradient in gradients.items())


def test_a_copy_that_shares_some_layers_is_refused_unless_the_user_insists(tmp_path):
    with pytest.raises(UserError, match=r"stages\.0\.0\.weight"):
        distill(calling_it_in_part(), tmp_path, method="sgts")
    teacher = replace(calling_it_in_part(), check_code=False)
    before = weights_sha256(teacher.net)
    distill(teacher, tmp_path, method="sgts")
    student = distill(teacher, tmp_path, method="sgts", generator_steps=3)
    assert weights_sha256(teacher.net) == before != weights_sha256(student.experts[0])


def test_a_second_network_that_is_not_trained_is_named(tmp_path, capsys):
    head = nn.Linear(4, 4)
    distill(images(forward=lambda net, *inputs: head(net(*inputs))), tmp_path)
    assert "uses 2 trainable parameter(s) that are not part of it" in capsys.readouterr().err


def with_compiled_forward() -> pdmd.FlowModel:
    net = seeded()
    net.forward = torch.compile(net.forward, backend="eager")
    return images(net)


@pytest.mark.parametrize(
    "make",
    [with_compiled_forward, lambda: images(condition=torch.inference_mode()(labels_of))],
    ids=["compiled", "mode"],
)
def test_another_form_of_the_module_learns_the_same(make, finished, tmp_path):
    teacher = make()
    expected = pdmd.load_student(finished, images()).latents(["a"], [0])
    assert torch.equal(distill(teacher, tmp_path).latents(["a"], [0]), expected)
    assert all(parameter.grad is None for parameter in teacher.net.parameters())


@pytest.mark.parametrize(
    ("normalise", "weight"), [(nn.utils.weight_norm, "weight_v"), (nn.utils.spectral_norm, "weight_orig")]
)
def test_a_layer_that_computes_its_weight_is_trained(normalise, weight, tmp_path):
    """copy.deepcopy refuses the weight that these functions leave in a layer."""
    with warnings.catch_warnings(action="ignore"):
        net = nn.Sequential(normalise(nn.Linear(4, 4)))
    net(torch.ones(4))
    student = distill(images(net, forward=lambda net, x, t, cond: net(x), check_convention=False), tmp_path)
    assert not torch.equal(getattr(student.experts[0][0], weight), getattr(net[0], weight))


def compiled_inside(compiled: bool) -> pdmd.FlowModel:
    net = nn.Sequential(torch.compile(seeded(), backend="eager") if compiled else seeded())
    return images(net, forward=lambda net, *inputs: net[0](*inputs))


@pytest.mark.integration
def test_compiled_layers_have_the_same_weights_also_in_a_run_of_0_5(tmp_path, monkeypatch):
    expected = distill(compiled_inside(True), tmp_path / "now").latents(["a"], [0])
    assert torch.equal(pdmd.load_student(tmp_path / "now", compiled_inside(False)).latents(["a"], [0]), expected)
    with monkeypatch.context() as as_in_0_5:
        as_in_0_5.setattr(weights_sha256, "__defaults__", ("",))
        distill(compiled_inside(True), tmp_path / "then")
    assert torch.equal(distill(compiled_inside(True), tmp_path / "then").latents(["a"], [0]), expected)


# Changed code


def scaled(factor: float) -> pdmd.FlowModel:
    return images(forward=lambda net, *inputs: factor * net(*inputs))


MENDED = {
    "output": images(forward=lambda net, x, t, cond: -net(x, 1 - t, cond)),
    "condition": images(condition=lambda prompts: labels_of([prompt.replace("b", "c") for prompt in prompts])),
    "condition for ''": images(condition=lambda prompts: labels_of([prompt or "a" for prompt in prompts])),
}


@pytest.mark.parametrize("part", MENDED)
def test_a_run_is_not_returned_or_extended_after_its_code_was_mended(part, run):
    """In a notebook, people mend the wrapper and run the cell again."""
    before = (run / "config.json").read_bytes()
    for generator_steps in 2, 3:
        with pytest.raises(UserError, match=f"{CHANGED}.*its {part}.* differs"):
            distill(MENDED[part], run, generator_steps=generator_steps)
    assert (run / "config.json").read_bytes() == before
    for name in run, run / "checkpoints/step-000002":
        with pytest.raises(UserError, match=CHANGED):
            pdmd.load_student(name, MENDED[part])
    assert load_model(MENDED[part]).identity != load_model(images()).identity


def test_a_run_is_not_returned_for_a_clamped_time_a_frozen_layer_or_another_dtype(run):
    """Each of these gives another student in an empty folder."""
    with pytest.raises(UserError, match=CHANGED):
        distill(images(forward=lambda net, x, t, cond: net(x, t.clamp(min=0.15), cond)), run)
    net = seeded()
    net.stages[0].requires_grad_(False)
    with pytest.raises(UserError, match=r"requires_grad of its stages\.0"):
        distill(images(net), run)
    with pytest.raises(UserError, match="no update would use dtype"):
        distill(images(), run, dtype="bfloat16")


def test_a_run_in_bfloat16_is_not_returned_for_a_call_without_that_dtype(tmp_path):
    distill(images(), tmp_path, dtype="bfloat16")
    with pytest.raises(UserError, match=r"leaves out.*dtype"):
        distill(images(), tmp_path)


def test_a_run_is_not_returned_after_its_betas_were_corrected(tmp_path):
    """Two schedules can be so close that the network's output barely shows it."""

    def with_betas(betas: torch.Tensor) -> pdmd.FlowModel:
        return images(predicts="epsilon", betas=betas, forward=lambda net, x, t, cond: net(x, t / 1000, cond))

    distill(with_betas(torch.linspace(1e-4, 0.02, 1000)), tmp_path / "run")
    distill(with_betas(torch.linspace(1e-4, 0.02, 1000, dtype=torch.float64)), tmp_path / "run")
    with pytest.raises(UserError, match="teacher"):
        distill(with_betas(torch.linspace(0.00085**0.5, 0.012**0.5, 1000) ** 2), tmp_path / "run")


def test_rounding_is_no_change_and_a_small_difference_is_refused(run):
    distill(scaled(1.001), run, generator_steps=3)
    distill(images(), run, generator_steps=4, dtype="bfloat16")
    with pytest.raises(UserError, match=r"differs by 9%.*check_code=False"):
        distill(scaled(1.1), run, generator_steps=4)
    distill(replace(scaled(1.1), check_code=False), run, generator_steps=4)


def test_a_module_with_random_numbers_of_its_own_resumes_until_it_changes(tmp_path):
    teacher = images(forward=lambda net, x, t, cond: net(x, t, cond) + torch.randn_like(x))
    distill(teacher, tmp_path)
    torch.rand(1)
    distill(teacher, tmp_path, generator_steps=3)
    with pytest.raises(UserError, match=CHANGED):
        distill(
            images(forward=lambda net, x, t, cond: 100 + torch.randn_like(x) + net(x, t, cond)),
            tmp_path,
            generator_steps=3,
        )


def test_a_run_without_a_fingerprint_resumes_and_gets_one(run):
    """As those of version 0.5.0."""
    content = json.loads((run / "config.json").read_text())
    del content["fingerprint"]
    (run / "config.json").write_text(json.dumps(content))
    distill(images(), run, generator_steps=3)
    with pytest.raises(UserError, match=CHANGED):
        distill(MENDED["output"], run, generator_steps=3)
    (run / "config.json").write_text(json.dumps(content | {"fingerprint": {"dtype": 3}}))
    with pytest.raises(UserError, match=r"config\.json is damaged"):
        distill(images(), run)


def test_the_same_time_at_one_half_does_not_hide_reversed_time():
    reversed_time = images(forward=lambda net, x, t, cond: net(x, 1 - t, cond))
    assert load_model(reversed_time).identity != load_model(images()).identity


def round_weights(student: Student) -> None:
    for parameter in student.experts[1].parameters():
        parameter.data.copy_(parameter.round(decimals=2))


def round_activations(student: Student) -> None:
    student.experts[0].stages[0][0].register_forward_hook(lambda layer, inputs, output: output.round())


def quantise(student: Student) -> None:
    with warnings.catch_warnings(action="ignore"):
        torch.ao.quantization.quantize_dynamic(student.experts[0], {nn.Linear}, inplace=True)


def wrap_a_weight(student: Student) -> None:
    """As torchao does."""
    layer = student.experts[0].unused
    layer.weight = nn.Parameter(TwoTensor(layer.weight.data, layer.weight.data.round()))


def swap_experts(student: Student) -> None:
    student.experts = student.experts[::-1]


@pytest.mark.parametrize("change", [round_weights, round_activations, quantise, wrap_a_weight, swap_experts])
def test_a_student_that_is_changed_in_memory_has_another_identity(change, finished):
    """The benchmark reuses the samples of an identity."""
    student = pdmd.load_student(finished, images())
    loaded = student.identity
    assert len(student.experts) == 2
    assert student.identity == loaded
    change(student)
    assert student.identity != loaded
    assert student.identity == student.identity


# Samples that are not images, and the command line


def test_points_are_distilled_and_drawn_and_what_needs_pixels_is_named(cli, tmp_path, capsys):
    student = pdmd.distill(own_modules.points(), out=tmp_path / "run", generator_steps=2, ema=0)
    assert "no validation and no previews" in capsys.readouterr().err
    points = student.latents([""], seeds=[0, 1, 2])
    assert points.shape == (3, 2)
    with pytest.raises(UserError, match=r"not an image; call latents"):
        student.generate([""], [0])
    command = "sample", "run", f"--teacher={own_modules.__file__}:points", "--seed=0", "--seed=1", "--seed=2"
    assert cli(*command) == 0
    assert np.array_equal(np.load("sample.npy"), points)
    assert cli(*command, "--out=points.png") == 2
    assert "need .npy" in capsys.readouterr().err


def test_the_command_samples_a_student_with_its_teacher(cli, finished, capsys):
    teacher = f"--teacher={own_modules.__file__}:images"
    expected = pdmd.load_student(finished, images()).generate(["b"], [3])[0, 0]
    for name in finished, finished / "checkpoints/step-000002":
        assert cli("sample", name, teacher, "--prompt=b", "--seed=3") == 0
        assert np.array_equal(Image.open("sample.png"), expected)
    for words, message in {
        (finished, teacher): "--prompt is missing",
        (finished, "--teacher=sprites", "--prompt=b"): "add --teacher FILE.py:make",
        ("mixture", teacher): "is not the student of a FlowModel",
    }.items():
        assert cli("sample", *words) == 2
        assert message in capsys.readouterr().err
