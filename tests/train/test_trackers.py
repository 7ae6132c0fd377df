"""`pdmd train --report-to`, with the real clients: W&B in its offline mode, and MLflow with a local store."""

import json
import os
import shutil
import signal
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pdmd.commands.job import run_job
from pdmd.commands.training.request import Job
from pdmd.distributed import processes
from pdmd.domains.pans import Pans
from pdmd.libraries import requirements
from pdmd.train import trackers
from pdmd.train.run import Run
from pdmd.train.tracker_clients import MlflowClient
from tests.support.forks import DONE, KILLED, Process, train_together
from tests.support.trackers import LOCAL_TRACKERS, mlflow_curve, mlflow_runs, wandb_records, wandb_values

SHORT = "generator_steps=6 batch=16 pool=32 fits=1 checkpoint_every=2 keep=9 probe_every=0".split()
TRAIN = ["train", "--teacher=mixture", "--out=run", *(f"--set={setting}" for setting in SHORT)]
RESUME = ["train", "--resume", "--out=run"]
WANDB, MLFLOW = "--report-to=wandb", "--report-to=mlflow"


@pytest.fixture(autouse=True)
def local_stores(tmp_path, monkeypatch) -> Iterator[None]:
    """Both clients write only into the test's folder, whatever accounts and servers the user has."""
    for name in list(os.environ):
        if name.startswith(("WANDB_", "MLFLOW_")) and name not in LOCAL_TRACKERS:
            monkeypatch.delenv(name)
    monkeypatch.setenv("MLFLOW_TRACKING_URI", (tmp_path / "mlruns").as_uri())
    for name in "WANDB_DIR", "WANDB_CACHE_DIR", "WANDB_CONFIG_DIR", "WANDB_DATA_DIR":
        monkeypatch.setenv(name, str(tmp_path))
    yield
    if "wandb" in sys.modules:
        sys.modules["wandb"].teardown()  # ends its service, and forgets the variables


def logged_curve(folder: Path, name: str) -> list[tuple[int, float]]:
    rows = map(json.loads, (folder / "run/metrics.jsonl").read_text().splitlines())
    return [(row["step"], row[name]) for row in rows if name in row]


def wandb_curve(folder: Path, name: str) -> list[tuple[int, float]]:
    rows = [wandb_values(record.item) for record in wandb_records(folder, "history")]
    return [(row["_step"], row[name]) for row in rows if name in row]


def go_back_to_step_2(folder: Path) -> None:
    """Make a finished run look as if it had been killed before it could save the steps after 2."""
    for path in folder / "run/student", *folder.glob("run/checkpoints/step-00000[3-6]"):
        shutil.rmtree(path)


def warnings_in(capfd) -> list[str]:
    return [line for line in capfd.readouterr().err.splitlines() if line.startswith("warning: ")]


@pytest.mark.integration
def test_both_trackers_get_the_settings_the_metrics_and_the_previews(cli, tmp_path, monkeypatch):
    monkeypatch.setattr(Pans, "validation_seeds", 2)
    settings = "--set=generator_steps=2", "--set=batch=2", "--set=ema=0"
    assert cli("train", "--teacher=pans", "--method=sgts", "--out=run", *settings, WANDB, MLFLOW, WANDB) == 0
    (run,) = mlflow_runs()
    assert (run.info.run_name, run.info.status, run.data.params["batch"]) == ("run", "FINISHED", "2")
    (wandb_run,) = wandb_records(tmp_path, "run")
    assert (wandb_run.display_name, wandb_run.project) == ("run", "pdmd")
    assert wandb_values(wandb_run.config.update)["batch"] == 2

    last_row = json.loads((tmp_path / "run/metrics.jsonl").read_text().splitlines()[-1])
    assert {"normaliser/10%", "probe/motion"} < last_row.keys()
    for name in last_row.keys() - {"step"}:
        expected = logged_curve(tmp_path, name)
        assert wandb_curve(tmp_path, name) == mlflow_curve(run, name.replace("%", "pct")) == expected
    ((_, motion),) = logged_curve(tmp_path, "teacher/motion")
    teachers_line = [(step, motion) for step, _ in [(0, None), *logged_curve(tmp_path, "probe/motion")]]
    assert wandb_curve(tmp_path, "teacher/motion") == mlflow_curve(run, "teacher/motion") == teachers_line

    previews = sorted(path.read_bytes() for path in tmp_path.glob("run/previews/step-*.png"))
    assert previews
    assert sorted(path.read_bytes() for path in tmp_path.glob("mlruns/*/*/artifacts/previews/*")) == previews
    assert len(list(tmp_path.glob("wandb/offline-run-*/files/media/images/preview_*"))) == len(previews)


