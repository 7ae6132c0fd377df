"""The policy of docs/ci.md works as written, and the manual's gates files do what their pages say."""

import json
import re
import shlex
import xml.etree.ElementTree as ET
from collections import defaultdict
from pathlib import Path

import numpy as np
import pytest
import yaml

from pdmd.benchmark.judging.gate_files import parse_gates
from tests.acceptance.manual import ROOT, commands_of, documented_code, github_job
from tests.support.panning_clips import PANNING_MODEL
from tests.support.result_folders import write

PAGE, GATES_PAGE = "docs/ci.md", "docs/gates.md"
TEACHER = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"


def on_a_cpu(line: str, student: str) -> list[str]:
    """The arguments of one of the page's commands, with functions as its models and with few samples."""
    replacements = {
        f"--model {TEACHER}": "--model teacher.py:make",
        f"bench/{Path(TEACHER).name}": "bench/teacher-make",
        "runs/wan": f"{student}.py:make",
        "bench/wan": f"bench/{student}-make",
        "mine.py": f"{student}.py",
        "bench/diversity/wan": f"bench/diversity/{student}-make",
        "--seeds max": "--seeds 2",
        "--clips": "--clips --without lpips --without dinov3_similarity",
        " --device cuda": " --limit 8 --flow dis-2 --without content",
    }
    for old, new in replacements.items():
        line = line.replace(old, new)
    if "--suite diversity" in line:
        line = line.replace(" --flow dis-2", "")
    return shlex.split(line)[1:]


@pytest.mark.integration
@pytest.mark.parametrize(("student", "speed", "code"), [("good", 11, 0), ("slow", 9, 1)])
def test_the_commands_in_their_order(cli, tmp_path, capfd, student: str, speed: int, code: int) -> None:
    """The slow student has lost 18 %, which only the page's gates file forbids."""
    (tmp_path / "gates.toml").write_text(documented_code(PAGE, "[gate.optical_flow]"))
    (tmp_path / "teacher.py").write_text(PANNING_MODEL.format(speed=11))
    (tmp_path / f"{student}.py").write_text(PANNING_MODEL.format(speed=speed).replace("rng(seed)", "rng([seed, 1])"))
    codes = defaultdict(list)
    for command in commands_of(PAGE):
        codes[command.heading].append(cli(*on_a_cpu(command.line, student)))
    assert codes == {
        "Store a baseline": [0, 0],
        "Judge each model": [code],
        "Judge diversity too": [0, 0, 0],
        "Update the baseline": [0, code],
        "Watch the metrics over time": [0],
    }
    baseline = json.loads((tmp_path / "baseline/result.json").read_text(encoding="utf-8"))
    assert baseline["model"] == ("teacher-make" if code else "good-make")
    assert (tmp_path / "history/history.html").is_file()
    assert "warning:" not in capfd.readouterr().err
    assert cli("compare", "bench/teacher-make", f"bench/{student}-make") == 0  # by the default gates

    job = gitlab_job()
    assert cli(*on_a_cpu(*job["script"], student), "--out=bench") == code
    assert job["artifacts"]["when"] == "always"  # by default, GitLab keeps nothing of a failed job
    assert all(Path(name).is_file() for name in job["artifacts"]["paths"])
    assert bool(list(ET.parse(job["artifacts"]["reports"]["junit"]).iter("failure"))) == bool(code)


def gitlab_job() -> dict:
    return dict(yaml.safe_load(documented_code(PAGE, "script:"))["motion"])


def test_every_baseline_has_enough_seeds_and_every_verdict_on_motion_the_gates_file() -> None:
    text = (ROOT / PAGE).read_text(encoding="utf-8").replace("\\\n", " ")
    for line in re.findall(r"^ {4}.*pdmd bench .*", text, re.MULTILINE):
        assert "--base" in line or "--seeds max " in line
        assert ("--gates gates.toml" in line) == ("--base" in line and "--suite motion" in line)


def test_the_action_runs_the_command_of_the_gitlab_job() -> None:
    """The acceptance test runs the job for GitLab, so it stands for both only while they agree."""
    inputs = github_job()["steps"][-1]["with"]
    on_github = f"pdmd bench --model {inputs['model']} --base {inputs['base']} {inputs['options']}"
    on_gitlab = gitlab_job()["script"][0].partition(" --junit")[0]
    assert sorted(on_github.split()) == sorted(on_gitlab.split())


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
