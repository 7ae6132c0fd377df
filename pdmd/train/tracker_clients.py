"""Sends a training run's metrics and previews to Weights & Biases or MLflow, through their Python clients.

trackers.py reads the run's log, and calls the methods of `Client`, which WandbClient and MlflowClient implement. The
hard part is `open`. A run may be stopped and resumed, so it consists of several "jobs". Each job must find the same run
in the tracker again, and learn which steps the tracker has. accelerate's trackers cannot say that.

A `record` is what the run's folder remembers of its run in a tracker: the "id", and the last "step" that was sent. It
is empty for a new run, and `open` adds what the tracker needs to find that run again. W&B's record also has the "mode"
of the last job, "online" or "offline".
"""

import glob
import mmap
import os
import re
import secrets
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Literal, Protocol

from pdmd.errors import first_line
from pdmd.io.console.once import log_once_per_command
from pdmd.io.libraries.differences import wandb_upload_limit

#: W&B's project and MLflow's experiment, unless the client's own variables name another.
PROJECT = "pdmd"
#: The last step of a run that has no rows. Step 0 has the teacher's metrics.
NO_STEP = -1
#: At the end of a run, a client may upload for this many seconds. By default, W&B would wait for its server for ever.
UPLOAD_SECONDS = 100.0
#: The key "_step" of a row in W&B's local log. Protobuf puts its length first, so "max_steps" does not match.
WANDB_STEP_KEY = b"\x05_step"

Outcome = Literal["finished", "interrupted", "failed"]


class TrackerDisabledError(Exception):
    """The user's settings turn a tracker's client off. The message says which setting does."""


class Client(Protocol):
    """What trackers.py needs of a tracker. Any method may raise any error, except for the failure of a preview."""

    def open(self, run_name: str, settings: Mapping[str, Any], record: dict[str, Any]) -> int:
        """Start a run, or continue the run of `record`. Returns the last step that the tracker has."""

    def log(self, step: int, metrics: Mapping[str, float], preview: Path | None) -> None: ...

    def catch_up_on(self, preview: Path) -> None:
        """Send the preview of a step whose metrics the tracker has, unless it has the preview too."""

    def close(self, outcome: Outcome) -> None: ...


def _log_used_id(variable: str, run_id: str) -> None:
    log_once_per_command(
        f"the run {run_id} in {variable} has another training's updates, so a new run gets this training's log; "
        f"unset {variable}, or give each training its own id"
    )


def _has_rows(job: Path) -> bool:
    """Return whether a job in W&B's folder has logged any row. A launcher that only opens the run has not.

    W&B has no public reader for a job's log, so its bytes are searched for the key that every row has.
    """
    for log in job.glob("*.wandb"):
        with suppress(ValueError), log.open("rb") as file:  # an empty file cannot be mapped
            if mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ).find(WANDB_STEP_KEY) >= 0:
                return True
    return False


