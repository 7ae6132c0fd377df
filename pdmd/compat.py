"""The modules, names and arguments that programs for earlier versions of the trainer use. Today's code uses none.

Files that earlier versions stored are read by the compat.py of the package that reads today's.
"""

from __future__ import annotations

import functools
import sys
from typing import TYPE_CHECKING, Any

from pdmd._earlier_names import EarlierNames

if TYPE_CHECKING:
    from pathlib import Path

    from torch import Generator, Tensor, nn

    from pdmd.io.progress import Bars
    from pdmd.plan import Phase, Plan
    from pdmd.prompt_files.prompt_file import Log
    from pdmd.run import Run
    from pdmd.step import Update
    from pdmd.teachers import Cond, Teacher
    from pdmd.trainees import Trainee
    from pdmd.training.reporter import OnStep, Reporter
    from pdmd.training.task import Task

MOVED_MODULES = {
    "pdmd.export.graphs": "pdmd.export.onnx_graphs",
    "pdmd.teachers.embeddings": "pdmd.teachers.runtime.embeddings",
    "pdmd.teachers.flux2_klein": "pdmd.teachers.families.flux2_klein",
    "pdmd.teachers.images": "pdmd.teachers.families.images",
    "pdmd.teachers.makers": "pdmd.teachers.sources.published",
    "pdmd.teachers.mixture": "pdmd.teachers.families.mixture",
    "pdmd.teachers.model_files": "pdmd.teachers.sources.model_files",
    "pdmd.teachers.pipeline": "pdmd.teachers.families.pipeline",
    "pdmd.teachers.published": "pdmd.teachers.sources.published",
    "pdmd.teachers.qwen_image": "pdmd.teachers.families.qwen_image",
    "pdmd.teachers.settings": "pdmd.teachers.sources.model_files",
    "pdmd.teachers.wan": "pdmd.teachers.families.wan",
    "pdmd.teachers.wan_i2v": "pdmd.teachers.families.wan_i2v",
    "pdmd.teachers.z_image": "pdmd.teachers.families.z_image",
}
MOVED_NAMES = {
    "pdmd.flow": {"generator_weight": "pdmd.flow:student_weight"},
    "pdmd.loss": {"generator_gradient": "pdmd.loss:student_gradient"},
    "pdmd.step": {
        "CLIP": "pdmd.trainees:CLIP",
        "NotFinite": "pdmd.trainees:NotFinite",
        "T_MARGIN": "pdmd.draw:T_MARGIN",
        "Trainee": "pdmd.trainees:Trainee",
        "draw": "pdmd.draw:draw",
        "draw_noise": "pdmd.draw:draw_noise",
        "draw_t": "pdmd.draw:draw_t",
        "mean_velocity": "pdmd.rollout:along_line",
        "random_stream": "pdmd.draw:random_stream",
        "update_generator": "pdmd.compat:update_generator",
    },
    "pdmd.train": {"Report": "pdmd.training.reporter:OnStep"},
    "pdmd.teachers.families": {"FAMILIES": "pdmd.teachers.load_pipeline:FAMILIES"},
    "pdmd.teachers.families.images": {
        "LONGEST_PROMPT": "pdmd.teachers.families.pipeline:LONGEST_PROMPT",
        "Text": "pdmd.teachers.runtime.embeddings:Text",
    },
    "pdmd.teachers.interface": {"Pictured": "pdmd.teachers.compat:Pictured"},
    "pdmd.teachers.sources.published": {
        "MADE": "pdmd.teachers.sources.published:PUBLISHED",
        "scheduler_shift": "pdmd.teachers.families.wan:scheduler_shift",
        "settings_of": "pdmd.teachers.families.wan:settings_of",
    },
}


def update_generator(
    teacher: Teacher,
    plan: Plan,
    phase: Phase,
    expert: Trainee,
    fake: nn.Module,
    start: Tensor,
    cond: Cond,
    generator: Generator,
    count: int = 1,
) -> Update:
    """The update of the student in version 0.1.0, which drew its own batch."""
    from pdmd.draw import draw
    from pdmd.step import update_student
    from pdmd.trainees import Networks, Trainee

    critic = Trainee(fake, expert.optimizer)  # the critic is only evaluated, so any optimiser will do
    batch = draw(plan, phase, start, cond, generator)
    return update_student(Networks(teacher, expert, critic), plan, phase, batch, count)


def _first_fit_fake(
    teacher: Teacher,
    plan: Plan,
    phase: Phase,
    expert: nn.Module,
    fake: Trainee,
    start: Tensor,
    cond: Cond,
    generator: Generator,
    count: int = 1,
) -> Tensor:
    """The update of the critic in version 0.1.0, which drew its own batch and returned the loss."""
    from pdmd.draw import draw
    from pdmd.step import fake_error
    from pdmd.trainees import Networks, Trainee

    nets = Networks(teacher, Trainee(expert, fake.optimizer), fake)  # the student is only evaluated
    total = start.new_zeros(())
    fake.clear_gradient()
    for micro_batch, share in draw(plan, phase, start, cond, generator).parts(count):
        loss = share * fake_error(nets, plan, phase, micro_batch)
        fake.backward(loss)
        total += loss.detach()
    fake.step("fake")
    return total


def _accept_first_fit_fake(step: Any) -> None:
    """Make `pdmd.step.fit_fake` also take the arguments of version 0.1.0, which begin with a teacher."""
    fit_fake = step.fit_fake

    @functools.wraps(fit_fake)
    def either(*arguments: Any, **keywords: Any) -> Tensor:
        is_todays = isinstance(arguments[0], step.Networks) if arguments else "nets" in keywords
        return (fit_fake if is_todays else _first_fit_fake)(*arguments, **keywords)

    step.fit_fake = either


#: The keywords of `prepare` up to version 0.3.0, and today's.
PREPARE_KEYWORDS = {"say": "warn", "begun": "resumed_sha256", "tune": "tuning_log"}


def _accept_separate_callbacks(trainer: Any) -> None:
    """Make `pdmd.train.train` also take its callbacks one by one, and `prepare` its earlier keywords."""
    from pdmd.io.progress import no_bars
    from pdmd.training.reporter import Reporter, ignore

    todays_train, todays_prepare = trainer.train, trainer.prepare

    @functools.wraps(todays_train)
    def train(
        run: Run,
        task: Task,
        resume: bool,
        report: Reporter | OnStep,
        say: Log = ignore,
        bars: Bars = no_bars,
        tell: Log = ignore,
    ) -> Path:
        if not isinstance(report, Reporter):
            report = Reporter(on_step=report, warn=say, log=tell, bars=bars)
        return todays_train(run, task, resume, report)

    @functools.wraps(todays_prepare)
    def prepare(*arguments: Any, **keywords: Any) -> Task:
        renamed = {PREPARE_KEYWORDS.get(name, name): value for name, value in keywords.items()}
        return todays_prepare(*arguments, **renamed)

    del train.__wrapped__  # so that `inspect.signature` shows all that it takes
    trainer.train, trainer.prepare = train, prepare


ADAPTERS = {"pdmd.step": _accept_first_fit_fake, "pdmd.train": _accept_separate_callbacks}
sys.meta_path.insert(0, EarlierNames(MOVED_MODULES, MOVED_NAMES, ADAPTERS))
