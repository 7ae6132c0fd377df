"""ONNX Runtime reads its switch for telemetry only once, when it starts."""

import os
import subprocess
import sys

import pytest

SWITCH = "ORT_DISABLE_TELEMETRY"
PROGRAM = f"import os, sys, pdmd; print(os.environ['{SWITCH}'], 'onnxruntime' in sys.modules)"


@pytest.mark.parametrize(("users_variables", "expected"), [({}, "1"), ({SWITCH: "0"}, "0")])
def test_importing_pdmd_turns_the_telemetry_off_unless_the_user_has_chosen(users_variables, expected) -> None:
    environment = {name: value for name, value in os.environ.items() if name != SWITCH} | users_variables
    done = subprocess.run([sys.executable, "-c", PROGRAM], env=environment, capture_output=True, text=True, check=True)
    assert done.stdout.split() == [expected, "False"]