class WandbClient:
    """Logs to Weights & Biases. If the user has to log in, creating the client asks for the key.

    Raises TrackerDisabledError if W&B is disabled.
    """

    def __init__(self) -> None:
        import wandb

        self.wandb = wandb
        self.wandb_settings = wandb.setup().settings  # from the variables WANDB_*, and W&B's own files
        if self.wandb_settings.mode == "online":
            wandb.login(verify=False)  # it disables W&B if nobody answers in time
        if self.wandb_settings.mode == "disabled":
            raise TrackerDisabledError("W&B's mode is disabled (WANDB_MODE, or `wandb disabled`)")
        self.next_step: int | None = None  # W&B ignores earlier steps; None until this job has logged a row
        self.has_lost_preview = False

    def open(self, run_name: str, settings: Mapping[str, Any], record: dict[str, Any]) -> int:
        name = self.wandb_settings.run_name or run_name
        entity, project = record.get("entity"), record.get("project") or self.wandb_settings.project or PROJECT
        # Continue the recorded run, or else the run that WANDB_RUN_ID names, or else start a new run.
        if record:
            is_open = self._init_unless_deleted(id=record.get("id"), entity=entity, project=project, config=settings)
        elif self.wandb_settings.run_id:
            is_open = self._open_users_run(self.wandb_settings.run_id, project, name, settings)
        else:
            self._init(project=project, name=name, config=settings)
            is_open = True
        if not is_open:  # that run was deleted or holds another training, so start a run with a new id
            record.clear()
            self._init(id=secrets.token_hex(4), entity=entity, project=project, name=name, config=settings)
            if self._last_step_on_server() != NO_STEP:  # in a sweep, W&B ignores the id that it is given
                self.run.finish()
                raise RuntimeError(f"W&B starts no new run in place of {self.run.id}, as under a sweep's agent")

        # Offline, there is no server to ask for the last step of earlier jobs.
        last_step = int(record.get("step", NO_STEP)) if self.run.offline else self._last_step_on_server()
        mode = "offline" if self.run.offline else "online"
        record.update(id=self.run.id, entity=self.run.entity or None, project=self.run.project, mode=mode)
        return last_step

    def _init(self, config: Mapping[str, Any], **identity: str | None) -> None:
        # W&B would store every redraw of the progress bar as the console's output.
        options: dict[str, Any] = {"console": "off"} | wandb_upload_limit(self.wandb_settings, UPLOAD_SECONDS)
        init: Callable[..., Any] = self.wandb.init
        settings = self.wandb.Settings(**options)
        self.run = init(**identity, config=dict(config), resume="allow", allow_val_change=True, settings=settings)

    def _init_unless_deleted(self, config: Mapping[str, Any], **identity: str | None) -> bool:
        """Open the run with an `id`. Returns False if it was deleted, as W&B never reuses an id."""
        try:
            self._init(config, **identity)
        except Exception as error:
            if "previously created and deleted" not in str(error):  # W&B has no class for this error
                raise
            log_once_per_command(f"the run {identity['id']} was deleted in W&B, so a new run there gets the whole log")
            return False
        return True

    def _open_users_run(self, run_id: str, project: str, name: str, settings: Mapping[str, Any]) -> bool:
        """Open the run of WANDB_RUN_ID. Returns False, and says so, if it was deleted, or has another training."""
        if self.wandb_settings.mode in ("offline", "dryrun"):
            is_used = any(map(_has_rows, self._local_jobs(run_id)))
            if not is_used:
                self._init(id=run_id, project=project, name=name, config=settings)
        else:
            # Another training keeps its name and its settings, so ours are sent only once the run is known to be free.
            if not self._init_unless_deleted(id=run_id, project=project, config={}):
                return False
            is_used = self._last_step_on_server() != NO_STEP
            if is_used:
                self.run.finish()
            else:
                self.run.name = name
                self.run.config.update(dict(settings), allow_val_change=True)
        if is_used:
            _log_used_id("WANDB_RUN_ID", run_id)
        return not is_used

    def _local_jobs(self, run_id: str) -> set[Path]:
        """Return the folders of a run's jobs on this machine, such as offline-run-DATE_TIME-ID."""
        return set(Path(self.wandb_settings.wandb_dir).glob(f"*run-????????_??????-{glob.escape(run_id)}"))

    def _last_step_on_server(self) -> int:
        """Return the last step of the open run, or NO_STEP for an offline run.

        In newer clients, `run.step` of a resumed run is 0 until the first `log`. Logging an empty row would reveal the
        step. But W&B stores that row if no other follows, and then ignores the update that belongs in its place.
        """
        if self.run.offline:
            return NO_STEP
        if self.run.step > 0:
            return int(self.run.step) - 1
        summary = dict(self.run.summary)  # the last row's values, which the server has sent for a resumed run
        if "_step" in summary:
            return int(summary["_step"])
        if "_timestamp" in summary:  # a job without any rows has removed the step from the summary
            return int(self.wandb.Api().run(self.run.path).lastHistoryStep)
        return NO_STEP

    def log(self, step: int, metrics: Mapping[str, float], preview: Path | None) -> None:
        if self.next_step is not None and step < self.next_step:  # a killed job's summary may lag behind its rows
            return
        try:
            images = {"preview": self.wandb.Image(str(preview))} if preview else {}
            # Without `commit`, a row would appear only with the next update, which may take an hour.
            self.run.log({**metrics, **images}, step=step, commit=True)
        except Exception as error:
            if preview is None:
                raise
            self.run.log(dict(metrics), step=step, commit=True)
            if not self.has_lost_preview:
                log_once_per_command(f"W&B gets the metrics, but not the preview {preview}: {first_line(error)}")
            self.has_lost_preview = True
        if self.next_step is None:
            self.next_step = step if self.run.offline else int(self.run.step)

    def catch_up_on(self, preview: Path) -> None:
        """Do nothing, because a preview is a part of its row, and W&B lets no row change."""

    def close(self, outcome: Outcome) -> None:
        exit_codes = {"finished": 0, "failed": 1, "interrupted": 255}  # W&B itself reports Ctrl-C as 255
        self.run.finish(exit_codes[outcome])


