"""A command that pdmd prints works when it is pasted, also for a folder with spaces and quotes in its name."""

import json
import re
import shlex

import pytest

from . import screens, stand_ins
from .manual import shortened

pytestmark = pytest.mark.acceptance

RUN = "runs/Jo's first try"
TEACHERS = {
    "mixture": "--teacher mixture",
    "rendered first frames": "--teacher sprites-i2v --set probe_every=0",
    "images": f"--teacher {stand_ins.Z_IMAGE}",
    "own first frames": f"--teacher {stand_ins.WAN_I2V} --set 'prompts=my prompts.jsonl'",
    "editing": f"--teacher {stand_ins.QWEN_EDIT} --set 'prompts=my prompts.jsonl'",
}


@pytest.mark.extended
@pytest.mark.parametrize("kind", TEACHERS)
def test_what_a_training_suggests(kind: str, terminal) -> None:
    stand_ins.write_prompts_with_images(terminal.folder / "my prompts.jsonl")
    trained = screens.run(terminal, shortened(f"pdmd train {TEACHERS[kind]} --out {shlex.quote(RUN)}"))
    suggested = screens.suggestions(trained)
    assert len(suggested) == 2, trained
    for line in suggested:
        screens.run(terminal, shortened(line))


def test_ctrl_c_saves_and_says_how_to_resume(cold_terminal, terminal) -> None:
    steps = 200  # they take seconds, so the key comes long before the end
    command = f"pdmd train --teacher mixture --set generator_steps={steps} --out {shlex.quote(RUN)}"
    stopped = cold_terminal.type(command, ctrl_c_at=screens.LOSSES)
    assert stopped.code == 130, stopped
    assert not stopped.had_row(screens.CRASH), stopped
    (resume,) = screens.suggestions(stopped)

    sampled = terminal.type(f"pdmd sample {shlex.quote(RUN)}")
    assert sampled.code == 2, sampled
    assert "name a checkpoint" in sampled.prose

    resumed = screens.run(terminal, resume)
    assert "resuming after step" in resumed.prose
    rows = map(json.loads, (terminal.folder / RUN / "metrics.jsonl").read_text().splitlines())
    assert [row["step"] for row in rows if row["step"]] == list(range(1, steps + 1))


def test_a_run_that_diverges_says_how_to_go_on(terminal) -> None:
    command = f"pdmd train --teacher mixture --set lr=10 --set generator_steps=60 --out {shlex.quote(RUN)}"
    diverged = terminal.type(command)
    assert diverged.code == 2, diverged
    assert "is not finite" in diverged.prose, diverged
    assert not diverged.had_row(screens.CRASH), diverged
    (resume,) = screens.suggestions(diverged)

    resumed = screens.run(terminal, resume)
    (in_wrong_mode,) = re.findall(r"\((\d+) % are in the wrong group", resumed.prose)
    assert int(in_wrong_mode) < 20, resumed  # with lr=0.3, which makes no NaN, it is twice that
    student = json.loads((terminal.folder / RUN / "student/student.json").read_text())
    assert {"step": 0, "setting": "lr", "old": 10, "new": 5e-4} in student["changes"]


def test_a_dry_run_of_a_resumed_run_changes_nothing(terminal) -> None:
    screens.run(terminal, shortened(f"pdmd train --teacher {stand_ins.WAN} --out run"))
    files = [path for path in (terminal.folder / "run").rglob("*") if path.is_file()]
    before = [file.read_bytes() for file in files]
    shown = terminal.type("pdmd train --resume --out run --set generator_steps=16 --dry-run")
    assert shown.code == 0, shown
    assert "run has made 4 of these 16 updates, so 75% of it is left" in shown.prose
    assert [path for path in (terminal.folder / "run").rglob("*") if path.is_file()] == files
    assert [file.read_bytes() for file in files] == before


def test_the_doctor_finds_a_fresh_installation_sound(cold_terminal) -> None:
    shown = screens.run(cold_terminal, "pdmd doctor")
    assert "python -c" not in shown.text, shown
    assert "curl" not in shown.text, shown
