"""The trainer's public functions take Python's usual types, work in any mode of torch, and leave the caller's state."""

import contextlib
import json
import random
from functools import partial
from pathlib import Path, PurePath

import numpy as np
import pandas as pd
import pytest
import torch

import pdmd
from pdmd.errors import UserError
from pdmd.sample import load_model
from pdmd.teachers import Compute
from tests.support.own_modules import CLASSES, SHAPE, images, labels_of, seeded

#: For each kind of argument, the functions that turn a plain value into its usual types.
INT = (int, np.int64, np.uint8, np.array, torch.tensor)
FLOAT = (float, np.float32, np.float64, torch.tensor)
TEXT = (str, np.str_)
FLAG = (bool, int, np.bool_, torch.tensor)
PATH = (str, Path, PurePath, np.str_)
DEVICE = (str, torch.device)
DTYPE = (str, lambda name: getattr(torch, name), np.dtype)
TEXTS = (list, tuple, np.array, pd.Index, lambda values: pd.Series(values, range(5, 5 + len(values))))
NUMBERS = (*TEXTS, torch.tensor, lambda values: [torch.tensor(value) for value in values])
COMPUTE = (lambda device: Compute(device=device), lambda device: Compute(device=torch.device(device)))
#: No argument takes these.
ODD = (object(), {1: 2j}, torch.zeros(2, 2, dtype=torch.complex64))

SHORT = {"batch": 4, "fits": 1, "ema": 0, "probe_every": 0}