class MlflowClient:
    """Logs to the MLflow store that MLFLOW_TRACKING_URI names, or else to MLflow's default store."""

    def __init__(self) -> None:
        import mlflow

        self.mlflow = mlflow
        self.client = mlflow.MlflowClient()
        self.mlflow_name_by_metric: dict[str, str] = {}

    def open(self, run_name: str, settings: Mapping[str, Any], record: dict[str, Any]) -> int:
        run_id = record.get("id") or os.environ.get("MLFLOW_RUN_ID")
        run: Any = self._existing_run(run_id) if run_id else None
        last_step = NO_STEP if run is None else self._last_step(run)
        if run_id and not record and last_step != NO_STEP:  # the user's id names a run that holds another training
            _log_used_id("MLFLOW_RUN_ID", run_id)
            # The new run belongs in the experiment that the user has chosen with the id.
            run, last_step = self.client.create_run(run.info.experiment_id, run_name=run_name), NO_STEP
        elif run is None:
            run = self.client.create_run(self._experiment_id(), run_name=run_name)
        self.run_id = record["id"] = run.info.run_id
        self.client.update_run(self.run_id, status="RUNNING")
        self._log_settings(run, settings)
        self.previews = MlflowPreviews(self.client, self.run_id)
        return last_step

    def _last_step(self, run: Any) -> int:
        points = self.client.get_metric_history(run.info.run_id, "stage")  # each update has this metric
        steps = [point.step for point in points]
        has_step_0 = "teacher/distance" in run.data.metrics  # step 0 has only the teacher's metrics
        return int(max(steps, default=0 if has_step_0 else NO_STEP))

    def _existing_run(self, run_id: str) -> Any:
        """Return the run with this id, or None, and says so, if it was deleted or is in another store."""
        try:
            run = self.client.get_run(run_id)
            if run.info.lifecycle_stage == "active":
                return run
        except self.mlflow.exceptions.MlflowException as error:
            if error.error_code != "RESOURCE_DOES_NOT_EXIST":
                raise
        log_once_per_command(f"MLflow's store does not have the run {run_id}, so a new run there gets the whole log")
        return None

    def _experiment_id(self) -> str:
        name = os.environ.get("MLFLOW_EXPERIMENT_NAME")
        if not name and os.environ.get("MLFLOW_EXPERIMENT_ID"):
            return os.environ["MLFLOW_EXPERIMENT_ID"]
        name = name or PROJECT
        experiment = self.client.get_experiment_by_name(name)
        if experiment is None:
            try:
                return str(self.client.create_experiment(name))
            except self.mlflow.exceptions.MlflowException:  # another job of a sweep may just have created it
                experiment = self.client.get_experiment_by_name(name)
                if experiment is None:
                    raise
        return str(experiment.experiment_id)

    def _log_settings(self, run: Any, settings: Mapping[str, Any]) -> None:
        """Log the settings as parameters. MLflow lets no parameter change, so a changed setting becomes a tag."""
        entities = self.mlflow.entities
        parameters, tags = [], []
        for key, value in settings.items():
            text = str(value)[: self.mlflow.utils.validation.MAX_PARAM_VAL_LENGTH]
            tag = f"changed.{key}"
            if key not in run.data.params:
                parameters.append(entities.Param(key, text))
            elif text != run.data.params[key] or tag in run.data.tags:
                tags.append(entities.RunTag(tag, text))
        self.client.log_batch(self.run_id, params=parameters, tags=tags, synchronous=True)

    def log(self, step: int, metrics: Mapping[str, float], preview: Path | None) -> None:
        milliseconds = int(1000 * time.time())
        points = []
        # Names that need no translation come first, so that they keep their spelling.
        for name in sorted(metrics, key=lambda name: mlflow_name(name) != name):
            points.append(self.mlflow.entities.Metric(self._unique_name(name), metrics[name], milliseconds, step))
        self.client.log_batch(self.run_id, metrics=points, synchronous=True)
        if preview:
            self.previews.add(preview, may_be_stored=False)

    def catch_up_on(self, preview: Path) -> None:
        self.previews.add(preview, may_be_stored=True)

    def _unique_name(self, name: str) -> str:
        """Return MLflow's name for a metric, which no other metric has."""
        if name not in self.mlflow_name_by_metric:
            translated = mlflow_name(name)
            # In MLflow's file store, `lr` is a file, so it cannot also be the folder of `lr/1`.
            if any(translated.startswith(f"{other}/") for other in self.mlflow_name_by_metric.values()):
                translated = translated.replace("/", "_")
            while any(f"{other}/".startswith(f"{translated}/") for other in self.mlflow_name_by_metric.values()):
                translated += "_"
            self.mlflow_name_by_metric[name] = translated
        return self.mlflow_name_by_metric[name]

    def close(self, outcome: Outcome) -> None:
        statuses = {"finished": "FINISHED", "failed": "FAILED", "interrupted": "KILLED"}
        self.client.set_terminated(self.run_id, statuses[outcome])
        self.previews.finish()


