"""Trains and measures the models of the experiments on `pans`, a toy teacher whose camera pans over a landscape.

A model is a `Teacher`, or a `Trial`, which is one student. Its `World` says whether its teacher is `pans` itself or a
variant, such as a faster one. The entry point is `measured_values`:

    measured_values(options, [Teacher(), Trial(row, lr=2e-4, seed=0)])  # [{"speed": ..., "blur": ...}, {...}]

A `row` is a distillation method with its settings. By default the camera's true speed and the frames' blur are
measured, which the latents of this toy give exactly. Other measurements use optical flow. The protocols in
reports/paper define them all.

Each measurement is saved as a line in OUT/results/fast-motion.jsonl, so a later run continues with the missing
measurements, and several processes can share the work. A line is only reused while its teacher and its settings stay
the same.
"""

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.benchmark.results import provenance
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import MOTION
from pdmd.commands.api import distill, load_student
from pdmd.config import Config, make_config
from pdmd.domains.pans_world.teacher import WEIGHTS
from pdmd.domains.pans_world.world import speed_and_blur
from pdmd.errors import UserError
from pdmd.flow_model import FlowModel
from pdmd.io.checksums import sha256
from pdmd.io.files import lock_folder
from pdmd.sample import Guided, Sampler, load_model
from pdmd.teachers.sources.run_layout import CHECKPOINTS

from ..on_sprites.replicates import Values, means_of, training_compute
from ..saved_lines import read_line, write_line
from ..students import ReproduceOptions
from ..tables import FAST_MOTION
from .pans_worlds import PANS, World, teacher_of

#: The true speed and the blur are means over this many clips.
CLIPS = 2400
#: The blur is also read after this share of the updates, to see whether it has settled.
EARLIER_SHARE = 5 / 6
#: The measurements of motion: the true speed and blur from the latents, and the motion suite with either estimator of
#: optical flow.
LATENTS, DIS, RAFT = "latents", "dis", "raft"
#: The metrics that are kept of a run of the motion suite.
SUITE_METRICS = {DIS: ("optical_flow_dis", "dynamic_degree_dis", "fidelity"), RAFT: ("optical_flow", "dynamic_degree")}


@dataclass(frozen=True)
class PansMethod:
    """A row of the tables: a distillation `method` with its `settings`. `name` is for files, and `label` for pages."""

    name: str
    label: str
    method: str
    settings: Mapping[str, Any] = field(default_factory=dict, compare=False)

    @property
    def options(self) -> str:
        """The options of `pdmd train` that choose this row."""
        settings = [f"--set {key}={str(value).lower()}" for key, value in self.settings.items()]
        return " ".join([f"--method {self.method}", *settings])


@dataclass(frozen=True)
class Teacher:
    """The teacher of a world, which is `pans` or a variant of it.

    With `steps`, it is the undistilled teacher instead: the same network, sampled in that many steps without CFG.
    """

    world: World = PANS
    steps: int | None = None

    @property
    def name(self) -> str:
        if self.steps:
            return f"{self.world.name}-unguided-{self.steps}-calls"
        return self.world.name

    def identity(self, options: ReproduceOptions) -> dict[str, Any]:
        """Return the settings that a saved measurement of this model must have been made with."""
        return asdict(self.world)

    def load(self, options: ReproduceOptions) -> Sampler:
        guidance = 1.0 if self.steps else None  # None is the teacher's usual scale
        model = load_model(_teacher_argument(self.world, options), self.steps, guidance)
        assert isinstance(model, Guided)
        model.name = self.name
        return model


@dataclass(frozen=True)
class Trial:
    """One student: a row's method, trained with this learning rate and training seed on a world's teacher."""

    row: PansMethod
    lr: float
    seed: int
    world: World = PANS

    @property
    def name(self) -> str:
        return f"{self.world.name}-{self.row.name}-lr{self.lr:g}-seed{self.seed}"

    def folder(self, options: ReproduceOptions) -> Path:
        return options.runs / "students" / self.name

    def config(self, options: ReproduceOptions) -> Config:
        """Return the student's config.

        All students get the same training compute, which is that of the method `phased` with its default settings. So
        the number of updates, `generator_steps`, is scaled to meet this budget.
        """
        budget = training_compute(_config("phased", options.overrides))
        chosen = {**self.row.settings, "lr": self.lr, "seed": self.seed, "probe_every": 0}
        config = replace(_config(self.row.method, options.overrides), **chosen)
        # Some methods begin with a warm start, whose compute does not grow with the updates. So one scaling misses
        # the budget a little, and a second comes closer.
        for _ in range(2):
            config = replace(config, generator_steps=round(config.generator_steps * budget / training_compute(config)))
        # Save a checkpoint after EARLIER_SHARE of the updates, so that `_measure_latents` can read its blur.
        return replace(config, checkpoint_every=max(1, round(EARLIER_SHARE * config.generator_steps)))

    def settings(self, options: ReproduceOptions) -> dict[str, Any]:
        """Return the student's settings that differ from the defaults of `Config`, apart from the teacher."""
        config, defaults = vars(self.config(options)), vars(Config())
        return {key: value for key, value in config.items() if key != "teacher" and value != defaults[key]}

    def identity(self, options: ReproduceOptions) -> dict[str, Any]:
        """Return the settings that a saved measurement of this model must have been made with."""
        return asdict(self.world) | self.settings(options)

    def load(self, options: ReproduceOptions) -> Sampler:
        """Return the student. It is trained first unless its run is finished."""
        settings = {key: value for key, value in self.settings(options).items() if key != "method"}
        teacher = _teacher_argument(self.world, options)
        folder = self.folder(options)
        student = distill(teacher, self.row.method, out=folder, recipe=PANS.name, quiet=True, **settings)
        student.name = self.name
        return student


