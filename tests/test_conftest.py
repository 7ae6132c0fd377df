"""The tests run the same code on every machine."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
#: It asks while it is imported, as libraries do. CUDA's answer is fixed from then on.
A_TEST = """
import os
VISIBLE = os.environ["CUDA_VISIBLE_DEVICES"]

def test_no_gpu_is_visible():
    assert VISIBLE == ""
"""


def test_the_gpus_of_the_machine_are_hidden(tmp_path) -> None:
    """Tests fork, which fails once CUDA has started."""
    (tmp_path / "test_it.py").write_text(A_TEST)
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", f"--rootdir={tmp_path}", str(tmp_path)]
    environment = os.environ | {"CUDA_VISIBLE_DEVICES": "0,1"}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
