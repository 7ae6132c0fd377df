"""A value that another value overrides is named, in every command, and the command goes on as before."""

import shlex
from typing import Annotated

import pytest
import typer

from pdmd.cli import app
from pdmd.commands.help import GroupedCommand
from pdmd.config import stated_settings
from pdmd.teachers.sources.model_files import read_overrides

COMMANDS = typer.main.get_command(app).commands


@pytest.fixture
def warnings_of(capsys):
    """A function that parses a command line without running it, and returns the warnings."""

    def parse(line: str) -> list[str]:
        name, *words = shlex.split(line)
        COMMANDS[name].make_context(name, words)
        return capsys.readouterr().err.splitlines()

    return parse


@pytest.mark.parametrize(
    ("line", "ignored", "used"),
    [
        ("train --set lr=1e-4 --set batch=2 --set 'lr = 2e-4'", "--set lr=1e-4", "--set 'lr = 2e-4'"),
        ("train --set device=cpu --device cuda", "--device cuda", "--set device=cpu"),
        ("train --method=dmd --set=method=sgts", "--method dmd", "--set method=sgts"),
        ("train --out 1 --out 01", "--out 1", "--out 01"),
        ("train --processes 2 --dry-run --recipe a --recipe b", "--recipe a", "--recipe b"),
        ("sample m --out 'a fox' --out --steps", "--out 'a fox'", "--out --steps"),
        ("sample m --steps x --steps 2 --steps 4", "--steps x and --steps 2", "--steps 4"),
        ("bench --limit 4 --limit 8", "--limit 4", "--limit 8"),
        ("compare a b --weights raft=a --weights dinov2=b --weights raft=c", "--weights raft=a", "--weights raft=c"),
        ("reproduce all --set batch=2 --set batch=4", "--set batch=2", "--set batch=4"),
        ("export a b --format lora --format onnx", "--format lora", "--format onnx"),
    ],
)
def test_an_overridden_value_is_named(warnings_of, line: str, ignored: str, used: str) -> None:
    (warning,) = warnings_of(line)
    assert f"ignores {ignored}, because {used} " in warning


@pytest.mark.parametrize(
    "line",
    [
        "train --set lr=1e-4 --set lr=0.0001 --set sgts=true --set sgts=True",
        "train --device cuda --set device='\"cuda\"' --resume --resume --out a --out a/",
        "sample m --guidance 1 --guidance 1.0 --seed 1 --seed 2 --lora a --lora b",
        "sample --prompt a -- --prompt",
        "bench --model a --model b --metric a=1.py:f --metric a=2.py:g",
    ],
)
def test_the_same_value_and_values_that_are_all_used_need_no_word(warnings_of, line: str) -> None:
    assert warnings_of(line) == []


def test_a_repeated_list_is_joined(warnings_of) -> None:
    loras = ["teacher_lora=my a.safetensors", "teacher_lora=b.safetensors"]
    sizes = ["sizes=480x832", 'sizes=["832x480"]']
    assert warnings_of(shlex.join(["train", *(f"--set={setting}" for setting in loras + sizes)])) == []
    assert stated_settings(None, None, None, loras + sizes).options == {
        "teacher_lora": "my a.safetensors,b.safetensors",
        "sizes": ("480x832", "832x480"),
    }
    assert stated_settings(None, None, None, [*sizes, "sizes=None"]).options == {"sizes": ()}


def test_one_of_several_processes_warns(warnings_of, monkeypatch) -> None:
    line = "train --processes 2 --set batch=2 --set batch=4"
    counts = [len(warnings_of(line))]  # the launcher
    for rank in "01":
        monkeypatch.setenv("LOCAL_RANK", rank)
        monkeypatch.setenv("RANK", rank)
        counts.append(len(warnings_of(line)))
    assert counts == [0, 1, 0]


def test_a_flag_and_its_opposite(capsys) -> None:
    program = typer.Typer()

    @program.command(cls=GroupedCommand)
    def run(fetch: Annotated[bool, typer.Option("--fetch/--no-fetch")] = False) -> None: ...

    context = typer.main.get_command(program).make_context("run", ["--fetch", "--no-fetch"])
    assert context.params["fetch"] is False
    assert "ignores --fetch, because --no-fetch" in capsys.readouterr().err


def test_a_key_twice_in_a_models_settings(tmp_path, capsys) -> None:
    (tmp_path / "pdmd.json").write_text('{"steps": 4, "shift": 5, "shift": 5.0, "steps": 8}')
    assert read_overrides(tmp_path) == {"steps": 8, "shift": 5}
    (warning,) = capsys.readouterr().err.splitlines()
    assert "'steps' twice" in warning
