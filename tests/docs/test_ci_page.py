"""The files that docs/ci.md and docs/same-seed.md ask the reader to save do what the pages say."""

import shlex
import xml.etree.ElementTree as ET
from pathlib import Path

import numpy as np
import pytest
import typer
import yaml

from pdmd.benchmark.judging.gate_files import parse_gates
from pdmd.cli import app
from tests.acceptance.manual import commands_of, documented_code
from tests.support.moving_squares import NAMES, clips
from tests.support.result_folders import write

PAGE = "docs/ci.md"


def gitlab_job() -> dict:
    return dict(yaml.safe_load(documented_code(PAGE, "script:"))["motion"])


def test_the_commands_and_options_of_the_gitlab_job_exist() -> None:
    commands = typer.main.get_command(app).commands
    for line in gitlab_job()["script"]:
        program, name, *words = shlex.split(line)
        options = {option for param in commands[name].params for option in param.opts}
        assert program == "pdmd"
        assert {word for word in words if word.startswith("--")} <= options


def test_the_gitlab_job_fails_a_frozen_model_and_writes_its_artifacts(cli, tmp_path) -> None:
    job = gitlab_job()
    _, *words = shlex.split(job["script"][-1])
    clips(tmp_path / words[1], 6, NAMES)
    clips(tmp_path / words[2], 0, NAMES)
    assert cli(*words) == 1
    assert job["artifacts"]["when"] == "always"  # by default, GitLab keeps nothing of a failed job
    assert all(Path(name).is_file() for name in job["artifacts"]["paths"])
    assert list(ET.parse(job["artifacts"]["reports"]["junit"]).iter("failure"))


@pytest.mark.parametrize(("share", "code"), [(0.95, 0), (0.85, 1)])
def test_the_gates_file_allows_at_most_a_tenth_less_motion(cli, tmp_path, share: float, code: int) -> None:
    """The default gate allows both losses."""
    (tmp_path / "gates.toml").write_text(documented_code(PAGE, "[gate.optical_flow]"))
    lines = [command.line for command in commands_of(PAGE)]
    (line,) = [line for line in lines if line.startswith("pdmd compare") and "--gates" in line]
    _, *words = shlex.split(line)
    flow = np.linspace(0.5, 0.9, 20)
    write(tmp_path / words[1], {"optical_flow": flow}, "motion")
    write(tmp_path / words[2], {"optical_flow": share * flow}, "motion")
    assert cli(*words[:3]) == 0
    assert cli(*words) == code


@pytest.mark.parametrize(("share", "code"), [(0.95, 0), (0.87, 1)])
def test_the_gates_file_allows_at_most_a_tenth_less_diversity(cli, tmp_path, share: float, code: int) -> None:
    """The default gate allows both losses."""
    (tmp_path / "gates.toml").write_text(documented_code(PAGE, "[gate.lpips]"))
    lpips = np.linspace(0.15, 0.2, 21)
    write(tmp_path / "base", {"lpips": lpips}, "diversity")
    write(tmp_path / "student", {"lpips": share * lpips}, "diversity")
    assert cli("compare", "base", "student") == 0
    assert cli("compare", "base", "student", "--gates", "gates.toml") == code


def test_the_gates_file_for_the_same_seed_limits_each_pair() -> None:
    gates = parse_gates(documented_code("docs/same-seed.md", "min_ssim"), "gates.toml")
    assert gates.pair_limits == {"psnr": 25, "ssim": 0.8, "lpips_to_base": 0.2}
