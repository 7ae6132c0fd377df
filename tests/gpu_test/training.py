"""The parts of the GPU test (`python -m tests.gpu_test`) that train. Each part yields rows for the report.

Three parts check correctness: `losses`, `compiled` and `two_processes`. They train the toy teacher `sprites` for a few
steps in two ways, such as on the GPU and on the CPU, and compare what the two runs log. Two parts measure time and
memory: `first_minute` and `training_step`. They use a published model with random weights, or `sprites` with `tiny`.

A row is a dict, a `Measurement`. `attempt(label, function)` returns the function's row, or a row with its error. In the
settings, `fake` is the critic, `fits` its updates for each update of the student, and `probe_every` the interval of
validation.
"""

import json
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import nn
from transformers import AutoTokenizer

from pdmd.config import Config, make_config
from pdmd.distributed.launcher import launch
from pdmd.draw import draw, random_stream
from pdmd.plan import METHODS
from pdmd.run import Run
from pdmd.sample import noise
from pdmd.step import fresh_samples, update_critic, update_student
from pdmd.teachers.runtime.embeddings import Embeddings
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.train.data.batches import Batches
from pdmd.train.loop import train
from pdmd.train.memory.estimate import GB, step_flops
from pdmd.train.memory.estimate import total as estimated_memory
from pdmd.train.memory.machine import room as available_memory
from pdmd.train.memory.sizes import build_encoder, find_size
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.task import Task
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.trainees import Nets

from .blank import blank_teacher
from .parts import Measurement, attempt, speed, timed, within

#: The logged metrics that are compared.
METRICS = ("fake_loss", "gradient", "gradient_norm", "normaliser/50%")
#: The largest relative difference that is allowed between two runs, by dtype.
ALLOWED = {"float32": 5e-3, "bfloat16": 0.1}
#: A very short run that still trains on clips and on single frames, in both phases of the method `phased` (Phased DMD).
SHORT_RUN = (
    "generator_steps=4", "batch=4", "fits=1", "pool=4", "prompt_count=8", "image_every=2", "probe_every=0",
)  # fmt: skip
ADAPTERS = ("student=lora", "fake=lora", "student_rank=4", "fake_rank=4")
BFLOAT16 = "dtype=bfloat16"
#: With these learning rates the weights hardly move, so that the rounding of one step does not add to that of the next.
TINY_LEARNING_RATES = ("lr=1e-6", "fake_lr=1e-6")
#: Ways to run the networks of `sprites`. Each way has two tuples of settings: the first for both the CPU's run and the
#: GPU's run, and the second for the GPU's run only.
RUN_MODES: dict[str, tuple[tuple[str, ...], tuple[str, ...]]] = {
    "as a large model runs": (ADAPTERS, (BFLOAT16, "checkpointing=true", "offload=true", "accumulate=2")),
    "bfloat16": (TINY_LEARNING_RATES, (BFLOAT16,)),
    "LoRA with LoRA": (ADAPTERS, ()),
    "offload": ((), ("offload=true",)),
    "checkpointing": ((), ("checkpointing=true",)),
}

#: The folder of `sprites`, whose sizes stand for those of a published network in a tiny run.
SPRITES = SHIPPED["sprites"]
#: The settings of `first_minute`, for batches of one clip. All others are as in the training command in the README.
README_COMMAND = ("batch=1", "accumulate=1", "prompt_count=4", "probe_every=0")
#: The settings of `training_step`: one update of each network, on one clip.
ONE_CLIP = ("dtype=bfloat16", "checkpointing=true", "batch=1", "fits=1", "prompt_count=1")
#: Settings in the order in which they are tried until a step fits into memory. The first is the paper's setting.
MEMORY_SAVINGS: tuple[tuple[str, ...], ...] = (("fake=full",), ("fake=lora",), ("fake=lora", "offload=true"))


