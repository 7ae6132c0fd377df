"""Speaks to the clients of Weights & Biases and MLflow, for trackers.py. A client is imported only when it is used.

accelerate has trackers for both, but they need its process state, and cannot say which updates a resumed run has sent.

A `record` is what the run's folder remembers of its run in a tracker: the "id", and the last "step" that was sent. It
is empty for a new run, and `open` adds what the tracker needs to find that run again.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Literal, Protocol

from pdmd.errors import warn
from pdmd.libraries.differences import wandb_upload_limit

#: W&B's project and MLflow's experiment, unless the client's own variables name another.
PROJECT = "pdmd"
#: The last step of a run that has no rows. Step 0 has the teacher's metrics.
NO_STEP = -1
#: At the end of a run, W&B may upload for this many seconds. By default it would wait for its server for ever.
UPLOAD_SECONDS = 100.0

Outcome = Literal["finished", "interrupted", "failed"]


class Client(Protocol):
    """What trackers.py needs of a tracker. Any method may raise any error."""

    def open(self, run_name: str, settings: Mapping[str, Any], record: dict[str, Any]) -> int:
        """Start a run, or continue the run of `record`. Returns the last step that the tracker has."""

    def log(self, step: int, metrics: Mapping[str, float], preview: Path | None) -> None: ...

    def close(self, outcome: Outcome) -> None: ...


class WandbClient:
    """Logs to Weights & Biases. If the user has to log in, creating the client asks for the key."""

    def __init__(self) -> None:
        import wandb

        self.wandb = wandb
        self.wandb_settings = wandb.setup().settings  # from the variables WANDB_*, and W&B's own files
        if self.wandb_settings.mode == "online":
            wandb.login(verify=False)

    def open(self, run_name: str, settings: Mapping[str, Any], record: dict[str, Any]) -> int:
        # W&B would store every redraw of the progress bar as the console's output.
        options = {"console": "off"} | wandb_upload_limit(self.wandb_settings, UPLOAD_SECONDS)
        self.run = self.wandb.init(
            id=record.get("id"),
            entity=record.get("entity"),
            project=record.get("project") or self.wandb_settings.project or PROJECT,
            name=None if record else self.wandb_settings.run_name or run_name,
            config=dict(settings),
            resume="allow",
            allow_val_change=True,
            settings=self.wandb.Settings(**options),
        )
        record.update(id=self.run.id, entity=self.run.entity or None, project=self.run.project)
        if self.run.offline:  # there is no server to ask
            return int(record.get("step", NO_STEP))
        return int(self.run.step) - 1

    def log(self, step: int, metrics: Mapping[str, float], preview: Path | None) -> None:
        images = {"preview": self.wandb.Image(str(preview))} if preview else {}
        # Without `commit`, a row would appear only with the next update, which may take an hour.
        self.run.log({**metrics, **images}, step=step, commit=True)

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
        run = self._existing_run(run_id) if run_id else None
        if run is None:
            run = self.client.create_run(self._experiment_id(), run_name=run_name)
        self.run_id = record["id"] = run.info.run_id
        self.client.update_run(self.run_id, status="RUNNING")
        self._log_settings(run, settings)
        steps = [point.step for point in self.client.get_metric_history(self.run_id, "stage")]  # each update has it
        return int(max(steps, default=0 if "teacher/distance" in run.data.metrics else NO_STEP))

    def _existing_run(self, run_id: str) -> Any:
        """Return the run with this id, or None after a warning if it was deleted or is in another store."""
        try:
            run = self.client.get_run(run_id)
            if run.info.lifecycle_stage == "active":
                return run
        except self.mlflow.exceptions.MlflowException as error:
            if error.error_code != "RESOURCE_DOES_NOT_EXIST":
                raise
        warn(f"MLflow's store does not have the run {run_id}, so a new run there gets the whole log")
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
        if preview:  # first, since a resumed run skips the step once its metrics have arrived
            self.client.log_artifact(self.run_id, str(preview), "previews")
        milliseconds = int(1000 * time.time())
        points = []
        # Names that need no translation come first, so that they keep their spelling.
        for name in sorted(metrics, key=lambda name: mlflow_name(name) != name):
            points.append(self.mlflow.entities.Metric(self._unique_name(name), metrics[name], milliseconds, step))
        self.client.log_batch(self.run_id, metrics=points, synchronous=True)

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


def mlflow_name(name: str) -> str:
    """Return a metric's name in a spelling that MLflow accepts, such as normaliser/10pct for normaliser/10%."""
    allowed = re.sub(r"[^\w./ -]", "_", name.replace("%", "pct"))[:240]  # its limit is 250 characters
    parts = [part if part.strip(".") and not part.startswith("..") else f"_{part}" for part in allowed.split("/")]
    return "/".join(parts)  # a name must also be a normalised relative path


#: The client for each value of --report-to.
CLIENTS: dict[str, Callable[[], Client]] = {"wandb": WandbClient, "mlflow": MlflowClient}
