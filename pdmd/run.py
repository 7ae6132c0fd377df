"""A run's folder. The class Run creates or reopens it, keeps its config.json and its log, and finds its best student.

A run is one job of `pdmd train` or `pdmd.distill`, which may be stopped and resumed many times. Its folder holds:

config.json      the settings, and the folder that their paths start from; what the run began with (teacher, prompts,
                 library versions, and any class given as --trainer); and the settings that changed since
metrics.jsonl    the log: a row per step, with validation metrics at some steps; its key `stage` is the phase's index
pending.json     the log's row for a step whose checkpoint is saved, but whose validation has not ended yet
tensorboard/     the log as curves
checkpoints/     the newest few checkpoints, each a folder step-N
tracker-*.json   the run's id in a tracker of --report-to, and the last step that was sent there
previews/        contact sheets of the validation samples
best-STEP/       the best student so far by validation; kept at the end only if it is better than the last student
snapshot-STEP/   the student at up to three earlier steps, whose checkpoints are deleted
student/         the finished student, with checksums; written last
student-STEP/    the student that a run had finished before it was given more updates
NAME.earlier     a log, an incomplete checkpoint or a best student from before the run lost its checkpoints;
                 or the user's files from a checkpoint or a student that was removed
samples.png      points of a student of the teacher `mixture`
.lock            held while a process works in the folder

In the methods below, a "step" is one update of the student, and its "row" is the dict of its metrics. A teacher's
"identity" is a dict with its checksums and settings, by which a resumed run recognises it. config/run_record/ reads
and interprets config.json.
"""

import dataclasses
import json
import os
import shlex
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import torch

from pdmd.config import ADVISED_CHANGES, RECORDED_CHANGES, Config
from pdmd.config.run_record.recorded_teacher import remember_place, teacher_difference, teacher_record
from pdmd.config.run_record.run_config import (
    TrainerRecord,
    read_config,
    recorded_changes,
    recorded_trainer,
    trains_module,
)
from pdmd.distributed import processes
from pdmd.errors import UserError
from pdmd.io.checksums import SUMS, listed_in
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import check_new, lock_folder, parse_json, write_bytes
from pdmd.io.libraries.installed import version_of
from pdmd.io.libraries.requirements import problem_of
from pdmd.io.outputs import remove_written
from pdmd.io.records import differences
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.media import contact_sheet, write_png
from pdmd.teachers.interface import Teacher
from pdmd.teachers.sources.model_files import CARD, STUDENT_FILE, SettingChange, has_student, pin_record
from pdmd.teachers.sources.run_layout import CHECKPOINTS, PROBE_FILE, RUNS, STUDENT, best_students
from pdmd.upgrade.logs import numbered_logs, upgraded_teacher_row
from pdmd.upgrade.runs import VERSION
from pdmd.version import __version__

#: Libraries whose versions a run records, because another version may round differently.
LIBRARIES = ("torch", "diffusers", "peft", "numpy")


