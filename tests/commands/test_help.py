"""Every command's help lists each option once, fits a narrow terminal, and has valid examples."""

import inspect
import re
import shlex
from collections.abc import Iterable

import pytest
import typer
from typer.testing import CliRunner

from pdmd.benchmark.features.weights_sources import SOURCES
from pdmd.benchmark.suites import SUITES
from pdmd.cli import app
from pdmd.commands.help import LAYOUTS
from pdmd.plan import METHODS
from pdmd.reproduce.command import ALL, KNOWN

COMMANDS = typer.main.get_command(app).commands  # type: ignore[attr-defined]


def help_of(name: str) -> str:
    """The help in a terminal of 80 columns, of which typer uses 78."""
    result = CliRunner().invoke(app, [name, "--help"], prog_name="pdmd", terminal_width=78)
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_is_listed_once(name: str) -> None:
    options = [parameter for parameter in COMMANDS[name].params if parameter.param_type_name == "option"]
    listed = re.findall(
        r"^  (--[\w-]+)", re.split("Common options:|Examples:", help_of(name), maxsplit=1)[1], re.MULTILINE
    )
    assert sorted(listed) == sorted(option.opts[0] for option in options if not option.hidden)


@pytest.mark.parametrize("name", COMMANDS)
def test_an_option_that_is_spelt_like_its_metavar_states_its_name(name: str) -> None:
    """Otherwise typer 0.27 takes the metavar for the name, and --model becomes --MODEL."""
    for parameter in inspect.signature(COMMANDS[name].callback).parameters.values():
        for option in getattr(parameter.annotation, "__metadata__", ()):
            if isinstance(option, typer.models.OptionInfo) and option.metavar == parameter.name.upper():
                assert option.default == f"--{parameter.name}"


@pytest.mark.parametrize("name", COMMANDS)
def test_the_examples_are_shown_and_parse(name: str) -> None:
    for purpose, example in LAYOUTS[name].examples.items():
        assert f"  # {purpose}\n  {example}\n" in help_of(name)
        COMMANDS[name].make_context(name, shlex.split(example.removeprefix(f"pdmd {name}")))


@pytest.mark.parametrize(
    ("name", "choices"), [("bench", SUITES), ("train", METHODS), ("reproduce", set(KNOWN) - {ALL})]
)
def test_the_help_describes_every_suite_method_and_experiment(name: str, choices: Iterable[str]) -> None:
    """These lists are written by hand, so a new choice could be forgotten."""
    assert set(choices) == set(
        re.findall(r"^    (\S+)  +\w", help_of(name).partition("Common options:")[0], re.MULTILINE)
    )


@pytest.mark.parametrize("name", ["bench", "compare", "train", "sample"])
def test_the_help_opens_with_a_few_options(name: str) -> None:
    opening = help_of(name).partition("Examples:")[0]
    assert 3 <= len(re.findall(r"^  --\w", opening.partition("Common options:")[2], re.MULTILINE)) <= 6
    assert len(opening.splitlines()) <= 45


def test_the_sizes_of_the_downloads_are_those_of_the_networks() -> None:
    def megabytes(*networks: str) -> float:
        sizes = [SOURCES[network].size.split() for network in networks]
        return sum(float(number) * {"MB": 1, "GB": 1000}[unit] for number, unit in sizes)

    motion, diversity = megabytes("raft", "dinov2", "musiq"), megabytes("dinov3", "lpips_trunk", "dinov2", "musiq")
    text = " ".join(help_of("bench").split())
    assert f"{motion:.0f} MB for motion and {diversity / 1000:.1f} GB for diversity" in text
    assert f"also gets {SOURCES['qwen_vl'].size}" in text


def test_doctor_names_every_network() -> None:
    assert set(SOURCES) <= set(re.findall(r"\w+", help_of("doctor")))


@pytest.mark.parametrize("name", COMMANDS)
def test_the_help_fits_80_columns_and_splits_no_name(name: str) -> None:
    for line in help_of(name).splitlines():
        assert len(line) <= 80
        assert not re.search(r"\w-$", line)


@pytest.mark.parametrize("name", COMMANDS)
def test_the_help_has_none_of_typers_notation(name: str) -> None:
    """Such as `<list[Path]>`, `x>=1`, `[[prepare-i2v]]` and `{model}`."""
    text = help_of(name)
    assert re.findall(r"<\w|[<>]=|\[\[|INTEGER|FLOAT|\b(?:None|False|Sentinel)\b", text) == []
    assert re.fullmatch(rf"Usage: pdmd {name} \[OPTIONS\]( [A-Z]+(\.\.\.)?| \[[\w-]+\])*", text.splitlines()[0])


@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_with_groups_has_a_group_for_every_option(name: str) -> None:
    assert re.findall(r"^  (--[\w-]+)", help_of(name).partition("Other options:")[2], re.MULTILINE) == []


def test_optional_and_repeated_arguments_are_marked() -> None:
    assert "[OPTIONS] [prepare-i2v]\n" in help_of("bench")
    assert "[OPTIONS] RESULT...\n" in help_of("report")


def test_literal_and_described_defaults_look_alike() -> None:
    text = " ".join(help_of("train").split())
    assert "[default: 1]" in text
    assert "[default: runs/TEACHER-METHOD]" in text
