"""Takes a tiny pipeline all the way: trained, resumed, exported, and sampled by the code in the model cards."""

import json
import re
import shutil
import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import wraps
from pathlib import Path
from typing import Any
from unittest.mock import patch

import diffusers
import numpy as np
import pytest
import torch
from PIL import Image
from torch import Tensor

from pdmd.__main__ import main
from pdmd.sample import Sampler, Student, load_model, load_source
from pdmd.teachers.families.stock.noise_levels import SCHEDULERS
from pdmd.teachers.sources.find import find_model
from pdmd.train.students.training_teacher import training_teacher
from tests.support.stock_pipelines import PROMPTS, picture

#: A run of two updates, which are large enough to change the samples. The rest is the teacher's own recipe.
SHORT_RUN = (
    "generator_steps=2", "batch=1", "accumulate=1", "fits=1", "pool=0", "ema=0", "lr=3e-3", "student_rank=4",
    "student_alpha=4", "fake_rank=4", "probe_every=0", "checkpoint_every=1",
)  # fmt: skip


def pdmd(*words: object) -> None:
    """Run a command that must succeed."""
    with patch.object(sys, "argv", ["pdmd", *map(str, words)]), pytest.raises(SystemExit) as stop:
        main()
    assert not stop.value.code, words


def write_prompts(folder: Path, column: str = "file_name") -> Path:
    """A data set's prompts with their images, which a teacher without images ignores."""
    folder.mkdir(parents=True, exist_ok=True)
    rows = []
    for i, text in enumerate(PROMPTS[:2]):
        Image.fromarray(picture(i)).save(folder / f"{i}.png")
        rows.append(json.dumps({"text": text, column: f"{i}.png"}))
    (folder / "prompts.jsonl").write_text("\n".join(rows))
    return folder / "prompts.jsonl"


def train(teacher: Path | str, out: Path, *settings: str, method: str = "phased") -> Path:
    """Train a short run, and return its folder."""
    prompts = write_prompts(out.parent / "prompts")
    options = [f"--set={setting}" for setting in (*SHORT_RUN, f"prompts={prompts}", *settings)]
    pdmd("train", "--teacher", teacher, "--out", out, *options, "--method", method)
    return out


def resumes_exactly(run: Path) -> bool:
    """Whether a copy of the run that lost its last step comes to the same student."""
    copy = shutil.copytree(run, run.with_name("resumed"))
    shutil.rmtree(copy / "student")
    shutil.rmtree(max((copy / "checkpoints").iterdir()))
    pdmd("train", "--resume", "--out", copy)
    weights = sorted(path.relative_to(run) for path in (run / "student").rglob("*.safetensors"))
    return bool(weights) and all((run / path).read_bytes() == (copy / path).read_bytes() for path in weights)


@dataclass
class StockSample:
    """What a stock pipeline made: the latents before its first step and after each step, and the pixels (frames, H, W,
    3) from 0 to 255."""

    latents: list[Tensor] = field(default_factory=list)
    pixels: np.ndarray = field(default_factory=lambda: np.empty(0))


@contextmanager
def watched(kind: Any) -> Iterator[StockSample]:
    """Note what a pipeline of this class samples. It gets the seed with which pdmd's teacher encodes images."""
    sample, stock_call = StockSample(), kind.__call__

    def call(pipe: Any, **arguments: Any) -> Any:
        stock_step = pipe.scheduler.step

        @wraps(stock_step)
        def step(model_output: Tensor, timestep: Any, latent: Tensor, *args: Any, **kwargs: Any) -> Any:
            stepped = stock_step(model_output, timestep, latent, *args, **kwargs)
            sample.latents += [stepped[0]] if sample.latents else [latent, stepped[0]]
            return stepped

        assert type(pipe.scheduler) in SCHEDULERS.values()
        pipe.scheduler.step = step
        vars(pipe).update(safety_checker=None, _progress_bar_config={"disable": True})
        output = stock_call(pipe, **arguments | {"output_type": "np"}, generator=torch.Generator().manual_seed(0))
        sample.pixels = 255 * output[0][0].reshape(-1, *output[0][0].shape[-3:])
        raise _Sampled

    with patch.object(kind, "__call__", call), suppress(_Sampled):
        yield sample


class _Sampled(Exception):  # noqa: N818 - no error
    """Leaves a model card's code before it writes a file."""


def card_code(folder: Path) -> str | None:
    """The model card's code for diffusers, changed to run on a CPU in float32; None if it has none."""
    code = re.search(r"^    import torch\n(    .*\n)+", (folder / "README.md").read_text(), re.MULTILINE)
    return code and textwrap.dedent(code[0]).replace('"cuda"', '"cpu"').replace("torch.bfloat16", "torch.float32")


def run_card(folder: Path, base: Path | str, kind: Any) -> StockSample:
    """Run a model card's program, and then its last line again, which must give the same sample."""
    names = {"FOLDER": str(folder), "BASE": str(base), "PROMPT": PROMPTS[0], "IMAGE": Image.fromarray(picture(0))}
    code = str(card_code(folder))
    with watched(kind) as first:
        exec(code, names)
    first_latent = first.latents[-1]
    with watched(kind) as second:
        exec(code.splitlines()[-1], names)
    torch.testing.assert_close(second.latents[-1], first_latent)
    return second


def difference(student: Sampler, stock: StockSample) -> float:
    """How far pdmd's last latent is from the stock pipeline's, from the same noise, as a share of the largest value.

    Also asserts that pdmd decodes the stock pipeline's latent to the same pixels. Both decode that one latent, because
    a tiny decoder with random weights can turn a rounding error in its input into many grey levels.
    """
    cond = student.teacher.encode(PROMPTS[:1], [picture(0)])
    stock_latent = stock.latents[-1]
    pixels = student.teacher.pixels(stock_latent, cond)[0]
    assert np.abs(pixels - stock.pixels).max() < 1
    ours = student.flow(stock.latents[0], cond)
    return float((ours - stock_latent).abs().max() / stock_latent.abs().max())


@dataclass(frozen=True)
class RoundTrip:
    """The outcome for one pipeline. The errors are those of `difference`, by the exported pipeline and by the LoRA
    files; None where the model card has no code for diffusers. `untrained` is the error without the adapters."""

    pipeline: str
    passes: int
    resumed: bool
    as_pipeline: float
    as_lora: float | None
    untrained: float


def round_trip(teacher: Path | str, folder: Path, *settings: str) -> RoundTrip:
    """Train a student with one network by its teacher's recipe, and compare pdmd's samples with the exports'."""
    run = train(teacher, folder / "run", "phases=1", *settings, method="phased")
    student = load_model(str(run))
    assert isinstance(student, Student)
    kind = getattr(diffusers, type(student.teacher.pipeline).__name__)
    pdmd("export", run, folder / "pipeline")
    pdmd("export", run, folder / "lora", "--format", "lora")
    by_pipeline = run_card(folder / "pipeline", teacher, kind)
    as_pipeline = difference(student, by_pipeline)
    as_lora = difference(student, run_card(folder / "lora", teacher, kind)) if card_code(folder / "lora") else None
    student.experts = load_source(training_teacher(find_model(str(run)))).teacher.experts
    untrained = difference(student, by_pipeline)
    return RoundTrip(
        kind.__name__, student.teacher.calls_at(1.0), resumes_exactly(run), as_pipeline, as_lora, untrained
    )
