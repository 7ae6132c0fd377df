"""`pdmd train --report-to`, with the real clients: W&B offline or with a stand-in for its server, and MLflow with a
local store."""

import json
import os
import re
import shutil
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest
from PIL import Image

from pdmd.commands.job import run_job
from pdmd.commands.training.request import Job
from pdmd.config import Config
from pdmd.distributed import processes
from pdmd.domains.pans import Pans
from pdmd.io.libraries import differences, installed, requirements
from pdmd.run import Run
from pdmd.train import tracker_clients, trackers
from pdmd.train.tracker_clients import MlflowClient
from tests.support.forks import DONE, KILLED, Process, train_together
from tests.support.trackers import LOCAL_TRACKERS, mlflow_curve, mlflow_runs, wandb_records, wandb_values
from tests.support.versions import skip_before
from tests.support.wandb_server import ENTITY, WandbServer, serving_wandb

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
    end_wandb()


def end_wandb() -> None:
    """End W&B's service, and make it forget the variables, as at the end of a process."""
    if "wandb" in sys.modules:
        sys.modules["wandb"].teardown()


@pytest.fixture
def server(local_stores) -> Iterator[WandbServer]:
    """W&B is online, with a stand-in for its server."""
    with serving_wandb() as served:
        yield served
        end_wandb()


@pytest.fixture
def job(tmp_path) -> Callable[..., Path]:
    """A function that plays one job of a run without the training. It logs `steps`, each with the metrics `stage` and
    `gradient` = step + seed, reports to the tracker `name`, and returns the file of the record."""

    def play(name: str, steps: range = range(0), folder: str = "run", seed: int = 0) -> Path:
        config = Config(teacher="mixture", seed=seed)
        (tmp_path / folder).mkdir(exist_ok=True)
        with closing(Run(tmp_path / folder, config)) as run:
            with run.metrics.open("a") as log:
                for step in steps:
                    print(json.dumps({"step": step, "stage": 0, "gradient": step + seed}), file=log)
            with trackers.reporting(run, config, trackers.load_clients([name])):
                pass
        end_wandb()
        return trackers.record_path(run.folder, name)

    return play


def curve(first: int, last: int, seed: int = 0) -> list[tuple[int, int]]:
    """Return the gradient that `job` logs from the first step to the last."""
    return [(step, step + seed) for step in range(first, last + 1)]


def write_previews(folder: Path, *steps: int) -> list[Path]:
    (folder / "run/previews").mkdir(parents=True)
    previews = [folder / f"run/previews/step-{step:06d}.png" for step in steps]
    for preview in previews:
        Image.new("RGB", (4, 4)).save(preview)
    return previews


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
    """Return pdmd's warnings and its lines about trackers, except for that on an old wandb, as `nox -s lowest` has."""
    about_trackers = re.compile(
        r"^(warning: |W&B|MLflow|the run \S+ (in|was)|--report-to|mlflow keeps)|has reported|earlier job"
    )
    return [line for line in capfd.readouterr().err.splitlines() if about_trackers.search(line)]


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
    skip_before("wandb", "0.28.2")  # an older one loses a resumed offline job's updates, and pdmd warns of that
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
    monkeypatch.setattr("pdmd.commands.job._load", lambda *_, **__: sys.exit(7))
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


# Resuming in W&B


def test_an_online_resume_sends_each_update_once(server, job, capfd):
    job("wandb", range(1, 3))
    job("wandb", range(3, 4))
    job("wandb")  # a job with nothing to send must leave no empty row, which would take the place of update 4
    job("wandb", range(4, 7))
    (run,) = server.runs.values()
    assert run.curve("gradient") == curve(1, 6)
    assert len(run.rows) == 6
    assert "Tried to log" not in capfd.readouterr().err  # W&B's warning of a row that it ignores


def test_an_online_resume_asks_the_server_and_not_the_record(server, job, capfd):
    """A killed job has recorded updates that its client had not uploaded yet, and its summary is older still."""
    job("wandb", range(1, 7))
    (run,) = server.runs.values()
    run.rows, run.summary = run.rows[:4], run.rows[0]
    job("wandb", range(7, 9))
    assert run.curve("gradient") == curve(1, 8)
    assert capfd.readouterr().err.count("Tried to log") <= 1


def test_a_run_that_was_deleted_in_wandb_begins_again(server, job, capfd):
    job("wandb", range(1, 4))
    (deleted_id,) = server.runs
    server.delete(deleted_id)
    job("wandb", range(4, 6))
    job("wandb", range(6, 7))
    (warning,) = warnings_in(capfd)
    assert deleted_id in warning
    (run,) = server.runs.values()
    assert (run.name, run.curve("gradient")) == ("run", curve(1, 6))


