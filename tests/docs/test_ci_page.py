"""The policy of docs/ci.md works as written, and the manual's gates files do what their pages say."""

import json
import re
import shlex
import xml.etree.ElementTree as ET
from collections import defaultdict
from pathlib import Path

import numpy as np
import pytest
import typer
import yaml

from pdmd.benchmark.judging.gate_files import parse_gates
from pdmd.cli import app
from tests.acceptance.manual import ROOT, commands_of, documented_code, github_job
from tests.support.moving_squares import NAMES, clips
from tests.support.result_folders import write

PAGE, GATES_PAGE = "docs/ci.md", "docs/gates.md"
TEACHER = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"
#: A model whose camera pans over a wall of colours. Each seed has another wall.
MODEL = """
import cv2
import numpy as np

def make(prompt, seed):
    tiles = np.random.default_rng(seed).integers(50, 205, (16, 24, 3), np.uint8)
    wall = cv2.resize(tiles, (192, 128), interpolation=cv2.INTER_CUBIC)
    return np.stack([wall[:, {speed} * frame :][:, :128] for frame in range(5)])

make.fps = 8
"""


def on_a_cpu(line: str, student: str) -> list[str]:
    """The arguments of one of the page's commands, with functions as its models and with few samples."""
    replacements = {
        f"--model {TEACHER}": "--model teacher.py:make",
        f"bench/{Path(TEACHER).name}": "bench/teacher-make",
        "runs/wan": f"{student}.py:make",
        "bench/wan": f"bench/{student}-make",
        "--seeds 6": "--seeds 2 --limit 8",
        " --device cuda --fetch": " --flow dis-2",
    }
    for old, new in replacements.items():
        line = line.replace(old, new)
    return shlex.split(line)[1:]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("student", "speed", "code", "recorded"), [("good", 11, 0, "gates passed"), ("slow", 9, 1, "gates failed")]
)
def test_the_commands_in_their_order(cli, tmp_path, capfd, student: str, speed: int, code: int, recorded: str) -> None:
    """The slow student has lost 18 %, which only the page's gates file forbids."""
    (tmp_path / "gates.toml").write_text(documented_code(PAGE, "[gate.optical_flow]"))
    (tmp_path / "teacher.py").write_text(MODEL.format(speed=11))
    (tmp_path / f"{student}.py").write_text(MODEL.format(speed=speed).replace("rng(seed)", "rng([seed, 1])"))
    codes = defaultdict(list)
    for command in commands_of(PAGE):
        codes[command.heading].append(cli(*on_a_cpu(command.line, student)))
    assert codes == {
        "Store a baseline": [0, 0],
        "Judge each pull request": [0, code],
        "Judge a release": [0, code],
        "Update the baseline": [0],
        "Watch the metrics over time": [0],
    }
    baseline = json.loads((tmp_path / "baseline/result.json").read_text(encoding="utf-8"))
    assert baseline["provenance"]["accepted"][-1]["comparison"].startswith(recorded)
    assert (tmp_path / "baseline/first").exists() == (code == 0)  # an accepted failure becomes the first baseline
    assert (tmp_path / "history/history.html").is_file()
    assert "warning:" not in capfd.readouterr().err
    assert cli("compare", "bench/teacher-make", f"bench/{student}-make") == 0  # by the default gates


def test_an_undecided_model_may_be_merged_but_not_released(cli, tmp_path) -> None:
    (tmp_path / "gates.toml").write_text(documented_code(PAGE, "[gate.optical_flow]"))
    flow = np.linspace(0.5, 0.9, 20)
    write(tmp_path / "baseline", {"optical_flow": flow}, "motion")
    write(tmp_path / "bench/wan", {"optical_flow": flow * np.tile([0.7, 1.0], 10)}, "motion")
    last_of_section = {command.heading: shlex.split(command.line)[1:] for command in commands_of(PAGE)}
    assert cli(*last_of_section["Judge each pull request"]) == 0
    assert cli(*last_of_section["Judge a release"]) == 1


def test_every_command_has_the_same_gates_file_and_seeds() -> None:
    """That includes the jobs for GitHub and GitLab. The two commands for the first baseline judge nothing."""
    text = (ROOT / PAGE).read_text(encoding="utf-8").replace("\\\n", " ")
    lines = re.findall(r"^ {4}.*pdmd (?:bench|compare) .*", text, re.MULTILINE)
    benchmarks = [line for line in lines if "pdmd bench" in line]
    assert all("--seeds 6 " in line for line in benchmarks)
    assert [line for line in lines if "--gates gates.toml" not in line] == lines[:2]
    assert "options: --gates gates.toml" in text


def test_the_steps_for_github_only_add_the_policy_to_the_actions_workflow() -> None:
    """The acceptance test runs the policy's steps, so it stands for both pages only while they agree."""
    checkout, bench, action = yaml.safe_load(documented_code(PAGE, "steps:"))["steps"]
    bench["run"] = bench["run"].replace(" --seeds 6", "").replace(" --gates gates.toml", "")
    del action["with"]["options"]
    assert [checkout, bench, action] == github_job()["steps"]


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
    (tmp_path / "gates.toml").write_text(documented_code(PAGE, "[gate.optical_flow]"))
    clips(tmp_path / words[1], 6, NAMES)
    clips(tmp_path / words[2], 0, NAMES)
    assert cli(*words) == 1
    assert job["artifacts"]["when"] == "always"  # by default, GitLab keeps nothing of a failed job
    assert all(Path(name).is_file() for name in job["artifacts"]["paths"])
    assert list(ET.parse(job["artifacts"]["reports"]["junit"]).iter("failure"))


@pytest.mark.parametrize(("share", "code"), [(0.95, 0), (0.85, 1)])
def test_the_gates_file_allows_at_most_a_tenth_less_motion(cli, tmp_path, share: float, code: int) -> None:
    """The default gate allows both losses."""
    (tmp_path / "gates.toml").write_text(documented_code(GATES_PAGE, "[gate.optical_flow]"))
    flow = np.linspace(0.5, 0.9, 20)
    write(tmp_path / "base", {"optical_flow": flow}, "motion")
    write(tmp_path / "student", {"optical_flow": share * flow}, "motion")
    assert cli("compare", "base", "student") == 0
    assert cli("compare", "base", "student", "--gates", "gates.toml") == code


@pytest.mark.parametrize(("share", "code"), [(0.95, 0), (0.87, 1)])
def test_the_gates_file_allows_at_most_a_tenth_less_diversity(cli, tmp_path, share: float, code: int) -> None:
    """The default gate allows both losses."""
    (tmp_path / "gates.toml").write_text(documented_code(GATES_PAGE, "[gate.lpips]"))
    lpips = np.linspace(0.15, 0.2, 21)
    write(tmp_path / "base", {"lpips": lpips}, "diversity")
    write(tmp_path / "student", {"lpips": share * lpips}, "diversity")
    assert cli("compare", "base", "student") == 0
    assert cli("compare", "base", "student", "--gates", "gates.toml") == code


def test_the_gates_file_for_the_same_seed_limits_each_pair() -> None:
    gates = parse_gates(documented_code("docs/same-seed.md", "min_ssim"), "gates.toml")
    assert gates.pair_limits == {"psnr": 25, "ssim": 0.8, "lpips_to_base": 0.2}
