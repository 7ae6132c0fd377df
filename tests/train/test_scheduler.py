"""A job under a scheduler: it is warned by a signal, and its command runs again."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from pdmd.train.loop import Signals
from pdmd.train.saved_state.checkpoints import last_step
from tests.support.systems import needs_posix

MANUAL = Path(__file__).parents[2] / "docs/gpus.md"
SHORT = "batch=8 fits=1 probe_every=0 ema=0 checkpoint_every=1 keep=9".split()
JOB = "train", "--teacher=mixture", "--method=sgts", "--resume", "--out=run", *(f"--set={x}" for x in SHORT)
RESUME = "train", "--resume", "--out=run"


def settings_of(run: Path) -> dict:
    return json.loads((run / "config.json").read_text())["config"]


def stop_after(run: Path, step: int) -> None:
    """Make a finished run look as if it had been stopped."""
    shutil.rmtree(run / "student")
    for checkpoint in sorted(run.glob("checkpoints/step-*"))[step:]:
        shutil.rmtree(checkpoint)


@pytest.mark.integration
@pytest.mark.parametrize("source", ["--recipe=job.toml", "--set=lr=1e-3"])
def test_the_same_command_keeps_a_lowered_learning_rate(cli, tmp_path, capsys, source):
    """It would go back to the learning rate that diverged."""
    (tmp_path / "job.toml").write_text("lr = 1e-3")
    job, run = (*JOB, "--set=generator_steps=3", source), tmp_path / "run"
    assert cli(*job) == 0
    stop_after(run, 1)
    assert cli(*RESUME, "--set=lr=5e-4") == 0
    stop_after(run, 2)
    assert cli(*job) == cli(*job) == 0  # the second time it is finished
    assert settings_of(run)["lr"] == 5e-4
    stop_after(run, 2)
    way_back = re.search(r"keeps lr=0.0005.*: pdmd (.*)", capsys.readouterr().err)[1]
    assert cli(*way_back.split()) == 0
    assert settings_of(run)["lr"] == 1e-3


@pytest.mark.integration
def test_the_same_command_keeps_an_extension(cli, tmp_path):
    job, run = (*JOB, "--set=generator_steps=2"), tmp_path / "run"
    assert cli(*job) == cli(*RESUME, "--set=generator_steps=4") == 0
    stop_after(run, 3)
    assert cli(*job) == 0
    assert last_step(run / "checkpoints") == 4


def test_the_same_command_keeps_the_lowered_learning_rate_of_a_module(cli, tmp_path):
    (tmp_path / "mine.py").write_text("from tests.support.own_modules import images as make")
    resume = *RESUME, "--teacher=mine.py:make"
    job = *resume, "--method=sgts", "--set=lr=1e-3", *(f"--set={x}" for x in SHORT)
    assert cli(*job, "--set=generator_steps=2") == cli(*resume, "--set=lr=1e-4", "--set=generator_steps=3") == 0
    stop_after(tmp_path / "run", 2)
    assert cli(*job, "--set=generator_steps=2") == 0
    assert settings_of(tmp_path / "run")["lr"] == 1e-4


@pytest.mark.integration
@pytest.mark.parametrize(
    ("options", "expected"),
    [(["--set=generator_steps=4", "--set=lr=1e-3"], 1e-3), ([], 1e-3), (["--set=generator_steps=5"], 1e-4)],
)
def test_a_learning_rate_that_is_stated_with_a_new_length_is_used(cli, tmp_path, options, expected):
    """Such a command is no requeued job."""
    (tmp_path / "job.toml").write_text("generator_steps = 4\nlr = 1e-3")
    job = *JOB, "--recipe=job.toml"
    assert cli(*job, "--set=generator_steps=2") == cli(*RESUME, "--set=lr=1e-4", "--set=generator_steps=3") == 0
    assert cli(*job, *options) == 0
    assert settings_of(tmp_path / "run")["lr"] == expected


@pytest.mark.integration
def test_a_recipe_undoes_no_advice_but_may_be_edited(cli, tmp_path):
    recipe, run, job = tmp_path / "job.toml", tmp_path / "run", (*JOB, "--recipe=job.toml")
    recipe.write_text("generator_steps = 2\naccumulate = 1\nlr = 1e-3")
    assert cli(*job) == 0
    assert cli(*RESUME, "--set=accumulate=2", "--set=generator_steps=4") == 0
    stop_after(run, 3)
    recipe.write_text("generator_steps = 2\naccumulate = 1\nlr = 2e-3")
    assert cli(*job) == 0
    assert [settings_of(run)[key] for key in ("accumulate", "generator_steps", "lr")] == [2, 4, 2e-3]


@needs_posix
def test_a_program_keeps_its_own_handler_of_a_warning():
    """submitit requeues a job in its handler of USR2."""
    caught = []
    previous = signal.signal(signal.SIGUSR2, lambda *_: caught.append(True))
    try:
        with Signals() as signals:
            signal.raise_signal(signal.SIGUSR2)
            assert caught
            assert not signals.waiting()
            signal.raise_signal(signal.SIGUSR1)
            assert signals.waiting()
    finally:
        signal.signal(signal.SIGUSR2, previous)
    assert signal.getsignal(signal.SIGUSR1) == signal.SIG_DFL


@pytest.mark.long
@needs_posix
def test_the_manuals_script_saves_requeues_itself_and_finishes(tmp_path):
    """The test stands in for SLURM, which sends USR1 to the script's shell alone."""
    script = re.search(r"```bash\n(#!/bin/bash\n#SBATCH.*?)```", MANUAL.read_text(encoding="utf-8"), re.DOTALL)[1]
    assert "--signal=B:USR1@" in script
    small = "--processes 2 --teacher mixture --set batch=4 --set probe_every=0 --set generator_steps=24"
    (tmp_path / "job.sh").write_text(re.sub(r"--processes 8 .* --device cuda", small, script))
    programs = {"scontrol": 'echo "$@" >> requeued', "pdmd": f'exec "{sys.executable}" -m pdmd "$@"'}
    for name, line in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / name).chmod(0o755)
    env = os.environ | {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}", "SLURM_JOB_ID": "17"}
    run, log = tmp_path / "runs/job", tmp_path / "runs/job/metrics.jsonl"

    with subprocess.Popen(["bash", "job.sh"], cwd=tmp_path, env=env) as job:
        while job.poll() is None and not (log.exists() and log.stat().st_size):
            time.sleep(0.02)
        job.send_signal(signal.SIGUSR1)
    assert job.returncode == 0
    assert 0 < last_step(run / "checkpoints") == log.read_text().count("\n") < 24

    saved = last_step(run / "checkpoints")
    with subprocess.Popen(["bash", "job.sh"], cwd=tmp_path, env=env, start_new_session=True) as job:
        while job.poll() is None and log.read_text().count("\n") == saved:
            time.sleep(0.02)
        os.killpg(job.pid, signal.SIGTERM)  # as scancel does, which kills the rest once the shell has ended
    assert saved < last_step(run / "checkpoints") == log.read_text().count("\n")

    subprocess.run(["bash", "job.sh"], cwd=tmp_path, env=env, check=True)
    assert (run / "student/student.json").is_file()
    assert (tmp_path / "requeued").read_text() == "requeue 17\n"
