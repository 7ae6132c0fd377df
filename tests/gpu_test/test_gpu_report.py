"""The report of a GPU, tried on the CPU at tiny sizes: a part that crashes or hangs does not cost the others."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest
import torch

from pdmd.config import make_config
from pdmd.plan import METHODS
from pdmd.train.memory.estimate import step_flops
from pdmd.train.memory.machine import read_gpus
from pdmd.train.memory.sizes import find_size
from tests.gpu_test import __main__ as command
from tests.gpu_test import training
from tests.gpu_test.__main__ import PARTS, rows_of, run_part
from tests.gpu_test.parts import within
from tests.support.simulation.card import card
from tests.support.systems import needs_linux, needs_posix

ROOT = Path(__file__).resolve().parents[2]
ROW = "import json, os, subprocess, time; print(json.dumps({'what': 'a'}), flush=True);"


@pytest.mark.parametrize(
    ("code", "error", "log"),
    [
        ("print('well')", "", ""),
        ("raise ValueError('no such kernel')", "exit code 1: ValueError: no such kernel", "Traceback"),
        ("os.abort()", "ended by signal 6", ""),
    ],
)
@needs_posix
def test_a_part_that_crashes_keeps_its_rows(code, error, log):
    part = run_part([sys.executable, "-c", ROW + code], 30)
    assert (part["rows"], part["error"]) == ([{"what": "a"}], error)
    assert part["log"].startswith(log)
    assert bool(part["log"]) == bool(log)


@pytest.mark.integration
@needs_linux
def test_a_part_that_hangs_is_killed_with_its_children():
    child = "p = subprocess.Popen(['sleep', '60']); print(p.pid, flush=True); time.sleep(60)"
    hung = run_part([sys.executable, "-c", ROW + child], 3)
    assert (hung["rows"], hung["error"]) == ([{"what": "a"}], "stopped after 3 s")
    state = Path(f"/proc/{hung['log'].strip()}/stat")
    for _ in range(100):  # on a busy machine it takes a while to die
        if not state.exists() or state.read_text().split()[2] == "Z":
            return
        time.sleep(0.1)
    raise AssertionError(f"process {hung['log']} is still there")


def test_all_parts_together_take_less_than_nine_minutes():
    ends = [end for _, end, _ in PARTS.values()]
    assert ends == sorted(ends)
    assert ends[-1] < 9 * 60


@pytest.mark.long
def test_a_part_that_fails_does_not_cost_the_next_one(tmp_path, monkeypatch):
    monkeypatch.setattr(command, "PARTS", {"losses": ("Hangs", 0, ""), "device": ("What the GPU reaches", 150, "")})
    monkeypatch.setattr("sys.argv", ["gpu", "--device=cpu", "--tiny", f"--out={tmp_path}"])
    with pytest.raises(SystemExit) as stop:
        command.main()
    assert stop.value.code == 1
    (path,) = tmp_path.glob("*.json")
    hung, last = json.loads(path.read_text())["parts"]
    assert hung["error"].startswith("stopped after")
    assert "matrix product" in [row["what"] for row in last["rows"]]
    text = path.with_suffix(".md").read_text()
    assert "| matrix product | " in text
    assert "1 of 2 parts ran to their end" in text


@pytest.mark.integration
@pytest.mark.parametrize(
    "part", [pytest.param("losses", marks=pytest.mark.slow), "start", "wan2.1-1.3b", "student", "metrics"]
)
def test_each_part_measures_something_on_the_cpu(part):
    row = next(rows_of(part, "cpu", True, 60))
    assert row["seconds"] > 0
    assert row.get("passed", True)


@pytest.mark.long
def test_the_whole_job_runs_on_a_simulated_card():
    """Whoever lends us a GPU should not spend its minutes on a mistake in this part."""
    with card(1e9):
        rows = list(rows_of("job", "cuda", True, 60))
    assert [row["what"] for row in rows if not row["passed"]] == []
    train, sample, _, *benchmarks, student_gate, lora_gate = rows
    assert all(row["GB"] > 0 for row in (train, sample, *benchmarks))
    assert "times as fast" in student_gate["answer"]
    assert "times as fast" in lora_gate["answer"]


@pytest.mark.parametrize("method", METHODS)
def test_rounding_changes_losses_by_less_than_is_allowed(method, monkeypatch):
    """Relative noise of 1e-5 in every linear layer is more than a GPU's rounding of float32."""
    expected = training.trace(method, "mixture", (), "cpu")
    linear, rng = torch.nn.functional.linear, torch.Generator().manual_seed(0)

    def noisy(x, weight, bias=None):
        y = linear(x, weight, bias)
        return y * (1 + 1e-5 * torch.randn(y.shape, generator=rng))

    monkeypatch.setattr(torch.nn.functional, "linear", noisy)
    actual = training.trace(method, "mixture", (), "cpu")
    row = within(actual, expected, abs(expected), training.ALLOWED["float32"])
    assert row["passed"]
    assert row["difference"] > 0


@pytest.mark.slow
def test_the_whole_report_on_the_cpu(tmp_path):
    assert command.run_parts(list(PARTS), "cpu", True, tmp_path), next(tmp_path.glob("*.md")).read_text()


def test_a_checkout_works_without_an_installation():
    """Without site-packages, so that an editable installation cannot help."""
    code = "import tests.gpu_test.__main__, pdmd.prompts; print(pdmd.prompts.__file__)"
    done = subprocess.run([sys.executable, "-S", "-c", code], cwd=ROOT, capture_output=True, text=True)
    assert done.stdout.strip() == str(ROOT / "prompts" / "__init__.py"), done.stderr


def test_the_default_recipe_takes_about_a_day():
    """Validation, encoding the prompts and the samples that the second phase starts from take extra time."""
    config = make_config(teacher="wan2.1-1.3b")
    flops = step_flops(find_size("wan2.1-1.3b"), config)
    (speed,) = (gpu.speed("bfloat16") for gpu in read_gpus() if gpu.name == "H100")
    assert 24 < config.generator_steps * flops / speed / 3600 < 30
