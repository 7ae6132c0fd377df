"""The help of the long commands loses no option to its groups, and its examples are valid."""

import re
import shlex

import pytest
import typer
from typer.testing import CliRunner

from pdmd.benchmark.suites import SUITES
from pdmd.cli import app
from pdmd.commands.help import LAYOUTS

COMMANDS = typer.main.get_command(app).commands  # type: ignore[attr-defined]


def help_of(name: str) -> str:
    return CliRunner().invoke(app, [name, "--help"]).stdout


@pytest.mark.parametrize("name", LAYOUTS)
def test_every_option_is_listed_once(name: str) -> None:
    options = [parameter for parameter in COMMANDS[name].params if parameter.param_type_name == "option"]
    listed = re.findall(r"^  (--[\w-]+)", help_of(name).partition("Examples:")[2], re.MULTILINE)
    assert sorted(listed) == sorted(option.opts[0] for option in options if not option.hidden)


@pytest.mark.parametrize("name", LAYOUTS)
def test_the_examples_are_shown_and_parse(name: str) -> None:
    for example in LAYOUTS[name].examples:
        assert example in help_of(name)
        COMMANDS[name].make_context(name, shlex.split(example.removeprefix(f"pdmd {name}")))


def test_bench_describes_every_suite() -> None:
    assert set(SUITES) <= set(re.findall(r"^ +(\S+)  +\w", help_of("bench"), re.MULTILINE))