@pytest.mark.integration
def test_repeated_updates_arrive_once_and_a_changed_setting_is_shown(cli, tmp_path, capfd):
    assert cli(*TRAIN, WANDB, MLFLOW) == 0
    go_back_to_step_2(tmp_path)
    assert cli(*RESUME, WANDB, MLFLOW) == 0
    assert cli(*RESUME, WANDB, MLFLOW, "--set=generator_steps=8") == 0
    assert not [line for line in warnings_in(capfd) if "wandb" in line or "mlflow" in line]
    (run,) = mlflow_runs()
    assert len({record.run_id for record in wandb_records(tmp_path, "run")}) == 1
    assert wandb_curve(tmp_path, "gradient") == mlflow_curve(run, "gradient") == logged_curve(tmp_path, "gradient")
    assert (run.data.params["generator_steps"], run.data.tags["changed.generator_steps"]) == ("6", "8")


@pytest.mark.integration
def test_resuming_says_when_the_trackers_curves_will_differ(cli, tmp_path, capfd):
    assert cli(*TRAIN, MLFLOW) == 0
    go_back_to_step_2(tmp_path)
    capfd.readouterr()
    assert cli(*RESUME, MLFLOW, "--set=lr=1e-5") == 0
    (warning,) = warnings_in(capfd)
    assert all(words in warning for words in ("3 to 6", "lr", "tracker-mlflow.json")), warning

    assert cli(*RESUME, "--set=generator_steps=8") == 0
    (warning,) = warnings_in(capfd)
    assert "--report-to mlflow" in warning
    (run,) = mlflow_runs()
    assert len(mlflow_curve(run, "gradient")) == 6

    shutil.rmtree(tmp_path / "mlruns" / run.info.experiment_id / run.info.run_id)
    assert cli(*RESUME, MLFLOW) == 0
    (warning,) = warnings_in(capfd)
    assert run.info.run_id in warning
    (new_run,) = mlflow_runs()
    assert mlflow_curve(new_run, "gradient") == logged_curve(tmp_path, "gradient")


