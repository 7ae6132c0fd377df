"""Defines Job, which holds what a user asks of `pdmd train` or `pdmd.distill`. ../job.py runs a Job.

A "recipe" is a TOML file of default settings. A "module" is a teacher that is the user's own torch network, wrapped in
a FlowModel. A ModelSource says where a model is and how to load it.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import visible, warn
from pdmd.flow_model import FlowModel
from pdmd.teachers.sources.find import find_model, find_module, find_planned
from pdmd.teachers.sources.model_source import ModelSource

if TYPE_CHECKING:
    from pdmd.config import Choice, Overrides, Stated
    from pdmd.train.trainers.own_trainer import OwnTrainer


@dataclass(frozen=True)
class Job:
    """What a user asks for. A field that is None is left to the recipe, or to the run that is resumed.

    teacher    a model's name, FILE.py:FUNCTION that returns a module, or a module in memory
    overrides  settings that replace the recipe's, as with --set
    out        the run's folder
    resume     whether to continue the run in `out`, if there is one
    on_step    a callback, which gets the metrics and the number of each update
    quiet      whether to print only warnings
    trainer    a subclass of Trainer, or FILE.py:CLASS
    autocast   the caller's autocast dtype for each type of device; the updates of `trainer` run under it
    report_to  the experiment trackers that get the run's log

    With `accepts_edited_trainer`, a run continues although the code of `trainer` has changed.
    """

    method: str | None
    teacher: str | FlowModel | None
    recipe: Path | None
    overrides: Overrides
    out: Path | None
    resume: bool
    on_step: Callable[[dict[str, float], int], object] | None = None
    quiet: bool = False
    trainer: str | type | None = None
    autocast: Mapping[str, str] = field(default_factory=dict)
    report_to: tuple[str, ...] = ()
    accepts_edited_trainer: bool = False

    @property
    def continues(self) -> bool:
        """Return whether the job continues an existing run. With `resume` but no run in `out`, it starts a new run."""
        return self.resume and self.out is not None and (self.out / "config.json").is_file()

    @property
    def is_from_python(self) -> bool:
        return isinstance(self.overrides, Mapping)

    @property
    def teacher_name(self) -> str | None:
        return self.teacher.name if isinstance(self.teacher, FlowModel) else self.teacher

    @cached_property
    def module(self) -> ModelSource | None:
        """Return the teacher's source if the teacher is a module, and otherwise None. It is cached, so that the user's
        file runs only once."""
        return find_module(self.teacher)

    @cached_property
    def own_trainer(self) -> OwnTrainer:
        """Return the class that trains, which is Trainer or the user's subclass, wrapped in an OwnTrainer. It is
        cached, so that the user's file runs only once."""
        from pdmd.train.trainers.own_trainer import find_trainer

        return find_trainer(self.trainer)

    def choose(self, find: Callable[[str], ModelSource] = find_model) -> Choice:
        """Return the settings of a new run, with their recipe. `find` resolves the teacher's name, unless the teacher
        is a module."""
        from pdmd.config import choose

        return choose(self.method, self.teacher_name, self.recipe, self.overrides, partial(self._find, find))

    @cached_property
    def stated(self) -> Stated:
        """Return the settings that the job gives for the run that it continues."""
        from pdmd.config import stated_settings
        from pdmd.config.run_record.run_config import stored_method

        assert self.out
        find = partial(self._find, self._find_as_recorded)
        return stated_settings(
            self.method, self.teacher_name, self.recipe, self.overrides, find, stored_method(self.out)
        )

    def changes(self) -> dict[str, Any]:
        """Return the settings in which the job differs from the run that it continues. Raises UserError if one of these
        settings may not change, or if the job leaves out a setting that it needs to give the same student."""
        from pdmd.config.run_record.changed_settings import changed_settings, check_none_left_out

        assert self.out
        changes = changed_settings(self.out, self.stated)
        check_none_left_out(
            self.out, self.stated, self.is_from_python, lambda: self.choose(self._find_as_recorded).config
        )
        return changes

    def _find_as_recorded(self, name: str) -> ModelSource:
        """Unlike `find_model`, this downloads nothing for a well-known model."""
        from pdmd.config.run_record.run_config import read_config, recorded_teacher

        assert self.out
        _, content = read_config(self.out, check_plan=False, teacher=name)
        return find_planned(name, sha256=recorded_teacher(content).get("sha256"))

    def _find(self, find: Callable[[str], ModelSource], name: str) -> ModelSource:
        """Return the job's module if it has this name. Resolve any other name with `find`."""
        return self.module if self.module and name == self.module.name else find(name)

    def log(self, text: str) -> None:
        if not self.quiet:
            print(visible(text))


def warn_on_rank_0(text: str) -> None:
    """Warn once, however many processes train."""
    from pdmd.distributed import processes

    if processes.rank() == 0:
        warn(text)
