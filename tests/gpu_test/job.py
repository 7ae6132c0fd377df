"""The part of the GPU test that runs a whole job with pdmd's commands: train, sample, export, bench and compare.

The job's model has the weights of the tiny built-in teacher `sprites`, but it has the scheduler of a published Wan, and
accepts any prompt. So the job runs the same code as Wan does: adapters in bfloat16, the unmodified pipeline with UniPC,
and a merged LoRA.

`whole_job` yields the rows of a table in the test's report. A row is a dict, and its key `passed` makes it a check.
"""

import json
import shlex
import tempfile
from collections.abc import Iterator
from contextlib import chdir
from functools import partial
from pathlib import Path

import torch
from diffusers import UniPCMultistepScheduler, WanPipeline
from safetensors.torch import save_file

from pdmd.benchmark.judging.checks import PASSED
from pdmd.benchmark.samples.speed import SPEED
from pdmd.cli import app
from pdmd.teachers.sources.built_in import SHIPPED

from .parts import Measurement, attempt, timed

#: The content of the model's pdmd.json.
SETTINGS = {"domain": "open", "frames": 9, "fps": 8, "height": 64, "width": 64, "guidance": 3.0, "steps": 8}
TINY_SETTINGS = SETTINGS | {"frames": 5, "height": 32, "width": 32, "steps": 2}
SHORT_TRAINING = "generator_steps=2", "batch=2", "accumulate=2", "pool=2", "prompt_count=4", "ema=0"
#: The rule for passing `pdmd compare`. Any speed-up passes it, but times that cannot be compared fail it.
GATES = "min_speedup = 1e-6\n"
BENCH = "bench --suite motion --limit 4 --with-teacher --report-only --quiet"


def whole_job(device: str, tiny: bool, **_: object) -> Iterator[Measurement]:
    """Run the job in a temporary folder, and yield a row for each command.

    The rows of train, sample, export and bench have their seconds and their peak memory. `tiny` chooses smaller clips
    and fewer steps.
    """
    settings = " ".join(f"--set {setting}" for setting in SHORT_TRAINING)
    commands = {
        "train, with validation": f"train --teacher wan --set teacher_lora=mine.safetensors {settings} --out run",
        "sample": "sample run --prompt 'a red circle moves left' --out clip.mp4",
        "export": "export run exported --format lora",
        "bench: the student and its teacher": f"{BENCH} --model run --out student",
        "bench: the pipeline with and without a LoRA": f"{BENCH} --model wan --lora mine.safetensors --out lora",
    }
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        write_model(Path("wan"), Path("mine.safetensors"), TINY_SETTINGS if tiny else SETTINGS)
        for what, command in commands.items():
            yield attempt(what, partial(succeeds, f"{command} --device {device}", device))
        for out in "student", "lora":
            yield attempt(f"compare: the {out}'s speed-up is judged", partial(judges_speed, Path(out)))


def write_model(folder: Path, lora: Path, settings: dict[str, object]) -> None:
    """Write `sprites` into `folder` as if it were a published Wan, and write a random LoRA into the file `lora`.

    The LoRA has rank 2, and changes the query projections.
    """
    pipeline = WanPipeline.from_pretrained(SHIPPED["sprites"])
    pipeline.register_modules(
        scheduler=UniPCMultistepScheduler(use_flow_sigmas=True, flow_shift=3.0, prediction_type="flow_prediction")
    )
    pipeline.save_pretrained(folder)
    (folder / "pdmd.json").write_text(json.dumps(settings))
    rng = torch.Generator().manual_seed(0)
    factors = {}
    for name, layer in pipeline.transformer.named_modules():
        if name.endswith(".to_q"):
            factors[f"transformer.{name}.lora_A.weight"] = 0.05 * torch.randn(2, layer.in_features, generator=rng)
            factors[f"transformer.{name}.lora_B.weight"] = 0.05 * torch.randn(layer.out_features, 2, generator=rng)
    save_file(factors, lora)


def exit_code(command: str) -> int:
    """Run a command of pdmd, and return its exit code. It runs in this process, to save importing torch again."""
    try:
        app(args=shlex.split(command))
    except SystemExit as stop:
        return int(stop.code or 0)
    return 0


def succeeds(command: str, device: str) -> Measurement:
    """Run and time a command. Return a row that passes if the exit code is 0."""
    codes = []
    row = timed(lambda: codes.append(exit_code(command)), device)
    return row | {"passed": codes == [0]}


def judges_speed(out: Path) -> Measurement:
    """Compare the two models that were benchmarked into `out`. Return a row that passes if their times are comparable.

    The quality of their samples is not checked, because the training is too short.
    """
    base, student = sorted(result.parent for result in out.glob("*/result.json"))
    Path("gates.toml").write_text(GATES)
    # The exit code is ignored, because only the outcome for the speed matters.
    exit_code(f"compare {base} {student} --gates gates.toml --json {out}.json")
    outcomes = json.loads(Path(f"{out}.json").read_text(encoding="utf-8"))["outcomes"]
    (speed,) = (outcome for outcome in outcomes if outcome["metric"] == SPEED)
    return {"passed": speed["status"] == PASSED, "answer": speed["reason"]}
