"""The benchmark's public functions take each argument in each of its usual types, in any of torch's modes, and name an
argument of another type in one line. Each function used to convert its own arguments, and crashed on the rest."""

import inspect
import os
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import fields
from fractions import Fraction
from itertools import cycle
from pathlib import Path, PurePath
from typing import Any

import numpy as np
import pandas as pd
import pytest
import torch
from PIL import Image

import pdmd
from pdmd.benchmark import api
from pdmd.benchmark.commands.benching.options import COMMAND_LINE
from pdmd.benchmark.features import raft
from pdmd.benchmark.run import Request
from pdmd.benchmark.running.settings import CONVERTERS
from pdmd.errors import UserError
from pdmd.media import write_png
from tests.support.panning_clips import as_tensor, pan
from tests.support.renderer import Renderer
from tests.support.tiny_judge import write_judge
from tests.support.two_folders import write_clips

CLIP = pan(0, frames=2)
CPU = ["cpu", torch.device("cpu"), np.str_("cpu")]
FPS = [8, 8.0, np.int64(8), np.float32(8), torch.tensor(8), Fraction(8)]


def paths(path: Path | str) -> list[Any]:
    return [str(path), Path(path), PurePath(path), np.str_(path)]


def flags(value: bool) -> list[Any]:
    return [value, int(value), np.bool_(value), torch.tensor(value)]


def ints(value: int) -> list[Any]:
    return [value, np.int64(value), torch.tensor(value), float(value)]


def texts(text: str) -> list[Any]:
    return [text, np.str_(text)]


def lists(*items: Any) -> list[Any]:
    return [list(items), items, np.array(items), pd.Series(items, index=range(5, 5 + len(items)))]


def pixels() -> list[Any]:
    """Two frames of a clip, or two images."""
    files = ["0.png", "1.png"]
    for file, frame in zip(files, CLIP, strict=True):
        write_png(Path(file), frame)
    in_memory = [CLIP, CLIP / 255, as_tensor(CLIP), [*map(Image.fromarray, CLIP)], pd.Series([*CLIP])]
    return [*in_memory, *lists(*files), [*map(Path, files)]]


def usual_arguments(function: str, weights: Callable[[str], Path]) -> dict[str, list[Any]]:
    """For each argument of a function, the same value in each usual type."""

    def network(file: Path) -> dict[str, list[Any]]:
        return {"device": CPU, "weights": paths(file), "fetch": flags(False)}

    def measuring() -> dict[str, list[Any]]:
        write_clips(Path())
        files = [{"lpips_trunk": file} for file in paths(weights("alexnet"))]
        return {"out": paths("out"), "limit": ints(1), "device": CPU, "weights": files, "quiet": flags(True)}

    match function:
        case "optical_flow_dis":
            return {"clip": pixels()}
        case "optical_flow":
            return {"clip": pixels(), **network(weights("raft"))}
        case "dynamic_degree":
            return {"clip": pixels(), "fps": FPS, **network(weights("raft"))}
        case "lpips":
            return {"images": pixels(), **network(weights("alexnet"))}
        case "dinov3_similarity":
            return {"images": pixels(), **network(weights("dinov3"))}
        case "prompt_match":
            return {"clip": pixels(), "prompt": texts("a cat"), "fps": FPS, **network(write_judge(Path("judge")))}
        case "assert_same_sample":
            rule = {"tolerance": FPS, "allow": [*lists("blur"), "blur"], "picture": paths("difference.png")}
            rule |= {"min_psnr": FPS, "min_ssim": ints(1), "batch": flags(False)}
            return {"new": pixels(), "reference": pixels(), **rule}
        case "results":
            return {"folder": paths("base"), "suite": texts("motion"), **measuring()}
        case "compare":
            Path("gates.toml").write_text('suite = "motion"\n[gate.optical_flow_dis]\nmargin = 0.1\n')
            sides = {"base": paths("base"), "student": paths("student"), "gates": paths("gates.toml")}
            return sides | {"same_noise": flags(True), **measuring()}
        case "bench":
            model = {"suite": texts("motion"), "models": lists(Renderer(frames=2)), "batch_size": ints(1)}
            prompts = {"prompts": lists("a red circle"), "clips": flags(False), "reports": flags(False)}
            return model | prompts | measuring()
    raise AssertionError(f"add the arguments of {function}")


def outcome(function: str, arguments: dict[str, Any]) -> Any:
    value = getattr(pdmd, function)(**arguments)
    if function == "compare":
        return str(value)
    if function == "bench":
        value = pdmd.results(*value)
    return value.to_csv() if isinstance(value, pd.DataFrame) else value