def test_a_run_that_wandb_refuses_for_another_reason_keeps_its_record_and_names_it(server, job, capfd):
    record = job("wandb", range(1, 4))
    before = record.read_bytes()
    server.refusals = dict.fromkeys(server.runs, "the project is archived")
    job("wandb", range(4, 6))
    (warning,) = warnings_in(capfd)
    assert "archived" in warning
    assert str(record) in warning
    assert record.read_bytes() == before


# An id from the user


def test_a_second_training_with_one_wandb_id_gets_its_own_run(server, job, monkeypatch, capfd):
    monkeypatch.setenv("WANDB_RUN_ID", "mine")
    job("wandb", range(1, 4), folder="first", seed=10)
    job("wandb", range(1, 3), folder="second", seed=20)
    job("wandb", range(3, 6), folder="second", seed=20)
    (warning,) = warnings_in(capfd)
    assert "mine in WANDB_RUN_ID" in warning
    first, second = server.runs.values()
    assert (first.id, first.name, first.config["seed"]["value"]) == ("mine", "first", 10)
    assert (second.name, second.config["seed"]["value"]) == ("second", 20)
    assert (first.curve("gradient"), second.curve("gradient")) == (curve(1, 3, seed=10), curve(1, 5, seed=20))

    job("wandb", range(1, 6), folder="third", seed=30)  # the second training's look has left the first run as it was
    assert [run.curve("gradient") for run in server.runs.values()][::2] == [curve(1, 3, seed=10), curve(1, 5, seed=30)]


def test_a_second_offline_training_with_one_wandb_id_gets_its_own_run(job, tmp_path, monkeypatch, capfd):
    monkeypatch.setenv("WANDB_RUN_ID", "mine")
    records = [job("wandb", range(1, 3), folder=folder) for folder in ("first", "second")]
    (warning,) = warnings_in(capfd)
    assert "mine in WANDB_RUN_ID" in warning
    first_id, second_id = (trackers.read_record(record)["id"] for record in records)
    assert first_id == "mine" != second_id
    assert wandb_curve(tmp_path, "gradient") == curve(1, 2) * 2


def test_an_offline_run_that_a_launcher_has_only_opened_gets_the_training(job, tmp_path, monkeypatch, capfd):
    monkeypatch.setenv("WANDB_RUN_ID", "mine")
    tracker_clients.WandbClient().wandb.init(project="pdmd", config={"max_steps": 3, "log_step": 1}).finish()
    record = job("wandb", range(1, 3))
    assert trackers.read_record(record)["id"] == "mine"
    assert warnings_in(capfd) == []
    assert wandb_curve(tmp_path, "gradient") == curve(1, 2)


def test_a_second_training_with_one_mlflow_id_gets_its_own_run(job, monkeypatch, capfd):
    client = MlflowClient().client
    launchers_run = client.create_run(client.create_experiment("jobs")).info
    monkeypatch.setenv("MLFLOW_RUN_ID", launchers_run.run_id)
    job("mlflow", range(1, 4), folder="first", seed=10)
    job("mlflow", range(1, 3), folder="second", seed=20)
    job("mlflow", range(3, 6), folder="second", seed=20)
    (warning,) = warnings_in(capfd)
    assert f"{launchers_run.run_id} in MLFLOW_RUN_ID" in warning
    first, second = sorted(mlflow_runs(), key=lambda run: run.data.params["seed"])
    assert (first.info.run_id, second.info.experiment_id) == (launchers_run.run_id, launchers_run.experiment_id)
    assert "changed.seed" not in first.data.tags
    assert mlflow_curve(first, "gradient") == curve(1, 3, seed=10)
    assert mlflow_curve(second, "gradient") == curve(1, 5, seed=20)


# A disabled W&B, and the records of 0.15.0


def test_a_disabled_job_says_so_and_leaves_its_updates_for_a_later_job(job, tmp_path, monkeypatch, capfd):
    skip_before("wandb", "0.28.2")  # an older one loses a resumed offline job's updates, and pdmd warns of that
    for mode, steps in ("disabled", range(1, 3)), ("offline", range(3, 4)), ("disabled", range(4, 6)):
        monkeypatch.setenv("WANDB_MODE", mode)
        job("wandb", steps)
    monkeypatch.setenv("WANDB_MODE", "offline")
    job("wandb")
    assert ["disabled" in warning for warning in warnings_in(capfd)] == [True, True]
    assert wandb_curve(tmp_path, "gradient") == curve(1, 5)


