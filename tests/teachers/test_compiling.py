"""A long run on a GPU compiles its blocks, but only if they still compute the same. Stand-ins for torch.compile keep
the tests quick."""

import json

import pytest
import torch
from torch.nn.functional import scaled_dot_product_attention
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_map

from pdmd.teachers import load_teacher
from pdmd.teachers.runtime.compiling import COMPILER_OPTIONS, compile_problem
from pdmd.teachers.solvers import noise
from pdmd.train.memory import advice
from tests.support import stock_pipelines
from tests.support.round_trip import SHORT_RUN
from tests.support.short_settings import TINY_OPTIONS
from tests.support.simulation.card import card
from tests.support.simulation.kernels import COMPILED, stand_in_kernels
from tests.support.tiny_pipelines import FAMILIES

DIFFERS = "a compiled block gives other results"


def problem_of(folder, for_training: bool = True) -> str:
    teacher = load_teacher(str(folder))
    net, x, cond = teacher.experts[0], noise(teacher, [0], teacher.frames), teacher.encode(["a cat"])
    return compile_problem(net, lambda: teacher.velocity(net, x, torch.tensor([0.9]), cond), for_training)


@pytest.mark.parametrize("name", FAMILIES)
def test_a_block_of_each_family_is_checked(tiny, name):
    with stand_in_kernels() as used:
        assert problem_of(tiny(name)) == ""
    assert used == {COMPILED}


def test_a_compiler_that_fails_or_disagrees_is_not_used(wan_folder, monkeypatch):
    def wrong(call, **_):
        return lambda *args, **kwargs: tree_map(lambda x: 1.01 * x, call(*args, **kwargs))

    def not_finite(call, **_):
        return lambda *args, **kwargs: tree_map(lambda x: torch.nan * x, call(*args, **kwargs))

    def broken(call, **_):
        raise RuntimeError("no compiler\nand a long story")

    for stand_in, problem in (wrong, DIFFERS), (not_finite, DIFFERS), (broken, "no compiler"):
        monkeypatch.setattr(torch, "compile", stand_in)
        assert problem_of(wan_folder, for_training=False) == problem


class AttentionWithoutGradient(TorchFunctionMode):
    def __torch_function__(self, func, types, args=(), kwargs=None):
        output = func(*args, **kwargs or {})
        return output.detach() if func is scaled_dot_product_attention else output


@pytest.mark.parametrize("name", ["wan2.1", "qwen-image", "z-image", "flux2-klein"])
def test_a_kernel_without_a_gradient_is_noticed(tiny, monkeypatch, name):
    def badly_compiled(call, **_):
        def run(*args, **kwargs):
            with AttentionWithoutGradient():
                return call(*args, **kwargs)

        return run

    monkeypatch.setattr(torch, "compile", badly_compiled)
    assert problem_of(tiny(name)) == DIFFERS


def test_the_compiler_knows_its_options():
    """torch refuses an unknown option, which would leave every job uncompiled."""
    from torch._inductor import config

    assert COMPILER_OPTIONS.keys() <= config.get_config_copy().keys()


def settings_of_long_run(cli, teacher, monkeypatch, *options: str) -> tuple[dict, set[str]]:
    """Train a tiny run as if it were long. Return its recorded settings, and the stand-ins that it has used."""
    monkeypatch.setattr(advice, "long_run_seconds", lambda *_: 7200.0)
    monkeypatch.setattr(advice, "should_keep_attention", lambda *_: True)
    with stand_in_kernels() as used, card(1e9):
        assert cli("train", "--teacher", teacher, "--out", "run", *options) == 0
    with open("run/config.json") as file:
        return json.load(file)["config"], used


@pytest.mark.integration
@pytest.mark.parametrize("stated", [{}, {"compile": False}, {"keep_attention": False}], ids=str)
def test_a_long_run_tunes_all_that_the_user_has_not_set(cli, wan_folder, monkeypatch, stated):
    options = [f"--set={key}={value}".lower() for key, value in stated.items()]
    config, _ = settings_of_long_run(cli, wan_folder, monkeypatch, *TINY_OPTIONS, "--device=cuda", *options)
    expected = {"tune": True, "attention": "torch", "compile": True, "keep_attention": True} | stated
    assert {key: config[key] for key in expected} == expected


@pytest.mark.integration
def test_a_run_on_the_cpu_is_not_compiled(cli, wan_folder, monkeypatch):
    config, used = settings_of_long_run(cli, wan_folder, monkeypatch, *TINY_OPTIONS)
    assert (config["compile"], used) == (False, set())


@pytest.mark.long
@pytest.mark.parametrize(("name", "is_compiled"), [("flux1", True), ("sd3", False)])
def test_an_unmodified_pipeline_is_compiled_if_it_names_its_blocks(cli, tmp_path, monkeypatch, name, is_compiled):
    teacher = stock_pipelines.save(getattr(stock_pipelines, name), tmp_path / "teacher")
    options = [f"--set={setting}" for setting in (*SHORT_RUN, "prompt_count=2")]
    config, _ = settings_of_long_run(cli, teacher, monkeypatch, *options, "--method=phased", "--device=cuda")
    assert config["compile"] == is_compiled


@pytest.mark.slow
def test_a_really_compiled_block_agrees_with_plain_torch(wan_folder):
    assert problem_of(wan_folder) == ""