class MlflowPreviews:
    """Uploads a run's previews in a thread of its own, and warns of the first failure.

    MLflow's client writes artifacts to the experiment's own location, such as a bucket or a folder on the server. That
    may fail, or take minutes to fail, while the server takes the metrics.
    """

    def __init__(self, client: Any, run_id: str) -> None:
        self.client, self.run_id = client, run_id
        self.queue: SimpleQueue[tuple[Path, bool] | None] = SimpleQueue()  # None ends the thread
        self.stored_names: set[str] | None = None
        self.has_failed = False
        self.thread = threading.Thread(target=self._upload_all, name="previews to mlflow", daemon=True)
        self.thread.start()

    def add(self, preview: Path, may_be_stored: bool) -> None:
        self.queue.put((preview, may_be_stored))

    def finish(self) -> None:
        self.queue.put(None)
        self.thread.join(UPLOAD_SECONDS)
        if self.thread.is_alive():
            self._log_failure(f"their upload has not ended after {UPLOAD_SECONDS:.0f} seconds")

    def _upload_all(self) -> None:
        for preview, may_be_stored in iter(self.queue.get, None):
            try:
                if not (may_be_stored and self._is_stored(preview)):
                    self.client.log_artifact(self.run_id, str(preview), "previews")
            except Exception as error:
                self._log_failure(first_line(error))

    def _is_stored(self, preview: Path) -> bool:
        if self.stored_names is None:
            self.stored_names = {Path(file.path).name for file in self.client.list_artifacts(self.run_id, "previews")}
        return preview.name in self.stored_names

    def _log_failure(self, cause: str) -> None:
        if not self.has_failed:
            self.has_failed = True
            log_once_per_command(
                f"MLflow gets the metrics, but not all previews: {cause.rstrip('.')}; once this machine can write to "
                f"the experiment's artifact location, --resume --report-to mlflow sends the missing previews"
            )


def mlflow_name(name: str) -> str:
    """Return a metric's name in a spelling that MLflow accepts, such as normaliser/10pct for normaliser/10%."""
    allowed = re.sub(r"[^\w./ -]", "_", name.replace("%", "pct"))[:240]  # its limit is 250 characters
    parts = [part if part.strip(".") and not part.startswith("..") else f"_{part}" for part in allowed.split("/")]
    return "/".join(parts)  # a name must also be a normalised relative path


#: The client for each value of --report-to.
CLIENTS: dict[str, Callable[[], Client]] = {"wandb": WandbClient, "mlflow": MlflowClient}