class Run:
    """A run's folder, opened by `create` or `reopen`. It is locked until `close`. Only rank 0 writes."""

    _may_write = True

    def __init__(self, folder: Path, config: Config, content: dict[str, Any] | None = None) -> None:
        self.folder, self.config = folder, config
        #: What config.json holds.
        self.content = content or {
            "version": VERSION,
            "pdmd": __version__,
            "started_in": str(Path.cwd()),
            "config": dataclasses.asdict(config),
        }
        self.checkpoints = folder / CHECKPOINTS
        self.student = folder / STUDENT
        self.metrics = folder / "metrics.jsonl"
        self.report_to: tuple[str, ...] = ()  # the trackers that the command for resuming has to name again
        self._pending_file = folder / "pending.json"
        self._tensorboard: Any = None
        self._lock = lock_folder(folder) if self._may_write and processes.rank() == 0 else None

    @classmethod
    def create(
        cls,
        folder: Path,
        config: Config,
        trainer: TrainerRecord | None = None,
        usual_ema: float | None = None,
        stated: Collection[str] = (),
    ) -> Run:
        """Make a new run in `folder`. `usual_ema` is the recipe's decay of the EMA, if the run is too short for it.
        `stated` names the settings that the user has given.

        Raises UserError if the folder exists; nothing is overwritten.
        """
        if processes.rank() > 0:
            return cls(folder, config)
        check_new(folder)
        run = cls(folder, config)
        check_new(folder)  # again, now with the lock: another process may have made a run here since the first check
        if trainer:
            run.content["trainer"] = dataclasses.asdict(trainer)
        if usual_ema:
            run.content["usual_ema"] = usual_ema
        run.content["stated"] = sorted(stated)
        run.write_content()
        return run

    @classmethod
    def reopen(cls, folder: Path, teacher: str = "") -> Run:
        """Open an existing run, and remove the half-written files of a killed process.

        `teacher` is the teacher's new place, if it has moved. Raises UserError if the folder holds no run, or if the
        run is damaged, in use, or of a newer version.
        """
        return cls(folder, *read_config(folder, teacher=teacher))

    @property
    def _is_writer(self) -> bool:
        """Whether this process writes into the folder. That is rank 0, which holds the lock."""
        return self._lock is not None

    # The command that continues the run

    @property
    def resume_command(self) -> str:
        """The command that continues this run."""
        return self.resume_command_with()

    def resume_command_with(self, **settings: float) -> str:
        """Return the command that continues this run with these settings changed, for messages to the user.

        It is usually a shell command, such as `pdmd train --resume --out runs/a --set lr=5e-05`. If the teacher or the
        trainer is a Python object that was never named by its file, it is a call of `pdmd.distill`.
        """
        trainer = self.trainer
        teacher_is_in_memory = trains_module(self.content) and not FUNCTION_NAME.fullmatch(self.config.teacher)
        trainer_is_in_memory = trainer is not None and not trainer.file
        if teacher_is_in_memory or trainer_is_in_memory:  # a shell command could not name them
            return self._python_call(settings, trainer, teacher_is_in_memory)
        return self._shell_command(settings, trainer)

    def _shell_command(self, settings: Mapping[str, float], trainer: TrainerRecord | None) -> str:
        """Return the `pdmd train` command that continues the run in as many processes as it has now.

        On several machines it is a torchrun command, whose options are left to the user.
        """
        words = ["train", "--resume", "--out", str(self.folder)]
        # A teacher FILE.py:FUNCTION has to be named again, since pdmd never runs code that only a run's folder names.
        if FUNCTION_NAME.fullmatch(self.config.teacher):
            words += ["--teacher", self.config.teacher]
        if trainer:
            words += shlex.split(trainer.option)
        for tracker in self.report_to:
            words += ["--report-to", tracker]
        for key, value in settings.items():
            text = f"{value:.3g}" if isinstance(value, float) else str(value).lower()
            words += ["--set", f"{key}={text}"]

        process_count = processes.world_size()
        processes_on_this_machine = int(os.environ.get("LOCAL_WORLD_SIZE", process_count))
        is_on_several_machines = process_count > processes_on_this_machine
        if is_on_several_machines:
            return f"torchrun ... -m pdmd {shlex.join(words)}"
        if process_count > 1:
            words += ["--processes", str(process_count)]
        return shlex.join(["pdmd", *words])

    def _python_call(
        self, settings: Mapping[str, float], trainer: TrainerRecord | None, teacher_is_in_memory: bool
    ) -> str:
        """Return the call of `pdmd.distill` that continues the run. A teacher in memory is written as a variable."""
        teacher_argument = "teacher" if teacher_is_in_memory else repr(self.config.teacher)
        keywords = "".join(f", {key}={_rounded(value)!r}" for key, value in settings.items())
        if trainer:
            argument = repr(f"{trainer.file}:{trainer.name}") if trainer.file else trainer.name
            keywords += f", trainer={argument}"
        return f"pdmd.distill({teacher_argument}, out={str(self.folder)!r}{keywords})"

    # config.json: what the run began with, and the settings that changed since

    @property
    def trainer(self) -> TrainerRecord | None:
        """The user's subclass of Trainer that the run began with, if any."""
        return recorded_trainer(self.folder, self.content)

    @property
    def begun_with(self) -> dict[str, Any]:
        """The teacher's identity, the prompts' checksum, the library versions and the number of threads that the run
        began with; empty if it has not begun."""
        return self.content.get("made_of") or {}

    def note_or_compare(self, teacher: Teacher, prompts: str, start: str = "") -> list[str]:
        """Record in config.json what a new run begins with. For a resumed run, compare it with that record instead.

        The record has the teacher's checksums and settings, the checksums of the `prompts` and of the weights that the
        student `start`s from, the library versions and the number of threads.

        Returns lines about other versions or threads. Raises UserError if an input has changed.
        """
        versions = {name: version_of(name) for name in LIBRARIES if version_of(name)}
        current = teacher_record(teacher) | {
            "prompts": prompts,
            "start_from": start,
            "versions": versions,
            "threads": torch.get_num_threads(),
        }
        current = json.loads(json.dumps(current))  # tuples become lists, as in the file
        if self.begun_with:
            self.check_same(teacher, prompts, start)
            return self._environment_changes(current)
        self.content["made_of"] = current | pin_record(teacher.pin)
        self.write_content()
        return []

    def check_same(self, teacher: Teacher | None = None, prompts: str = "", start: str = "") -> None:
        """Raise UserError if the run began with another teacher, or with another checksum of its `prompts` or of the
        weights that the student `start`s from. An input that is not given is not compared."""
        recorded = self.begun_with
        if not recorded:  # the run stopped before it recorded anything
            return
        if teacher and (changed := teacher_difference(recorded, teacher)):
            difference = f"teacher ({changed})"
        elif prompts and recorded.get("prompts") != prompts:
            difference = "prompts (the checksum in its config.json differs)"
        elif start and recorded.get("start_from", start) != start:
            difference = "start_from (the checksum of its weights differs)"
        else:
            return
        raise UserError(
            f"{self.folder} was not started with the same {difference}; restore what has changed, or start the run "
            "again with another --out"
        )

    def _environment_changes(self, current: dict[str, Any]) -> list[str]:
        """Return lines about library versions and the number of threads, if they changed since the run began."""
        recorded = self.begun_with
        old_values = recorded.get("versions", {}) | {"threads": recorded.get("threads", current["threads"])}
        new_values = current["versions"] | {"threads": current["threads"]}
        return [
            f"begun with {change.name} {change.old}, this is {change.new}: the run continues, but not bit for bit"
            for change in differences(old_values, new_values, new_values)
        ]

    @property
    def finished_at(self) -> object:
        """The step at which the run had finished before it was given more updates; None if it never was."""
        return self.content.get("finished_at")

    @property
    def changes(self) -> list[SettingChange]:
        """The learning rates and numbers of critic updates that changed during the run, oldest first."""
        return recorded_changes(self.folder, self.content)

    def adopt(self, config: Config, last_checkpoint: int) -> None:
        """Continue after the step `last_checkpoint` with the settings in `config`, and record them in config.json.

        If a finished run is given more updates, its student is kept as student-STEP.
        """
        # If the newest checkpoints were deleted, a recorded change may lie after `last_checkpoint`. For example, lr
        # changed at step 300, but the run resumes at step 200. The new lr then holds from step 200 on.
        changes = [dataclasses.replace(change, step=min(change.step, last_checkpoint)) for change in self.changes]
        if config == self.config and changes == self.changes:
            return
        self._record_changes(config, changes, last_checkpoint)

        was_finished = last_checkpoint == self.config.generator_steps
        if was_finished and config.generator_steps > self.config.generator_steps:
            self.content["finished_at"] = last_checkpoint
            if self._is_writer and self.student.exists():
                self.student.rename(self.folder / f"{STUDENT}-{last_checkpoint:06d}")

        remember_place(self.content, self.config, config)
        self.config = config
        self.content |= {"config": dataclasses.asdict(config), "started_in": str(Path.cwd())}
        self.write_content()

    def _record_changes(self, config: Config, earlier_changes: list[SettingChange], step: int) -> None:
        """Note in `content` how `config` differs from the run's settings, from this step on.

        The key "changes" lists the changes that affect what the run learns, such as a new learning rate.

        The key "replaced" lists the old values of settings that pdmd's messages advise changing. For example, a user
        raises `accumulate` from 1 to 2 on such advice. A cluster then requeues the job with its original recipe, which
        still says 1. Since ["accumulate", 1] is in the list, resuming does not undo the change.
        """
        changes = list(earlier_changes)
        old, new = dataclasses.asdict(self.config), dataclasses.asdict(config)
        for change in differences(old, new, RECORDED_CHANGES):
            changes.append(SettingChange(step, change.name, change.old, change.new))
        for change in differences(old, new, ADVISED_CHANGES):
            self.content.setdefault("replaced", []).append([change.name, change.old])
        if changes:
            self.content["changes"] = [dataclasses.asdict(change) for change in changes]

    def write_content(self) -> None:
        if self._is_writer:
            write_bytes(self.folder / "config.json", (json.dumps(self.content, indent=1) + "\n").encode())

    # The log and the previews

    @property
    def logs(self) -> list[Path]:
        """The files of the run's log."""
        return [path for path in (self.metrics, *numbered_logs(self.folder)) if path.exists()]

    @property
    def has_logged_updates(self) -> bool:
        """Whether the log has more than the teacher's metrics, which are logged as step 0."""
        for path in self.logs:
            with path.open("rb") as file:
                if any(not line.startswith(b'{"step": 0,') for line in file):
                    return True
        return False

    def rewind(self, step: int) -> None:
        """Remove what was logged after a step, so that a resumed run has the log of an uninterrupted one."""
        if not self._is_writer:
            return
        for path in self.logs:
            lines = path.read_bytes().splitlines(keepends=True)
            try:
                earlier_lines = [line for line in lines if line.endswith(b"\n") and json.loads(line)["step"] <= step]
            except (ValueError, KeyError, TypeError, RecursionError) as error:
                raise UserError(f"{path} is damaged; move it out of the run to resume without its values") from error
            write_bytes(path, b"".join(earlier_lines))
        self._open_tensorboard(purge_step=step + 1)

    def teacher_row(self) -> dict[str, Any]:
        """Return the last row of the log that has the teacher's validation metrics; empty if none can be read."""
        try:
            with self.metrics.open(encoding="utf-8") as file:
                lines = [line for line in file if '"teacher/' in line and line.endswith("\n")]
            return upgraded_teacher_row(dict(parse_json(lines[-1]))) if lines else {}
        except OSError, ValueError, TypeError:
            return {}

    def log(self, step: int, **row: float) -> None:
        """Append a row to metrics.jsonl and TensorBoard."""
        if not self._is_writer:
            return
        with self.metrics.open("a", encoding="utf-8") as file:
            file.write(json.dumps({"step": step, **row}) + "\n")
        self._pending_file.unlink(missing_ok=True)
        self._plot(step, row)

    def log_later(self, step: int, **row: float) -> None:
        """Store a step's row in pending.json, so that a run that stops during validation can log the step later."""
        if self._is_writer:
            write_bytes(self._pending_file, json.dumps({"step": step, **row}).encode())

    def pending_row(self, step: int) -> dict[str, float]:
        """Return the row that `log_later` has stored for this step; empty if there is none."""
        if not self._pending_file.exists():
            return {}
        try:
            row = dict(parse_json(self._pending_file.read_bytes()))
            return row if row.pop("step") == step else {}
        except (ValueError, KeyError, TypeError) as error:
            raise UserError(f"{self._pending_file} is damaged; delete it to resume without its values") from error

    def add_to_log(self, step: int, **values: float) -> None:
        """Add values to the row of `step`, the step that the log was rewound to. If it has no row, append a row."""
        if not self._is_writer:
            return
        lines = self.metrics.read_bytes().splitlines(keepends=True) if self.metrics.exists() else []
        row = {"step": step}
        if lines and json.loads(lines[-1])["step"] == step:
            row = json.loads(lines.pop())
        write_bytes(self.metrics, b"".join(lines) + (json.dumps(row | values) + "\n").encode())
        self._plot(step, values)

    def _plot(self, step: int, row: Mapping[str, float]) -> None:
        """Add a row to TensorBoard's curves, if TensorBoard can be used."""
        if self._tensorboard is None:
            self._open_tensorboard()
        if self._tensorboard:
            for name, value in row.items():
                self._tensorboard.add_scalar(name, value, step)

    def _open_tensorboard(self, purge_step: int | None = None) -> None:
        """Open TensorBoard's log if TensorBoard can be used. It drops what was logged from `purge_step` on.

        Without TensorBoard, a run has only metrics.jsonl. The light install leaves TensorBoard out on purpose, so only
        a version that is too old is mentioned.
        """
        if version_of("tensorboard") is None:
            return
        if problem := problem_of("tensorboard"):
            log_once_per_command(f"this run logs only to {self.metrics.name}, since TensorBoard's log {problem}")
            return
        from torch.utils.tensorboard import SummaryWriter

        self._tensorboard = SummaryWriter(self.folder / "tensorboard", purge_step=purge_step)

    def preview(self, name: str, pixels: np.ndarray) -> None:
        """Write a contact sheet of clips uint8 (n, frames, H, W, 3), with up to five frames of each clip in a row."""
        if self._is_writer:
            sheet = contact_sheet(list(pixels), columns=min(5, pixels.shape[1]), gap=0)
            write_png(self.folder / "previews" / f"{name}.png", sheet)

    # The best students so far

    def best(self) -> tuple[Path, float] | None:
        """Return the folder of the best student so far, and its gap to the teacher; None if there is no such folder.

        The gap says how far the student's validation metrics are from the teacher's, so smaller is better.
        """
        gaps = {}
        for path in best_students(self.folder):
            validation = parse_json((path / PROBE_FILE).read_bytes())
            gaps[path] = float(validation["gap"])
        return min(gaps.items(), key=lambda item: item[1], default=None)

    def forget_best(self, later_than: int = -1) -> None:
        """Remove the best students of the steps after `later_than`, by default all. A resumed run makes them again."""
        if self._is_writer:
            for path in best_students(self.folder, later_than):
                remove_student(path)

    def close(self) -> None:
        if self._tensorboard is not None:
            self._tensorboard.close()
            self._tensorboard = None
        if self._lock is not None:
            self._lock.close()


class ReadOnlyRun(Run):
    """A run whose folder is neither locked nor changed, for a look at another job's run."""

    _may_write = False


def remove_student(folder: Path) -> None:
    """Remove a best student or a snapshot. Files that the user has put into it are kept."""
    listed = listed_in(folder / SUMS) if (folder / SUMS).is_file() else []
    remove_written(folder, [SUMS, CARD, *listed])


def _rounded(value: object) -> object:
    """Return a float with three significant digits, and any other value unchanged."""
    return float(f"{value:.3g}") if isinstance(value, float) else value


def newest_finished() -> Path | None:
    """Return the folder of the run in runs/ that was finished last; None if there is none."""
    finished = [path.parent for path in RUNS.glob(f"*/{STUDENT}") if has_student(path)]
    return max(finished, key=lambda p: (p / STUDENT / STUDENT_FILE).stat().st_mtime, default=None)