def losses(device: str, tiny: bool, **_: object) -> Iterator[Measurement]:
    """Compare the losses with the CPU's: for Phased DMD in each of RUN_MODES, and then for every other method."""
    run_modes = list(RUN_MODES.items())
    other_methods = [method for method in METHODS if method != "phased"]
    if tiny:
        run_modes, other_methods = run_modes[:1], []
    yield against_cpu("phased", "phased", device)
    for mode, (shared, device_only) in run_modes:
        yield against_cpu(f"phased, {mode}", "phased", device, shared, device_only)
    for method in other_methods:
        yield against_cpu(method, method, device)


def compiled(device: str, **_: object) -> Iterator[Measurement]:
    """Compare the losses of blocks that torch.compile has compiled with the CPU's. Compiling takes most of the time."""
    yield against_cpu("dmd", "dmd", device, ("generator_steps=1", "image_every=0"), ("compile=true",))


def two_processes(device: str, **_: object) -> Iterator[Measurement]:
    """Compare `pdmd train` on two ranks, which shard the weights and the batch, with one process on the same device."""
    if device == "cuda" and torch.cuda.device_count() < 2:
        yield {"what": "left out: there is one GPU"}
        return
    alone = trace("phased", "sprites", (), device)

    def compare_ranks() -> Measurement:
        with tempfile.TemporaryDirectory() as folder:
            run = Path(folder) / "run"
            settings = [f"--set={setting}" for setting in SHORT_RUN]
            exit_code = launch(["train", "--teacher", "sprites", "--device", device, "--out", str(run), *settings], 2)
            if exit_code:
                raise RuntimeError("a process failed; its output is in the log")
            together = logged(run / "metrics.jsonl")
        return within(together, alone, abs(alone), ALLOWED["float32"])

    yield attempt("phased", compare_ranks)


def against_cpu(
    what: str, method: str, device: str, shared: tuple[str, ...] = (), device_only: tuple[str, ...] = ()
) -> Measurement:
    """Return a row that checks a run of `sprites` on the device against a float32 run on the CPU.

    Both runs get the `shared` settings. Only the run on the device also gets the settings in `device_only`.
    """

    def compare_losses() -> Measurement:
        torch.backends.cudnn.allow_tf32 = False  # a CPU's convolutions do not round their input to 10 bits
        expected = on_cpu(method, shared)
        actual = trace(method, "sprites", (*shared, *device_only), device)
        return within(actual, expected, abs(expected), ALLOWED["bfloat16" if BFLOAT16 in device_only else "float32"])

    return attempt(what, compare_losses)


@cache
def on_cpu(method: str, settings: tuple[str, ...]) -> np.ndarray:
    """Return the trace of a reference run on the CPU. Several checks share the same reference."""
    return trace(method, "sprites", settings, "cpu")


def trace(method: str, teacher: str, settings: Sequence[str], device: str) -> np.ndarray:
    """Train a short run, and return the METRICS of each step, (steps, metrics)."""
    config = replace(make_config(method, teacher, None, [*SHORT_RUN, *settings]), device=device)
    task = prepare(config)
    with tempfile.TemporaryDirectory() as folder:
        run = Run.create(Path(folder) / "run", config)
        train(run, task, False, Reporter(warn=print))
        return logged(run.metrics)


def logged(metrics: Path) -> np.ndarray:
    """Return the METRICS in a run's metrics.jsonl, (steps, metrics). Metrics that the run does not log are left out."""
    steps = []
    for line in metrics.read_text().splitlines():
        row = json.loads(line)
        steps.append([row[name] for name in METRICS if name in row])
    return np.array(steps)


class RandomEncoder(Embeddings):
    """A cache of prompt embeddings whose text encoder is that of the model named `spec`, but with random weights.

    The prompts must be tokenised by the tokenizer of `sprites`, which comes with pdmd.
    """

    def __init__(self, folder: Path, spec: str) -> None:
        super().__init__(folder, PipelineFolder.read(SPRITES), ("text_encoder",))
        self.blueprint = find_planned(spec).blueprint

    def load(self, part: str, device: torch.device) -> nn.Module:
        with device:
            return build_encoder(self.blueprint)


