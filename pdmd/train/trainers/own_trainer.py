"""Loads the user's subclass of Trainer, which changes the method: `pdmd train --trainer FILE.py:CLASS`.

In Python, the class itself can be passed. A run records the class's name, its file and checksums of its code and of
the values that it reads, so that a resumed run can be checked against them. pdmd never loads the class from that
record, because a run's folder must not be able to run code. To resume, the user names the class again.
"""

import inspect
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from functools import cache
from pathlib import Path

import torch

from pdmd.config.run_record.run_config import TrainerRecord
from pdmd.distributed import processes
from pdmd.errors import Interrupted, UserError, first_line
from pdmd.guards.overrides import check_overrides, defines_loss
from pdmd.io.arguments import refusal
from pdmd.io.checksums import json_sha256, sha256
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.io.user_code.python_file import function_in
from pdmd.io.user_code.python_imports import reached_sha256
from pdmd.plan import Plan
from pdmd.run import Run
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.trainers.subclass_checks import check_all_used
from pdmd.train.trainers.subclass_values import used_values, with_sorted_sets, without_location
from pdmd.trainer import Trainer

#: Words in autograd's errors about a graph that the loss has damaged, and what to do about each.
GRAPH_ERRORS = {
    "modified by an inplace operation": "changes a tensor in place that the backward pass needs; use a copy",
    "through the graph a second time": "reuses the graph of an earlier backward pass; detach the tensors that it keeps",
}


@dataclass(frozen=True)
class OwnTrainer:
    """The class that a job trains with, and what a run's config.json records of it.

    Without a subclass, `cls` is Trainer itself and `record` is None.
    """

    cls: type[Trainer] = Trainer
    record: TrainerRecord | None = None

    def check(self, plan: Plan) -> None:
        """Raise UserError unless everything that the class overrides has an effect in a run with this plan."""
        check_overrides(self.cls, Trainer, plan)
        check_all_used(self.cls, RunTrainer)

    def check_same_as_in(self, run: Run, accepts_edits: bool) -> None:
        """Raise UserError if the resumed `run` began with another class, or with other code or values unless
        the user `accepts_edits`. The run then takes the edited class for its own."""
        recorded, current = run.trainer, self.record
        if recorded is None:
            if current:
                raise UserError(
                    f"{run.folder} began without {current.name}; leave out --trainer, or choose another --out"
                )
            return
        if current is None or current.name != recorded.name:
            raise UserError(
                f"{run.folder} trains with {recorded.name}, and a run's folder alone never runs code; choose another "
                f"--out, or name that trainer again: {run.resume_command}"
            )
        is_edited = current.reached != recorded.reached if recorded.reached else current.sha256 != recorded.sha256
        names = processes.broadcast(_changed_values(recorded, current))  # the record has the values of rank 0
        if not is_edited and not names:
            return
        changed = f"the code of {current.name}" if is_edited else f"what {current.name} reads from {', '.join(names)}"
        if not accepts_edits:
            raise UserError(
                f"{changed} has changed since {run.folder} began; choose another --out, or to keep "
                "what the old code has trained, add --accept-edited-trainer (accept_edited_trainer=True)"
            )
        run.content["trainer"] = asdict(current)
        run.write_content()

    @contextmanager
    def recording_values_left(self, run: Run) -> Iterator[None]:
        """Record the values that training changes in this block, so that the same process can continue the run."""
        try:
            yield
        finally:
            recorded = run.trainer
            if recorded and recorded.values and processes.rank() == 0:
                left = dict(used_values(self.cls).items() - recorded.values.items())
                if left != recorded.values_left:
                    run.content["trainer"] = asdict(replace(recorded, values_left=left))
                    with suppress(UserError):  # a full disk must not hide why the run has stopped
                        run.write_content()

    @contextmanager
    def errors_explained(self) -> Iterator[None]:
        """Turn an error from the file that the user named into a UserError with its line, since it is no bug in pdmd.

        All other errors pass through unchanged, with their tracebacks. That includes the errors of a class that was
        passed in Python, for which no file was named.
        """
        try:
            yield
        except UserError, Interrupted:
            raise
        except Exception as error:
            if processes.lost_peer(error):  # another rank has ended, so the cause is not in this traceback
                raise
            mistake = self._mistake_in_users_file(error)
            if not mistake:
                raise
            raise UserError(f"{mistake}; --debug shows the traceback") from error

    def _mistake_in_users_file(self, error: Exception) -> str:
        """Return where and how the user's file has caused an error; empty if nothing points to that file."""
        if not (self.record and self.record.file):
            return ""
        file = self.record.file
        cause = f"{type(error).__name__}: {first_line(error)}"
        frames = traceback.extract_tb(error.__traceback__)
        lines_in_file = [frame.lineno for frame in frames if frame.filename == file]
        if lines_in_file:
            return f"{file}, line {lines_in_file[-1]}: {cause}"

        # An optimiser or a loss that the user's method has returned may fail later, outside the user's file.
        in_optimizer = any(frame.filename == inspect.getfile(torch.optim.Optimizer) for frame in frames)
        if in_optimizer and self.cls.make_optimizer is not Trainer.make_optimizer:
            return f"{file}: the optimiser of {self.record.name}.make_optimizer cannot take a step: {cause}"
        for words, problem in GRAPH_ERRORS.items():
            if words in str(error) and defines_loss(self.cls):
                return f"{file}: {self.record.name}.loss {problem}"
        return ""