def write_record_of_0_15(folder: Path, entity: str | None, run_id: str = "old") -> None:
    (folder / "run").mkdir(exist_ok=True)
    record = {"id": run_id, "entity": entity, "project": "pdmd", "step": 2}
    (folder / "run/tracker-wandb.json").write_text(json.dumps(record))


@pytest.mark.parametrize("entity", ["dummy", ENTITY])
def test_a_disabled_run_of_0_15_is_sent_whole(server, job, tmp_path, entity, capfd):
    write_record_of_0_15(tmp_path, entity)
    job("wandb", range(1, 4))
    (run,) = server.runs.values()
    assert run.curve("gradient") == curve(1, 3)
    assert warnings_in(capfd) == []


@pytest.mark.parametrize(("entity", "first_step"), [("dummy", 1), (None, 3)])
def test_a_record_of_0_15_continues_offline(job, tmp_path, entity, first_step):
    """Without an entity, the run was offline."""
    write_record_of_0_15(tmp_path, entity)
    job("wandb", range(1, 4))
    assert wandb_curve(tmp_path, "gradient") == curve(first_step, 3)


@pytest.mark.parametrize(("version", "warns"), [("0.22.0", True), ("0.28.1", True), ("0.28.2", False)])
@pytest.mark.parametrize("options", [[], ["--dry-run"]])
def test_an_old_wandb_is_accepted_with_one_warning(cli, monkeypatch, capfd, version, warns, options):
    version_of = installed.version_of
    for module in installed, differences:
        monkeypatch.setattr(module, "version_of", lambda name: version if name == "wandb" else version_of(name))
    monkeypatch.setitem(tracker_clients.CLIENTS, "wandb", object)
    monkeypatch.setattr("pdmd.commands.job._load", lambda *_, **__: sys.exit(0))
    monkeypatch.setattr("pdmd.commands.train._dry_run_of_a_new_run", lambda *_: None)
    assert cli(*TRAIN, WANDB, WANDB, *options) == 0
    warnings = [line for line in capfd.readouterr().err.splitlines() if line.startswith("warning: with wandb")]
    assert [version in line and "pip install 'wandb>=0.28.2'" in line for line in warnings] == [True] * warns


# Previews


def test_damaged_previews_cost_wandb_no_metric(job, tmp_path, capfd):
    *damaged, _ = write_previews(tmp_path, 1, 2, 3)
    for preview in damaged:
        preview.write_bytes(b"no image")
    job("wandb", range(1, 5))
    (warning,) = warnings_in(capfd)
    assert damaged[0].name in warning
    assert wandb_curve(tmp_path, "gradient") == curve(1, 4)
    assert len(list(tmp_path.glob("wandb/offline-run-*/files/media/images/preview_3_*"))) == 1


def test_previews_that_mlflow_cannot_store_cost_no_metric_and_are_sent_later(job, tmp_path, capfd):
    previews = write_previews(tmp_path, 1, 3)
    blocked = tmp_path / "blocked"
    blocked.touch()  # not even root can make a folder inside a file
    MlflowClient().client.create_experiment("pdmd", artifact_location=(blocked / "artifacts").as_uri())
    job("mlflow", range(1, 5))
    (warning,) = warnings_in(capfd)
    assert "previews" in warning
    (run,) = mlflow_runs()
    assert (run.info.status, mlflow_curve(run, "gradient")) == ("FINISHED", curve(1, 4))

    blocked.unlink()
    job("mlflow")
    stored = sorted(blocked.rglob("*.png"))
    assert [file.name for file in stored] == [preview.name for preview in previews]
    stored[0].write_bytes(b"not sent again")
    job("mlflow")
    assert stored[0].read_bytes() == b"not sent again"
    assert (warnings_in(capfd), mlflow_curve(run, "gradient")) == ([], curve(1, 4))


def test_a_preview_that_hangs_costs_mlflow_no_metric(job, tmp_path, monkeypatch, capfd):
    write_previews(tmp_path, 1)
    answer = threading.Event()
    monkeypatch.setattr("mlflow.MlflowClient.log_artifact", lambda *_: answer.wait(60))
    monkeypatch.setattr(tracker_clients, "UPLOAD_SECONDS", 0)
    job("mlflow", range(1, 4))
    answer.set()
    (warning,) = warnings_in(capfd)
    assert "previews" in warning
    (run,) = mlflow_runs()
    assert (run.info.status, mlflow_curve(run, "gradient")) == ("FINISHED", curve(1, 3))