def random_teacher(spec: str, config: Config) -> Any:
    """Return a published teacher with random weights, which are created on the config's device and in its dtype."""
    before = torch.get_default_dtype()
    torch.set_default_dtype(getattr(torch, config.dtype))
    try:
        with torch.device(config.device):
            return blank_teacher(spec, find_planned(spec).blueprint, config.compute)
    finally:
        torch.set_default_dtype(before)


def first_minute(device: str, tiny: bool, **_: object) -> Iterator[Measurement]:
    """Measure the first minute of `pdmd train --teacher Wan-AI/Wan2.1-T2V-1.3B-Diffusers`.

    The rows have the seconds and the peak memory of encoding prompts, of a training step, and of decoding a clip.
    """
    config = replace(make_config(teacher="wan2.1-1.3b", overrides=README_COMMAND), device=device)
    spec = str(SPRITES) if tiny else config.teacher
    teacher = random_teacher(spec, config)
    teacher.pipeline.tokenizer = AutoTokenizer.from_pretrained(SPRITES / "tokenizer")

    def row(what: str, run: Callable[[], object]) -> Measurement:
        return attempt(what, lambda: timed(run, device))

    with tempfile.TemporaryDirectory() as folder:
        teacher.embeddings = RandomEncoder(Path(folder), spec)
        yield row("encoding 4 prompts", lambda: teacher.encode(["a red circle", "two", "three", "four"]))
        trainer = RunTrainer(Task(config, teacher, Batches(teacher, config)))
        yield row("a training step on one clip", trainer.update)
        yield row("decoding a clip", lambda: teacher.decode(noise(teacher, [0], teacher.frames)))


def training_step(part: str, device: str, tiny: bool, **_: object) -> Iterator[Measurement]:
    """Measure the seconds and peak memory of a critic update and of a student update, on one clip.

    The GPU test runs this once for each of several published models, and `part` is the name of the model. The updates
    use the first of MEMORY_SAVINGS that fits into memory, or else the last.

    The last row has the measured seconds and speed of both updates together. Its memory is not measured, but is pdmd's
    estimate, to be compared with the rows above.
    """
    spec = str(SPRITES) if tiny else part
    size = find_size(spec)
    for savings in MEMORY_SAVINGS:
        config = make_config("dmd", part, None, [*ONE_CLIP, *savings, f"device={device}"])
        if estimated_memory(size, config) <= available_memory(device, 1):
            break
    start = time.perf_counter()
    teacher = random_teacher(spec, config)
    plan = config.plan()
    phase = plan.phases[0]
    trainer = RunTrainer(Task(config, teacher, Batches(teacher, config)))

    def updates(frames: int) -> list[Measurement]:
        """Time a critic update and a student update on a clip of this length. Return a row for each."""
        nets = Nets(teacher, trainer.student, trainer.critic)
        rng = random_stream(config.seed)
        batch = draw(plan, phase, noise(teacher, [0], frames), teacher.encode([""]).to(teacher.device), rng)
        samples = fresh_samples(nets, plan, phase, batch)  # lazily, so the critic's time includes the rollout
        return [
            {"what": "an update of F"} | timed(partial(update_critic, nets, plan, phase, samples), device),
            {"what": "an update of the student"} | timed(partial(update_student, nets, plan, phase, batch), device),
        ]

    updates(frames=5)  # a warm-up on a short clip
    setup = f"student {config.student}, F {config.fake}"
    if config.offload:
        setup += ", offload"
    yield {"what": f"random weights and first calls; {setup}", "seconds": time.perf_counter() - start}
    rows = updates(teacher.frames)
    yield from rows
    seconds = sum(row["seconds"] for row in rows)
    totals = {"seconds": seconds, "GB": estimated_memory(size, config) / GB}
    yield {"what": "both, by the estimate"} | totals | speed(device, step_flops(size, config), seconds)