def _changed_values(recorded: TrainerRecord, current: TrainerRecord) -> list[str]:
    """Return the names of the values that are neither as the run began with them, nor as it has left them."""
    names = []
    for name, checksum in current.values.items():
        if recorded.values and checksum not in (recorded.values.get(name), recorded.values_left.get(name)):
            names.append(name)
    return names


def find_trainer(trainer: object) -> OwnTrainer:
    """Return the OwnTrainer for a subclass of Trainer, for a name FILE.py:CLASS, or for None, which means Trainer.

    A name runs the code in its file, so it must come from the user. Raises UserError for any other argument.
    """
    if trainer is None or trainer is Trainer:
        return OwnTrainer()
    match = FUNCTION_NAME.fullmatch(trainer) if isinstance(trainer, str) else None
    cls = function_in(Path(match[1]), match[2], "class") if match else trainer
    if not (isinstance(cls, type) and issubclass(cls, Trainer)):
        raise refusal("trainer", trainer, "a subclass of pdmd.trainer.Trainer, as FILE.py:CLASS or the class itself")
    if match:
        name, file = match[2], str(Path(match[1]))
    else:
        name, file = cls.__name__, ""
    reached = code_sha256(cls, cache(reached_sha256))
    return OwnTrainer(cls, TrainerRecord(name, code_sha256(cls), file, reached, used_values(cls)))


def code_sha256(subclass: type[Trainer], of_file: Callable[[Path, str], str] | None = None) -> str:
    """Return a checksum of the code of a subclass, and of its bases other than Trainer.

    It covers their plain attributes, and the whole files that define their methods. With `of_file`, it covers only
    `of_file(file, name of the class)`, and leaves the attributes to `used_values`. A method from a notebook has no
    file, so its bytecode counts instead.
    """
    parts = []
    for cls in subclass.__mro__:
        if cls in Trainer.__mro__:
            continue
        for name, value in vars(cls).items():
            function = inspect.unwrap(value)
            if inspect.isfunction(function) and name != "__annotate_func__":  # Python keeps a class's type hints there
                file = Path(function.__code__.co_filename)
                if not file.is_file():
                    parts.append([name, without_location(function.__code__)])
                else:
                    parts.append([name, of_file(file, cls.__name__) if of_file else sha256(file)])
            elif not of_file and isinstance(value, int | float | str | tuple) and not name.startswith("__"):
                parts.append([name, repr(with_sorted_sets(value))])
    return json_sha256(parts)
