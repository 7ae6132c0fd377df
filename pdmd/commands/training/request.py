"""What a user asks of `pdmd train` or `pdmd.distill`, and how a job logs and warns."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import visible, warn
from pdmd.flow_model import FlowModel
from pdmd.teachers.sources.model_source import ModelSource, find_model, find_module, find_planned

if TYPE_CHECKING:
    from pdmd.config import Choice, Overrides
    from pdmd.train.own_trainer import OwnTrainer


@dataclass(frozen=True)
class Job:
    """What a user asks for. What is None is left to the recipe, or to the run that is resumed.

    teacher   a name, FILE.py:FUNCTION, or a module in memory
    resume    whether to continue the run in `out`, if there is one
    on_step   is called after each update with its metrics and its number
    quiet     prints only warnings
    trainer   a subclass of Trainer, or FILE.py:CLASS
    autocast  the caller's autocast by type of device, in which that subclass's updates run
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

    @property
    def continues(self) -> bool:
        """Whether it continues an existing run."""
        return self.resume and self.out is not None and (self.out / "config.json").is_file()

    @property
    def teacher_name(self) -> str | None:
        return self.teacher.name if isinstance(self.teacher, FlowModel) else self.teacher

    @cached_property
    def module(self) -> ModelSource | None:
        """The teacher, if it is the user's own module. Its file runs only once."""
        return find_module(self.teacher)

    @cached_property
    def own_trainer(self) -> OwnTrainer:
        """The class that trains. Its file runs only once."""
        from pdmd.train.own_trainer import find_trainer

        return find_trainer(self.trainer)

    def choose(self, find: Callable[[str], ModelSource] = find_model) -> Choice:
        """The settings of a new run. `find` resolves any teacher but a module."""
        from pdmd.config import choose

        return choose(self.method, self.teacher_name, self.recipe, self.overrides, partial(self._find, find))

    def changes(self) -> dict[str, Any]:
        """The settings in which it differs from the run that it continues. Raises UserError if one may not change."""
        from pdmd.config import stated_settings
        from pdmd.train.run_config import changed_settings

        assert self.out
        find = partial(self._find, find_planned)
        stated = stated_settings(self.method, self.teacher_name, self.recipe, self.overrides, find)
        return changed_settings(self.out, stated)

    def _find(self, find: Callable[[str], ModelSource], name: str) -> ModelSource:
        return self.module if self.module and name == self.module.name else find(name)

    def log(self, text: str) -> None:
        if not self.quiet:
            print(visible(text))


def warn_on_rank_0(text: str) -> None:
    """Warn once, however many processes train."""
    from pdmd.distributed import processes

    if processes.rank() == 0:
        warn(text)