PansModel = Teacher | Trial


def measured_values(options: ReproduceOptions, models: Sequence[PansModel], measurement: str = LATENTS) -> list[Values]:
    """Return the values of each model. Models that have no saved values are trained and measured first.

    A first pass skips the models that another process is working on, and a second pass waits for them.
    """
    for wait in False, True:
        for model in models:
            if not saved_line(options, model, measurement):
                _measure_and_save(options, model, measurement, wait)
    lines = [saved_line(options, model, measurement) for model in models]
    return [line["values"] for line in lines if line]


def saved_line(options: ReproduceOptions, model: PansModel, measurement: str) -> dict[str, Any] | None:
    """Return the saved line of a measurement, or None if there is no line with this teacher and these settings."""
    line = read_line(options, FAST_MOTION, f"{model.name} {measurement}")
    identity = _identity(options, model, measurement)
    if line and identity.items() <= line.items():  # the line has every key and value of the identity
        return line
    return None


def _identity(options: ReproduceOptions, model: PansModel, measurement: str) -> dict[str, Any]:
    """Return what a saved line must agree with to be used.

    That is the teacher's checksum, the model's settings and the limit on the number of prompts. If the options name a
    file of weights for this measurement's network, such as RAFT, the checksum of that file must agree too.
    """
    limit = None if measurement == LATENTS else options.limit
    identity = {"teacher_sha256": _sha256(WEIGHTS), "settings": model.identity(options), "limit": limit}
    if measurement in options.weights:
        identity["weights"] = _sha256(options.weights[measurement])
    return identity


def _measure_and_save(options: ReproduceOptions, model: PansModel, measurement: str, wait: bool) -> None:
    """Measure a model and save its line. If another process has locked the model, `wait` for it or do nothing."""
    try:
        # If the folder is locked, `lock_folder` waits when it is given a log, and raises UserError when it is not.
        lock = lock_folder(options.runs / "locks" / model.name, log=print if wait else None)
    except UserError:
        if wait:
            raise
        return
    with lock:
        if saved_line(options, model, measurement):  # the other process may have saved it meanwhile
            return
        print(f"{model.name}: {measurement}", flush=True)
        if measurement == LATENTS:
            values = _measure_latents(options, model)
        else:
            values = _measure_by_suite(options, model, measurement)
        content = _identity(options, model, measurement) | {"values": values, "commit": provenance.commit_text()}
        write_line(options, FAST_MOTION, f"{model.name} {measurement}", content)


@cache
def _config(method: str, overrides: tuple[str, ...]) -> Config:
    return make_config(method, PANS.name, None, overrides)


def _teacher_argument(world: World, options: ReproduceOptions) -> FlowModel | str:
    """Return a world's teacher as `distill` and `load_model` take it.

    `pans` itself goes by its name, as it does in a user's commands.
    """
    return PANS.name if world == PANS else teacher_of(world, options.runs)


@cache
def _sha256(file: Path) -> str:
    return sha256(file)


def true_motion(model: Sampler, prompts: Sequence[str]) -> Values:
    """Return the mean true speed and blur of CLIPS clips, which use the prompts in turn."""
    texts = [prompts[seed % len(prompts)] for seed in range(CLIPS)]
    speed, blur = speed_and_blur(model.latents(texts, range(CLIPS)))
    return {"speed": float(speed.mean()), "blur": float(blur.mean())}


def _measure_latents(options: ReproduceOptions, model: PansModel) -> Values:
    """Return a model's true speed and blur.

    A student also gets the blur of its earlier checkpoint, if that still exists. Its checkpoints are then deleted.
    """
    teacher = teacher_of(model.world, options.runs)
    values = true_motion(model.load(options), teacher.prompts)
    if isinstance(model, Trial):
        checkpoints = model.folder(options) / CHECKPOINTS
        checkpoint = checkpoints / f"step-{model.config(options).checkpoint_every:06d}"
        if checkpoint.exists():
            earlier = load_student(checkpoint, None if model.world == PANS else teacher)
            values["earlier_blur"] = true_motion(earlier, teacher.prompts)["blur"]
        shutil.rmtree(checkpoints, ignore_errors=True)  # each is a copy of all networks
    return values


def _measure_by_suite(options: ReproduceOptions, model: PansModel, measurement: str) -> Values:
    """Return the means of the motion suite's metrics, as `pdmd bench` measures them."""
    request = Request(
        MOTION,
        [model.load(options)],
        options.runs / "bench" / FAST_MOTION / measurement,
        limit=options.limit,
        weights=options.weights,
        flow="dis-2" if measurement == DIS else None,
        quiet=True,
        reports=False,
    )
    (result,) = run_suite(request)
    return means_of(result.parent, *SUITE_METRICS[measurement])


def column(values: Sequence[Values], key: str) -> np.ndarray:
    """Return each model's value of the measure `key`, such as "blur"."""
    return np.array([of_model[key] for of_model in values])