@pytest.mark.integration
def test_a_failing_tracker_costs_one_warning_and_catches_up_later(cli, tmp_path, monkeypatch, capfd):
    log = MlflowClient.log

    def log_until_step_3(client, step, *arguments):
        if step > 3:
            raise ConnectionError("the server is gone\nand more lines")
        log(client, step, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(MlflowClient, "log", log_until_step_3)
        assert cli(*TRAIN, MLFLOW) == 0
    (warning,) = warnings_in(capfd)
    assert "the server is gone" in warning
    assert cli(*RESUME, MLFLOW) == 0
    (run,) = mlflow_runs()
    assert run.info.status == "FINISHED"
    assert mlflow_curve(run, "gradient") == logged_curve(tmp_path, "gradient")


@pytest.mark.integration
def test_a_tracker_that_hangs_does_not_hold_up_the_training(cli, tmp_path, monkeypatch, capfd):
    answer = threading.Event()
    monkeypatch.setattr(MlflowClient, "open", lambda *_: answer.wait())
    monkeypatch.setattr(trackers, "PATIENCE_SECONDS", 0)
    assert cli(*TRAIN, MLFLOW) == 0
    answer.set()
    for thread in threading.enumerate():
        if thread.name == "report to mlflow":
            thread.join()
    (warning,) = warnings_in(capfd)
    assert "not answered" in warning
    assert (tmp_path / "run/student/student.json").is_file()


@pytest.mark.integration
def test_the_curves_are_live_and_the_command_for_resuming_names_the_tracker(cli, monkeypatch, capfd):
    has_arrived = threading.Event()
    log = Run.log

    def stop_at_step_2(run, step, **row):
        if step == 2:
            assert has_arrived.wait(60)
            signal.raise_signal(signal.SIGTERM)
        log(run, step, **row)

    monkeypatch.setattr(MlflowClient, "log", lambda *_: has_arrived.set())
    monkeypatch.setattr(Run, "log", stop_at_step_2)
    assert cli(*TRAIN, MLFLOW) == 130
    assert "pdmd train --resume --out run --report-to mlflow" in capfd.readouterr().err
    assert [run.info.status for run in mlflow_runs()] == ["KILLED"]


@pytest.mark.integration
def test_mlflow_gets_each_name_that_a_users_trainer_may_log():
    names = ["a (b)", "a [b]", "a _b_", "lr", "lr/1", "x/y", "x//y/", "../up", "/root", "9" * 300, "stage"]
    client = MlflowClient()
    client.open("run", {}, {})
    client.log(1, {name: float(index) for index, name in enumerate(names)}, None)
    (run,) = mlflow_runs()
    assert sorted(run.data.metrics.values()) == list(range(len(names)))
    assert run.data.metrics["a _b_"] == names.index("a _b_")


def test_a_missing_client_or_an_unknown_name_is_refused_at_once(refused, monkeypatch):
    assert "did you mean 'wandb'" in refused("train", "--report-to=wanbd")
    assert "repeat the option" in refused("train", "--report-to=wandb,mlflow")
    version_of = requirements.version_of
    monkeypatch.setattr(requirements, "version_of", lambda name: None if name == "mlflow" else version_of(name))
    assert "pip install 'mlflow>=" in refused("train", "--processes=2", MLFLOW)


def test_a_client_that_cannot_start_is_named_before_the_teacher_loads(cli, monkeypatch, capfd):
    monkeypatch.setitem(sys.modules, "mlflow", None)  # importing it now fails
    monkeypatch.setattr("pdmd.commands.job._load", lambda *_: sys.exit(7))
    assert cli(*TRAIN, MLFLOW) == 7
    (warning,) = warnings_in(capfd)
    assert "--report-to mlflow" in warning


def test_without_the_option_no_client_is_imported(cli, tmp_path, monkeypatch, capfd):
    with monkeypatch.context() as patch:
        for name in "wandb", "mlflow":
            patch.setitem(sys.modules, name, None)
        assert cli(*TRAIN) == 0
    assert warnings_in(capfd) == []
    assert not list(tmp_path.glob("run/tracker-*"))


@pytest.mark.long
def test_two_processes_are_killed_and_resumed_and_mlflow_has_each_update_once(tmp_path):
    """The kill comes when MLflow has update 3, which the checkpoint of step 2 lacks."""
    record = trackers.record_path(tmp_path / "run", "mlflow")

    def kill_after_step_3(metrics: dict[str, float], step: int) -> None:
        if step == 3 and processes.rank() == 0:
            deadline = time.monotonic() + 60
            while not (record.exists() and json.loads(record.read_text())["step"] == 3):
                assert time.monotonic() < deadline
                time.sleep(0.05)
            os.killpg(0, signal.SIGKILL)

    def train_in_two_processes(on_step) -> str:
        job = Job("phased", "mixture", None, SHORT, tmp_path / "run", True, on_step, True, report_to=("mlflow",))
        return Process(lambda: train_together(2, lambda: run_job(job))).end()

    assert train_in_two_processes(kill_after_step_3) == KILLED
    (killed,) = mlflow_runs()
    assert [step for step, _ in mlflow_curve(killed, "gradient")] == [1, 2, 3]
    assert not (tmp_path / "run/checkpoints/step-000003").exists()

    assert train_in_two_processes(None) == DONE
    (run,) = mlflow_runs()
    assert (run.info.run_id, run.info.status) == (killed.info.run_id, "FINISHED")
    assert mlflow_curve(run, "gradient") == logged_curve(tmp_path, "gradient")
    for name in run.data.metrics:
        assert [step for step, _ in mlflow_curve(run, name)] == [1, 2, 3, 4, 5, 6], name
