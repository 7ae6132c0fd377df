"""Run folders of other versions: older ones resume, newer ones say so."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from safetensors.numpy import save_file

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.run import Run
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from tests.support import tiny_pipelines


def edited(folder: Path, *settings: str, method: str = "phased", **values: Any) -> Path:
    """A new run folder whose config.json has other values."""
    Run.create(folder, make_config(method, "mixture", None, settings)).close()
    path = folder / "config.json"
    content = json.loads(path.read_text())
    content["config"] |= values.pop("config", {})
    path.write_text(json.dumps(content | values))
    return folder


@pytest.mark.parametrize(
    "values",
    [
        {"version": 99},
        {"version": 99, "config": {"colour": "red"}},
        {"pdmd": "99.0", "config": {"colour": "red"}},
        {"pdmd": "99.0", "config": {"method": "better"}},
    ],
)
def test_what_a_newer_pdmd_wrote_asks_for_an_upgrade(tmp_path, values: dict[str, Any]) -> None:
    with pytest.raises(UserError, match="run was made by a newer pdmd; upgrade pdmd"):
        Run.reopen(edited(tmp_path / "run", **values))


def test_a_newer_run_that_this_version_understands_continues(tmp_path) -> None:
    Run.reopen(edited(tmp_path / "run", pdmd="99.0")).close()


def test_an_unknown_setting_is_named(tmp_path) -> None:
    with pytest.raises(UserError, match=r"config\.json: unknown key 'colour'"):
        Run.reopen(edited(tmp_path / "run", config={"colour": "red"}))


@pytest.mark.parametrize(
    ("version", "heads", "stated", "guidance", "negative_prompt"),
    [
        ("0.1.0", 12, {}, 5.0, ""),
        ("0.2.0", 12, {}, None, ""),
        ("0.1.0", 12, {"guidance": 4, "negative_prompt": "blurry"}, None, None),
        ("0.1.0", 40, {}, None, ""),
        ("0.3.0", 12, {}, None, None),
        ("0.10.0", 12, {}, None, None),
        ("0.1.0", 2, {}, None, None),  # none of Wan's models
    ],
)
def test_a_run_keeps_the_guidance_that_it_was_begun_with(
    tmp_path, version, heads, stated, guidance, negative_prompt
) -> None:
    """Version 0.1.0 took 5 for Wan2.1-1.3B, whose makers take 6. Until 0.3.0 there was no negative prompt."""
    teacher = tiny_pipelines.wan(tmp_path / "wan", heads=heads)
    (teacher / "pdmd.json").write_text(json.dumps(stated))
    for settings, expected in ({}, guidance), ({"guidance": 3.0}, 3.0):
        folder = edited(tmp_path / f"run-{expected}", pdmd=version, config={"teacher": str(teacher), **settings})
        run = Run.reopen(folder)
        assert (run.config.guidance, run.config.negative_prompt) == (expected, negative_prompt)
        run.close()


@pytest.mark.parametrize(
    ("method", "settings", "warned"),
    [("tdm", (), True), ("phased", ("t_shift=5",), True), ("phased", ("target=x0",), True), ("phased", (), False)],
)
def test_a_run_of_the_first_release_is_warned_of_corrected_formulas(tmp_path, method, settings, warned) -> None:
    run = Run.reopen(edited(tmp_path / "run", *settings, method=method))
    run.note_or_compare({}, "")
    assert run.note_or_compare({}, "") == run.earlier_version.corrections(run.config) == []
    del run.content["made_of"]["threads"]  # the first release did not note them
    warnings = run.earlier_version.corrections(run.config)
    assert [("method tdm" in text and "corrected" in text) for text in warnings] == [True] * warned
    run.close()


def test_resuming_reports_the_corrections(tmp_path) -> None:
    config = make_config("tdm", "mixture", None, ["generator_steps=1", "batch=2", "probe_every=0"])
    run, task, lines = Run.create(tmp_path / "run", config), prepare(config), []
    run.note_or_compare(task.teacher.identity(), task.batches.sha256)
    del run.content["made_of"]["threads"]
    train(run, task, True, Reporter(log=lines.append))
    assert sum("were corrected" in line for line in lines) == 1


def test_a_run_is_warned_if_its_lora_was_merged_in_part(tmp_path) -> None:
    """Runs did not note where they were started while only the factors of linear layers were merged."""
    x, key = np.ones((2, 2), np.float32), "transformer.blocks.0.attn1.to_q.lora_{}.weight"
    save_file(factors := {key.format("A"): x, key.format("B"): x}, tmp_path / "plain.safetensors")
    save_file(factors | {"transformer.blocks.0.norm2.diff": x[0]}, tmp_path / "norms.safetensors")
    for name, warned in ("plain", False), ("norms", True):
        folder = edited(tmp_path / name, config={"teacher_lora": str(tmp_path / f"{name}.safetensors")})
        run = Run.reopen(folder)
        run.note_or_compare({}, "")
        assert run.note_or_compare({}, "") == run.earlier_version.corrections(run.config) == []
        del run.content["started_in"]
        assert [
            "norms.safetensors changes besides" in text for text in run.earlier_version.corrections(run.config)
        ] == [True] * warned
        run.close()


def test_a_run_continues_from_any_folder(tmp_path, monkeypatch) -> None:
    """Its teacher and prompts were given by relative paths."""
    tiny_pipelines.wan(tmp_path / "models" / "wan")  # which could also be a hub id
    (tmp_path / "prompts.txt").write_text("a red circle\n")
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path)
    short = "generator_steps=2", "batch=2", "pool=2", "probe_every=0", "ema=0", "prompts=prompts.txt"
    config = make_config("phased", "models/wan", None, (*tiny_pipelines.EXACT, *short))
    run = Run.create(Path("run"), config)
    run.note_or_compare((task := prepare(config)).teacher.identity(), task.batches.sha256)
    run.close()
    assert Run.reopen(Path("run")).config == config
    monkeypatch.chdir(tmp_path / "elsewhere")
    run = Run.reopen(tmp_path / "run")
    assert train(run, prepare(run.config), True, Reporter()).is_dir()


def test_a_run_whose_critic_began_as_one_network_continues_with_it(tmp_path) -> None:
    """Its checkpoints hold one, also where the teacher has two experts."""
    path = edited(tmp_path / "run") / "config.json"
    content = json.loads(path.read_text())
    assert content["config"].pop("fake_experts")
    path.write_text(json.dumps(content))
    run = Run.reopen(tmp_path / "run")
    assert not run.config.fake_experts
    run.close()


@pytest.mark.parametrize(
    ("made_by", "shift", "warns"),
    [("0.6.0", 0.4, True), ("0.6.0", 5, False), ("0.7.0", 0.4, False), ("0.10.0", 0.4, False)],
)
def test_a_run_that_began_on_the_low_noise_expert_is_warned(tmp_path, made_by, shift, warns):
    run = Run(tmp_path, make_config("sgts", "mixture", None, [f"shift={shift}"]), {"pdmd": made_by})
    run.close()
    assert bool(run.earlier_version.first_expert_warning(run.config, [0.875])) == warns