@contextmanager
def default_dtype(dtype: torch.dtype) -> Iterator[None]:
    torch.set_default_dtype(dtype)
    try:
        yield
        assert torch.get_default_dtype() == dtype
    finally:
        torch.set_default_dtype(torch.float32)


MODES = [
    torch.inference_mode,
    lambda: default_dtype(torch.bfloat16),
    lambda: torch.autocast("cpu", torch.bfloat16),
    torch.no_grad,
    lambda: default_dtype(torch.float64),
]
FUNCTIONS = [name for name in pdmd.__all__ if getattr(getattr(pdmd, name), "__module__", "").startswith("pdmd.bench")]


@pytest.fixture(autouse=True)
def quick_networks(tmp_path, monkeypatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(raft, "ITERATIONS", 1)
    yield
    api.free_networks()


@pytest.mark.integration
@pytest.mark.parametrize(
    "function", [pytest.param(name, marks=pytest.mark.long) if "dino" in name else name for name in FUNCTIONS]
)
def test_each_usual_type_and_mode_gives_the_same_value(function, random_weights) -> None:
    usual = usual_arguments(function, random_weights)
    assert set(inspect.signature(getattr(pdmd, function)).parameters) - {"settings"} <= usual.keys()
    plain = {name: forms[0] for name, forms in usual.items()}
    expected = outcome(function, plain)

    rng = random.Random(0)
    shuffled = {name: cycle(rng.sample(forms, len(forms))) for name, forms in usual.items()}
    calls = max(len(MODES), *map(len, usual.values()))
    for mode in [*MODES, *[nullcontext] * calls][:calls]:
        arguments = {name: next(forms) for name, forms in shuffled.items()}
        if mode is not nullcontext:
            api.free_networks()  # a network that is loaded in this mode has to give the same value too
        generator = torch.get_rng_state()
        with mode():
            assert outcome(function, arguments) == expected, arguments
        assert torch.equal(torch.get_rng_state(), generator)

    for name in usual.keys() - {"clip", "images"}:  # test_metric_functions.py has the pixels that are refused
        with pytest.raises(UserError, match=name) as refusal:
            outcome(function, plain | {name: object()})
        assert os.linesep not in str(refusal.value)


def test_a_function_runs_in_the_callers_modes_and_its_draws_count() -> None:
    """People measure what autocast does to their model."""
    modes, draws = set(), []

    def make(prompt: str, seed: int) -> np.ndarray:
        modes.add((torch.is_autocast_enabled("cpu"), torch.is_inference_mode_enabled(), torch.get_default_dtype()))
        draws.append(torch.rand(1, dtype=torch.float64).item())
        return np.roll(CLIP[0], seed, 0)

    def manifest() -> str:
        (result,) = pdmd.bench("diversity", [make], prompts=["a cat"], quiet=True, reports=False)
        return result.with_name("manifest.jsonl").read_text()

    with torch.autocast("cpu"), torch.inference_mode(), default_dtype(torch.float64):
        under_autocast = manifest()
    assert modes == {(True, True, torch.float64)}
    assert manifest() != under_autocast  # its samples are not reused
    assert len(set(draws)) == len(draws)


@pytest.mark.parametrize("collection", [set, dict.fromkeys])
def test_prompts_may_be_a_set_or_a_dict_and_a_flag_none(collection) -> None:
    prompts = ["a blue circle", "a red circle"]
    (result,) = pdmd.bench("motion", [Renderer(frames=2)], prompts=collection(prompts), clips=None, reports=False)
    assert list(pdmd.results(result).prompt) == prompts


def test_every_setting_has_a_type() -> None:
    """A new option would otherwise reach the benchmark as the caller has given it."""
    names = {field.name for field in (*COMMAND_LINE, *fields(Request))}
    names.remove("metric")  # Python has it as `metrics`
    names.remove("guesses_base")  # the command sets it, and no caller
    assert names - CONVERTERS.keys() == {"suite", "model", "models", "teacher", "codec", "shard", "folders"}


@pytest.mark.parametrize("function", [pdmd.lpips, pdmd.dinov3_similarity])
def test_two_batches_are_refused_with_what_to_give(function) -> None:
    """Other libraries' LPIPS takes two, and the second one became the device."""
    for batch in as_tensor(CLIP), CLIP, [*CLIP], Image.fromarray(CLIP[0]):
        with pytest.raises(UserError, match="takes one list or batch"):
            function(batch, batch)


def test_an_unknown_setting_is_named() -> None:
    with pytest.raises(UserError, match=r"pdmd\.compare: unknown setting 'devise'.*did you mean 'device'"):
        pdmd.compare("base", "student", devise="cpu")
