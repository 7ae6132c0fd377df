"""A run's folder opens from anywhere, and that of a newer pdmd says so."""

import json
from pathlib import Path
from typing import Any

import pytest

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


def test_a_run_continues_from_any_folder(tmp_path, monkeypatch) -> None:
    """Its teacher and prompts were given by relative paths."""
    tiny_pipelines.wan(tmp_path / "models" / "wan")  # which could also be a hub id
    (tmp_path / "prompts.txt").write_text("a red circle\n")
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path)
    short = "generator_steps=2", "batch=2", "pool=2", "probe_every=0", "ema=0", "prompts=prompts.txt"
    config = make_config("phased", "models/wan", None, (*tiny_pipelines.EXACT, *short))
    run = Run.create(Path("run"), config)
    run.note_or_compare((task := prepare(config)).teacher, task.batches.sha256)
    run.close()
    assert Run.reopen(Path("run")).config == config
    monkeypatch.chdir(tmp_path / "elsewhere")
    run = Run.reopen(tmp_path / "run")
    assert train(run, prepare(run.config), True, Reporter()).is_dir()
