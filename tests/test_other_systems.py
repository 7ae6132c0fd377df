"""What a clone needs in order to work on Windows and macOS, as far as Linux can check it."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).resolve().parents[1]
POSIX_IMPORT = re.compile(r"^(import|from) (fcntl|grp|pty|pwd|resource|termios)\b", re.MULTILINE)


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
def test_git_for_windows_keeps_the_bytes_that_have_checksums(tmp_path):
    shutil.copy(ROOT / ".gitattributes", tmp_path)
    (tmp_path / "config.json").write_bytes(b"{}\n")
    for command in "init", "add .", "checkout-index --all --prefix=clone/":
        subprocess.run(["git", "-c", "core.autocrlf=true", *command.split()], cwd=tmp_path, check=True)
    assert (tmp_path / "clone/config.json").read_bytes() == b"{}\n"


@pytest.mark.parametrize("pattern", ["pdmd/**/*.py", "benchmark/**/*.py", "tests/**/test_*.py", "tests/support/*.py"])
def test_no_module_begins_with_an_import_that_windows_lacks(pattern):
    assert [file for file in ROOT.glob(pattern) if POSIX_IMPORT.search(file.read_text(encoding="utf-8"))] == []


def test_the_stated_python_version_is_the_one_that_ci_installs():
    version = (ROOT / ".python-version").read_text(encoding="utf-8").strip()
    assert f'requires-python = ">={version}"' in (ROOT / "pyproject.toml").read_text(encoding="utf-8")
    for page in "README.md", "docs/install.md":
        assert f"Python {version}" in (ROOT / page).read_text(encoding="utf-8")
    for workflow in ROOT.glob(".github/workflows/*.yml"):
        text = workflow.read_text(encoding="utf-8")
        assert text.count("actions/setup-python") == text.count("python-version-file: .python-version")


def test_sudo_is_told_each_variable_that_the_faults_workflow_needs():
    """Ubuntu's sudo-rs ignores a bare --preserve-env, and pip would then install the torch for CUDA."""
    job = yaml.safe_load((ROOT / ".github/workflows/faults.yml").read_text(encoding="utf-8"))["jobs"]["faults"]
    (preserved,) = re.findall(r"sudo --preserve-env=(\S+)", job["steps"][-1]["run"])
    assert set(preserved.split(",")) >= {"CI", *job["env"]}