@pytest.fixture(scope="module")
def run(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("manners") / "run"
    pdmd.distill(images(), out=folder, generator_steps=2, lr=0.25, quiet=True, **SHORT)
    return folder


def described(model) -> str:
    """All that a benchmark would record of a model, and one of its samples."""
    return json.dumps([model.identity, model.name, model.fps, model.latents(["a"], [0]).tolist()])


def calls(run: Path) -> dict:
    """For each function: a call that returns something to compare, and the value and the types of each argument."""
    net, student = seeded(), pdmd.load_student(run, images())
    untrained = partial(pdmd.FlowModel, net, condition=labels_of, check_convention=False)
    request = {"prompts": (["a", "b"], TEXTS), "seeds": ([3, 4], NUMBERS), "frames": (1, INT)}
    return {
        "FlowModel": (
            lambda **arguments: described(load_model(untrained(**arguments))),
            {"shape": (SHAPE, NUMBERS), "prompts": (CLASSES, TEXTS), "guidance": (1.5, FLOAT), "shift": (2.0, FLOAT)}
            | {"predicts": ("sample", TEXT), "betas": ([0.25, 0.5, 0.75], NUMBERS), "negative_prompt": ("c", TEXT)}
            | {"steps": (3, INT), "frames": (1, INT), "fps": (8, INT), "name": ("mine", TEXT)},
        ),
        "distill": (  # a finished run is returned only if every setting is understood as its own
            lambda **arguments: described(pdmd.distill(images(), **SHORT | arguments)),
            {"method": ("phased", TEXT), "out": (str(run), PATH), "recipe": ("module", PATH), "quiet": (True, FLAG)}
            | {"generator_steps": (2, INT), "lr": (0.25, FLOAT), "device": ("cpu", DEVICE), "dtype": ("float32", DTYPE)}
            | {"tune": (True, (bool, np.bool_, torch.tensor))},
        ),
        "load_student": (
            lambda **arguments: described(pdmd.load_student(teacher=images(), **arguments)),
            {"run": (str(run), PATH), "device": ("cpu", DEVICE)},
        ),
        "load_model": (
            lambda **arguments: described(load_model(images(), **arguments)),
            {"steps": (3, INT), "guidance": (1.5, FLOAT), "negative_prompt": ("c", TEXT), "compute": ("cpu", COMPUTE)},
        ),
        "load_model by name": (
            lambda **arguments: load_model(**arguments).latents([""], [0]).tolist(),
            {"spec": ("mixture", PATH), "steps": (2, INT)},
        ),
        "generate": (lambda **arguments: student.generate(**arguments).tolist(), request),
        "latents": (lambda **arguments: student.latents(**arguments).tolist(), request),
        "generate of a function": (
            lambda **arguments: load_model(paint).generate(**arguments).tolist(),
            request,
        ),
    }


def paint(prompt: str, seed: int) -> torch.Tensor:
    return torch.rand(3, 4, 4, generator=torch.Generator().manual_seed(seed + ord(prompt)))


FUNCTIONS = (
    *("FlowModel", "distill", "load_student", "load_model", "load_model by name"),
    *("generate", "latents", "generate of a function"),
)


@pytest.mark.parametrize("function", FUNCTIONS)
def test_each_usual_type_of_each_argument_gives_the_same_result(function, run):
    """Every type of an argument comes once, with a seeded choice of the other arguments' types."""
    call, arguments = calls(run)[function]
    expected = call(**{name: types[0](value) for name, (value, types) in arguments.items()})
    rng, count = random.Random(0), max(len(types) for _, types in arguments.values())
    orders = {name: rng.sample(types, len(types)) for name, (_, types) in arguments.items()}
    for i in range(count):
        typed = {name: orders[name][i % len(types)](value) for name, (value, types) in arguments.items()}
        assert call(**typed) == expected, typed


@pytest.mark.parametrize("function", FUNCTIONS)
def test_any_other_type_gets_one_line_that_names_the_argument(function, run):
    call, arguments = calls(run)[function]
    plain = {name: types[0](value) for name, (value, types) in arguments.items()}
    for name in arguments:
        is_collection = "seeds" in arguments and name != "frames"  # `generate` takes any collection
        for odd in ODD[:1] if is_collection else ODD:
            with pytest.raises(UserError, match=rf"\A[^\n]*\b{name}\b[^\n]*\Z"):
                call(**plain | {name: odd})


@pytest.mark.parametrize("name", ["lora", "lora_strength", "scheduler"])
def test_the_arguments_for_pipelines_are_converted_too(name):
    with pytest.raises(UserError, match=f"^{name} is"):
        load_model("sprites", **{name: object()})
    with pytest.raises(UserError, match=r"none\.safetensors"):
        load_model("sprites", lora=Path("none.safetensors"), lora_strength=np.float32(0.5))


@contextlib.contextmanager
def default_dtype(dtype: torch.dtype):
    torch.set_default_dtype(dtype)
    try:
        yield
    finally:
        torch.set_default_dtype(torch.float32)


MODES = {
    "inference_mode": torch.inference_mode,
    "no_grad": torch.no_grad,
    "autocast": lambda: torch.autocast("cpu"),
    "bfloat16": lambda: default_dtype(torch.bfloat16),
    "float64": lambda: default_dtype(torch.float64),
}


@pytest.mark.integration
@pytest.mark.parametrize("mode", MODES)
def test_the_callers_modes_change_no_result_and_its_generator_is_untouched(mode, run, tmp_path):
    def results(teacher: pdmd.FlowModel, out: Path) -> list:
        student = pdmd.distill(teacher, out=out, generator_steps=2, lr=0.25, quiet=True, **SHORT)
        return [
            student.generate(["a"], [0]).tolist(),
            student.latents(["a"], [0]).tolist(),
            described(load_model(teacher)),
        ]

    teacher = images()
    expected, state = results(teacher, run), torch.get_rng_state()
    with MODES[mode]():
        assert results(teacher, tmp_path) == expected
    assert torch.equal(torch.get_rng_state(), state)


def test_the_users_code_gets_prompts_of_any_type_from_any_collection():
    def classes(prompts: list) -> torch.Tensor:
        return torch.tensor([int(prompt or 3) for prompt in prompts])

    model = load_model(images(prompts=["0", "1"], condition=classes))
    expected = model.latents(["0", "2"], [0, 1])
    for prompts in [0, 2], torch.tensor([0, 2]), {0, 2}, {"0": "zero", "2": "two"}:
        assert torch.equal(model.latents(prompts, {0, 1}), expected)
    by_index = load_model(lambda index, seed: paint(CLASSES[index], seed))
    assert np.array_equal(by_index.generate([1], [0]), load_model(paint).generate(["b"], [0]))


def test_a_decoder_may_need_the_callers_autocast():
    decoder = torch.nn.Conv2d(1, 3, 1).bfloat16()
    with torch.autocast("cpu"):
        model = load_model(images(to_pixels=lambda x: decoder(x).sigmoid()))
        assert model.generate(["a"], [0]).shape == (1, 1, 4, 4, 3)


def test_the_callers_autocast_keeps_no_stale_weights_in_training(tmp_path):
    """Its cache outlived the updates of a module in bfloat16."""
    settings = {"generator_steps": 4, "lr": 0.1, "dtype": "bfloat16", "quiet": True} | SHORT
    teacher = images(torch.nn.Linear(4, 4), forward=lambda net, x, t, cond: net(x), check_convention=False)
    expected = pdmd.distill(teacher, out=tmp_path / "plain", **settings)
    with torch.autocast("cpu"):
        student = pdmd.distill(teacher, out=tmp_path / "autocast", **settings)
    assert torch.equal(student.latents(["a"], [0]), expected.latents(["a"], [0]))


def test_a_condition_draws_anew_in_each_call(tmp_path):
    teacher = images(condition=lambda prompts: torch.randint(3, (len(prompts),)))
    student = pdmd.distill(teacher, out=tmp_path, generator_steps=2, quiet=True, **SHORT)
    assert student.experts  # from now on, its identity looks for changes
    for sample in student.generate, student.latents:
        assert sample(["a"], range(32)).tolist() != sample(["a"], range(32)).tolist()
        assert "changed_in_memory" not in student.identity


@pytest.mark.parametrize("make", [images, lambda: "mixture"], ids=["module", "name"])
def test_on_step_has_the_callers_modes_and_its_draws_count(make, tmp_path):
    seen = []

    def note(*_) -> None:
        seen.append((torch.rand(1).item(), torch.is_grad_enabled(), torch.is_autocast_enabled("cpu")))

    rng = torch.Generator().set_state(torch.get_rng_state())
    with torch.no_grad(), torch.autocast("cpu"):
        pdmd.distill(make(), out=tmp_path, generator_steps=2, on_step=note, quiet=True, **SHORT)
        note()
    assert seen == [(torch.rand(1, generator=rng).item(), False, True) for _ in range(3)]


def test_loading_a_pipeline_leaves_the_generator_and_the_progress_bars():
    from diffusers.utils import logging as diffusers_logging
    from transformers.utils import logging as transformers_logging

    libraries, state = (diffusers_logging, transformers_logging), torch.get_rng_state()
    for library in libraries:
        library.enable_progress_bar()
    load_model("sprites")
    assert torch.equal(torch.get_rng_state(), state)
    assert all(library.is_progress_bar_enabled() for library in libraries)


@pytest.mark.parametrize("last_step", [3, 6])
def test_an_exception_in_on_step_saves_the_run_first(last_step, tmp_path):
    """A logger that has lost its connection, or a search that prunes a trial, must not cost updates."""
    steps = []

    def fail(metrics: dict, step: int) -> None:
        steps.append(step)
        if step == last_step:
            raise ConnectionError("the logger is gone")

    arguments = {"out": tmp_path, "generator_steps": 6, "early_steps": 2, "on_step": fail, "quiet": True} | SHORT
    with pytest.raises(ConnectionError, match="the logger is gone"):
        pdmd.distill(images(), **arguments)
    assert (tmp_path / f"checkpoints/step-{last_step:06d}").is_dir()
    pdmd.distill(images(), **arguments)
    assert steps == [1, 2, 3, 4, 5, 6]


def test_on_step_gets_the_teachers_values_with_each_validation(tmp_path):
    """Without them, a live plot has nothing to compare the student's values with."""
    rows = []
    settings = {"generator_steps": 4, "probe_every": 2, "batch": 8, "pool": 16}
    pdmd.distill("mixture", "dmd", out=tmp_path, on_step=lambda row, _: rows.append(row), quiet=True, **settings)
    first_line = json.loads((tmp_path / "metrics.jsonl").read_text().splitlines()[0])
    assert [row.get("teacher/distance") for row in rows] == [None, first_line["teacher/distance"]] * 2
