"""Programs that users of each release could have written from its manual still work: `pytest -m released`.

Each runs as a process of its own, in an empty folder, with the pdmd that is installed. Never adapt a program to a
change of pdmd: its users' programs do not change either. A release that offers something new gets a new program.
"""

import subprocess
import sys
from pathlib import Path

import pytest

PROGRAMS = sorted(Path(__file__).with_name("programs").glob("v*.py"))
STABLE_DIFFUSION = Path(__file__).parents[1] / "support" / "tiny_sd"
#: This program imports everything itself, in its own order. The others are forked, with the libraries imported.
COLD = "v0_1_sample"


@pytest.mark.released
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda path: path.stem)
def test_a_program_for_an_earlier_release_works(program: Path, warm_python: Path, tmp_path: Path) -> None:
    command = [sys.executable if program.stem == COLD else warm_python, program, STABLE_DIFFUSION]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, encoding="utf-8")
    assert done.returncode == 0, done.stdout + done.stderr
