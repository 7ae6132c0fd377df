"""The libraries' own telemetry. ONNX Runtime reads its switch only once, when it starts."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

WORKFLOWS = Path(__file__).resolve().parents[2] / ".github/workflows"
SWITCH = "ORT_DISABLE_TELEMETRY"
PROGRAM = f"import os, sys, pdmd; print(os.environ['{SWITCH}'], 'onnxruntime' in sys.modules)"


@pytest.mark.parametrize(("users_variables", "expected"), [({}, "1"), ({SWITCH: "0"}, "0")])
def test_importing_pdmd_turns_the_telemetry_off_unless_the_user_has_chosen(users_variables, expected) -> None:
    environment = {name: value for name, value in os.environ.items() if name != SWITCH} | users_variables
    done = subprocess.run([sys.executable, "-c", PROGRAM], env=environment, capture_output=True, text=True, check=True)
    assert done.stdout.split() == [expected, "False"]


@pytest.mark.parametrize("workflow", sorted(WORKFLOWS.glob("*.yml")), ids=lambda path: path.name)
def test_every_workflow_turns_off_the_system_monitor_of_wandb(workflow):
    """That monitor would ask the metadata address of the runner's cloud."""
    assert yaml.safe_load(workflow.read_text(encoding="utf-8"))["env"]["WANDB_X_DISABLE_STATS"] == "true"
