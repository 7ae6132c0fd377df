"""The choice of attention and compilation before a long run. A stand-in for torch.compile keeps the tests quick."""

import json

import pytest
import torch
from torch.utils._pytree import tree_map

from pdmd.teachers import Compute, load_teacher
from pdmd.train.memory import advice
from pdmd.train.preparing import tuner
from pdmd.train.preparing.tuner import Trial
from tests.support.short_settings import TINY_OPTIONS
from tests.support.simulation.card import card
from tests.support.tiny_pipelines import FAMILIES


def trials_of(folder) -> list[Trial]:
    teacher = load_teacher(str(folder))
    return tuner.trials(teacher, teacher.encode(["a cat"]))


@pytest.mark.parametrize("name", FAMILIES)
def test_a_block_of_each_family_is_timed(tiny, name, monkeypatch):
    monkeypatch.setattr(torch, "compile", lambda call: call)
    plain, compiled = trials_of(tiny(name))
    assert (plain.compute.compile, compiled.compute.compile, compiled.problem) == (False, True, "")


def test_a_way_that_fails_or_disagrees_is_not_used(wan_folder, monkeypatch):
    def wrong(call):
        return lambda *args, **kwargs: tree_map(lambda x: 1.01 * x, call(*args, **kwargs))

    def broken(call):
        raise RuntimeError("no compiler\nand a long story")

    for stand_in, problem in (wrong, "its results differ"), (broken, "no compiler"):
        monkeypatch.setattr(torch, "compile", stand_in)
        assert tuner.in_words(trials_of(wan_folder)) == [
            f"speed of a block with attention=torch compile=true: not used: {problem}",
            "training with attention=torch compile=false",
        ]


def test_only_a_clear_gain_replaces_plain_torch():
    plain, other = Compute(), Compute(compile=True)
    assert tuner.fastest([Trial(plain, 1.0), Trial(other, 0.98)]).compute == plain
    assert tuner.fastest([Trial(plain, 1.0), Trial(other, 0.8)]).compute == other


@pytest.mark.integration
@pytest.mark.parametrize(
    "stated", [{}, {"compile": False}, {"compile": True}, {"attention": "torch"}, {"keep_attention": False}], ids=str
)
def test_a_long_run_tunes_all_that_the_user_has_not_set(cli, tmp_path, wan_folder, monkeypatch, stated):
    monkeypatch.setattr(torch, "compile", lambda call: call)
    monkeypatch.setattr(advice, "long_run_seconds", lambda *_: 7200.0)
    monkeypatch.setattr(advice, "should_keep_attention", lambda *_: True)
    monkeypatch.setattr(tuner, "fastest", lambda trials: trials[-1])
    options = [f"--set={key}={value}".lower() for key, value in stated.items()]
    assert cli("train", "--teacher", wan_folder, "--out", "run", *TINY_OPTIONS, *options) == 0
    expected = {"tune": True, "attention": "torch", "compile": True, "keep_attention": True} | stated
    config = json.loads((tmp_path / "run/config.json").read_text())["config"]
    assert {key: config[key] for key in expected} == expected


def test_a_backend_that_the_user_has_set_is_the_only_one_tried(wan_folder, monkeypatch):
    monkeypatch.setattr(tuner, "_timed", lambda *_: ([], 1.0))
    with card(1e9):
        teacher = load_teacher(str(wan_folder), compute=Compute(device="cuda"))
        trials = tuner.trials(teacher, teacher.encode(["a cross"]), to_tune={"compile"})
    assert [trial.name for trial in trials] == ["attention=torch compile=false", "attention=torch compile=true"]


@pytest.mark.slow
def test_a_really_compiled_block_agrees_with_plain_torch(wan_folder):
    assert [trial.problem for trial in trials_of(wan_folder)] == ["", ""]
