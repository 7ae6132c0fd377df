"""A forked Python must fail where a real one does, or the tests that use it would pass whatever happens."""

import os
import subprocess

import pytest

pytestmark = pytest.mark.integration

PARENT = """
import subprocess, sys
child = subprocess.run([sys.executable, "-m", "child", "a word"], input="typed", capture_output=True, text=True)
print(child.returncode, child.stdout, end="")
"""
CHILD = """
import os, sys
print(sys.argv[1:], os.environ["COLOUR"], input(), end="")
sys.exit(3)
"""


@pytest.mark.parametrize(
    ("program", "code", "error"),
    [("pass", 0, ""), ("assert False, 'why'", 1, "AssertionError: why"), ("raise SystemExit('why')", 1, "why")],
)
def test_a_program_ends_with_its_exit_code(program: str, code: int, error: str, warm_python, tmp_path) -> None:
    (tmp_path / "program.py").write_text(program)
    done = subprocess.run([warm_python, "program.py"], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == code
    assert error in done.stderr


def test_a_child_gets_its_arguments_environment_and_streams(warm_python, tmp_path) -> None:
    (tmp_path / "parent.py").write_text(PARENT)
    (tmp_path / "child.py").write_text(CHILD)
    environment = os.environ | {"COLOUR": "red"}
    done = subprocess.run([warm_python, "parent.py"], cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.stdout == "3 ['a word'] red typed", done.stderr
