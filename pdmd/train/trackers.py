"""Sends a run's log to experiment trackers, for `pdmd train --report-to`. Only rank 0 uses this module.

A tracker gets the rows of metrics.jsonl that it does not have yet. So it gets each update once, although a killed run
repeats some, and it catches up on the updates that it has missed. Each tracker has a thread of its own, because a
client may wait minutes for its server, and the other ranks would time out meanwhile.

A command calls `load_clients`, and trains inside `reporting`. A "client" speaks to W&B or MLflow (tracker_clients.py).
The run's folder keeps a "record" for each tracker, with the run's id there and the last step that was sent.
"""

import dataclasses
import json
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import Interrupted, Stopped, first_line, warn
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import as_json, parse_json, write_text
from pdmd.train.tracker_clients import (
    CLIENTS,
    NO_STEP,
    UPLOAD_SECONDS,
    Client,
    Outcome,
    TrackerDisabledError,
)
from pdmd.upgrade.logs import upgraded_tracker_record

if TYPE_CHECKING:
    from pdmd.config import Config
    from pdmd.run import Run

#: At the end of a run, pdmd gives up on a tracker that has taken nothing for this many seconds.
PATIENCE_SECONDS = UPLOAD_SECONDS + 20


def load_clients(names: Sequence[str]) -> dict[str, Client]:
    """Return the trackers' clients by name. A client that is disabled or cannot start is named and left out."""
    clients = {}
    for name in names:
        try:
            clients[name] = CLIENTS[name]()
        except TrackerDisabledError as reason:
            log_once_per_command(
                f"--report-to {name} sends nothing, since {reason}; --resume --report-to {name} can send it all later"
            )
        except Exception as error:
            _warn_of_failure(name, first_line(error))
    return clients


@contextmanager
def reporting(run: Run, config: Config, clients: dict[str, Client]) -> Iterator[list[Tracker]]:
    """Open the run in each tracker for this block, and send the rest of its log at the end."""
    trackers = [Tracker(name, client, run, config) for name, client in clients.items()]
    outcome: Outcome = "failed"
    try:
        yield trackers
        outcome = "finished"
    except Interrupted, Stopped:
        outcome = "interrupted"
        raise
    finally:
        for tracker in trackers:
            tracker.finish(outcome)
        for tracker in trackers:
            tracker.wait()


class Tracker:
    """Follows a run's log in a thread, and sends it to one tracker. The first error ends the thread with a warning."""

    def __init__(self, name: str, client: Client, run: Run, config: Config) -> None:
        self.name, self.client, self.run = name, client, run
        self.settings = dataclasses.asdict(config)
        self.record: dict[str, Any] = {}
        self.last_sent_step = NO_STEP
        self.bytes_read: dict[Path, int] = {}
        self.teacher_metrics: dict[str, float] = {}
        self.outcome: Outcome | None = None  # None while the run trains
        self.has_failed = False
        self.active_at = time.monotonic()
        self.has_news = threading.Event()
        self.thread = threading.Thread(target=self._follow, name=f"report to {name}", daemon=True)
        self.thread.start()

    def notify(self) -> None:
        """Say that the run has logged an update. The log is not read before that, since a resumed run rewinds it."""
        self.has_news.set()

    def finish(self, outcome: Outcome) -> None:
        self.outcome, self.active_at = outcome, time.monotonic()
        self.has_news.set()

    def wait(self) -> None:
        """Wait until the tracker has the whole log, or has stopped answering."""
        while self.thread.is_alive():
            if time.monotonic() - self.active_at > PATIENCE_SECONDS:
                self._fail(f"it has not answered for {PATIENCE_SECONDS:.0f} seconds")
                return
            self.thread.join(0.1)

    def _follow(self) -> None:
        """The thread's work: open the run, send the new rows after each notice, and close the run at its end."""
        try:
            self._open()
            outcome = None
            while outcome is None:
                self.has_news.wait()
                self.has_news.clear()
                outcome = self.outcome  # before the log is read, so that its last rows are not missed
                self._send_new_rows()
            self.client.close(outcome)
        except Exception as error:
            self._fail(first_line(error))
            with suppress(Exception):  # the user has had the one warning
                self.client.close("failed")

    def _fail(self, cause: str) -> None:
        if not self.has_failed:
            self.has_failed = True
            _warn_of_failure(self.name, cause)

    def _open(self) -> None:
        path = record_path(self.run.folder, self.name)
        self.record = read_record(path)
        try:
            self.last_sent_step = self.client.open(self.run.folder.resolve().name, self.settings, self.record)
        except Exception as error:
            if not path.exists():
                raise
            # An older client of W&B reports a deleted run only as a timeout.
            remedy = f"if the tracker no longer has this run, delete {path}"
            raise RuntimeError(f"{first_line(error).rstrip('.')} ({remedy})") from error
        self.active_at = time.monotonic()  # W&B may have taken its whole timeout to refuse a deleted run
        self._write_record()

    def _write_record(self) -> None:
        write_text(record_path(self.run.folder, self.name), as_json(self.record | {"step": self.last_sent_step}))

    def _send_new_rows(self) -> None:
        for row in self._new_rows():
            step = row.pop("step")
            metrics = self._metrics_of(row)
            preview_file = self.run.folder / "previews" / f"step-{step:06d}.png"
            preview = preview_file if preview_file.is_file() else None
            if step <= self.last_sent_step:
                if preview:
                    self.client.catch_up_on(preview)
                continue
            self.client.log(step, metrics, preview)
            self.last_sent_step, self.active_at = step, time.monotonic()
            self._write_record()

    def _new_rows(self) -> list[dict[str, Any]]:
        """Return the complete rows that the log has gained since the last call, in the order of their steps."""
        rows: list[dict[str, Any]] = []
        for path in self.run.logs:
            start = self.bytes_read.get(path, 0)
            with path.open("rb") as file:
                file.seek(start)
                lines = [line for line in file if line.endswith(b"\n")]
            self.bytes_read[path] = start + sum(map(len, lines))
            rows += map(json.loads, lines)
        return sorted(rows, key=lambda row: row["step"])

    def _metrics_of(self, row: dict[str, Any]) -> dict[str, float]:
        """Return a row's metrics. A validation also gets the teacher's, so that a plot has a line to compare with."""
        metrics = {}
        for name, value in row.items():
            is_unit = name.startswith("teacher/motion_in")  # it says how motion was measured
            if isinstance(value, int | float) and not is_unit:
                metrics[name] = value
        self.teacher_metrics |= {name: value for name, value in metrics.items() if name.startswith("teacher/")}
        was_validated = "probe/distance" in metrics  # the log's keys call validation "probe"
        return metrics | self.teacher_metrics if was_validated else metrics


def record_path(folder: Path, name: str) -> Path:
    """Return the file in which a run's folder remembers its run in a tracker."""
    return folder / f"tracker-{name}.json"


def read_record(path: Path) -> dict[str, Any]:
    """Return the record in this file, which is empty if no tracker has the run. Raises ValueError if it is damaged."""
    if not path.exists():
        return {}
    try:
        record = dict(parse_json(path.read_bytes()))
    except (ValueError, TypeError) as error:
        raise ValueError(f"{path} is damaged, so delete it to start a new run in the tracker") from error
    return upgraded_tracker_record(record)


def _warn_of_failure(name: str, cause: str) -> None:
    warn(
        f"--report-to {name} has failed, which does not affect the training: {cause.rstrip('.')}; once that is mended, "
        f"--resume --report-to {name} sends the missing updates, also of a finished run"
    )
