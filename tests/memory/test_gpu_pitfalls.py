"""What would break or crawl on a GPU, checked without one. More of this kind is in tests/distributed/."""

import json
import signal
from pathlib import Path

import pytest
import torch
from peft.tuners.lora import LoraLayer

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.run import Run
from pdmd.sample import noise
from pdmd.teachers import Compute, Lora
from pdmd.teachers.families import pipeline
from pdmd.teachers.families.mixture import Mixture
from pdmd.teachers.load import load_teacher
from pdmd.train import loop
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter

SHORT = ("generator_steps=4", "batch=4", "fits=2", "pool=4", "prompt_count=4", "accumulate=2", "checkpoint_every=9")


def run_to_the_end(folder: Path, *settings: str, resume: bool = False) -> list[str]:
    """Train a mixture student and return the log without the times."""
    run = Run.reopen(folder) if resume else Run.create(folder, make_config("dmd", "mixture", None, (*SHORT, *settings)))
    loop.train(run, prepare(run.config), resume, Reporter())
    rows = [json.loads(line) for line in (folder / "metrics.jsonl").read_text().splitlines()]
    return [json.dumps({k: v for k, v in row.items() if k != "seconds"}) for row in rows]


def test_a_signal_stops_a_long_step_and_the_run_resumes_from_its_checkpoint(tmp_path, monkeypatch):
    monkeypatch.setattr(loop, "CHECKPOINT_SECONDS", 0)
    expected = run_to_the_end(tmp_path / "whole", "probe_every=0")
    velocity, calls = Mixture.velocity, []

    def interrupted(self, *args):
        calls.append(1)
        if len(calls) == 20:  # in the middle of the second step
            signal.raise_signal(signal.SIGTERM)
        return velocity(self, *args)

    with monkeypatch.context() as patch:
        patch.setattr(Mixture, "velocity", interrupted)
        patch.setattr(loop, "GRACE", 0.0)
        with pytest.raises(loop.Interrupted, match="1"):
            run_to_the_end(tmp_path / "run", "probe_every=0")
    assert len(calls) < 24  # it did not wait for the end of the step
    assert run_to_the_end(tmp_path / "run", resume=True) == expected


def test_a_resumed_run_does_not_measure_the_teacher_again(tmp_path, monkeypatch):
    """For a large teacher that takes an hour of guided sampling."""
    with monkeypatch.context() as patch:
        patch.setattr(loop, "CHECKPOINT_SECONDS", 0)
        patch.setattr(loop, "write_student", lambda *_: (_ for _ in ()).throw(KeyboardInterrupt))
        with pytest.raises(KeyboardInterrupt):
            run_to_the_end(tmp_path / "run", "probe_every=4")
    measured = []
    monkeypatch.setattr(
        "pdmd.train.validating.validation_set.ValidationSet._teacher_metrics", lambda self, _: measured.append(self)
    )
    run_to_the_end(tmp_path / "run", resume=True)
    assert measured == []


@pytest.mark.parametrize(
    ("place", "moment"),
    [
        ("pdmd.train.preparation.teacher_of", "loading the teacher; free some memory; --dry-run"),
        (
            "pdmd.teachers.families.mixture.Mixture.encode",
            "encoding the prompts; the text encoder needs the GPU for itself",
        ),
        ("pdmd.train.loop.train_step", "a training step; continue with: .* --set accumulate=4"),
        ("pdmd.train.validating.validation._validate", "validation; continue with: .* --set probe_every=0"),
        ("pdmd.train.saved_state.checkpoints.save", "saving; free some host memory"),
    ],
)
def test_memory_that_runs_out_is_one_line_with_the_moment(tmp_path, monkeypatch, place, moment):
    def full(*_, **__):
        raise torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 2.00 GiB.")

    monkeypatch.setattr(loop, "CHECKPOINT_SECONDS", 0)
    monkeypatch.setattr(place, full)
    with pytest.raises(UserError, match=f"out of memory during: {moment}"):
        run_to_the_end(tmp_path / "run", "probe_every=1")


def test_adapters_take_their_input_in_the_dtype_of_the_layer(wan_folder):
    """PEFT would cast it to float32, and autocast back: 3 GB of a 14B model's activations."""
    teacher, seen = load_teacher(str(wan_folder), compute=Compute("bfloat16")), []
    net = teacher.network(1.0, Lora("a", 2, 2, 0))
    layer = next(module for module in net.base.modules() if isinstance(module, LoraLayer))
    layer.lora_A["a"].register_forward_pre_hook(lambda module, args: seen.append(args[0].dtype))
    torch.nn.Module.register_forward_pre_hook(layer, lambda module, args: seen.append(args[0].dtype))
    teacher.velocity(net, noise(teacher, [0], 5), torch.tensor([0.5]), teacher.encode(["a cross"]))
    assert len(seen) == 2
    assert seen[0] == seen[1]


def test_validation_clips_become_pixels_one_by_one(wan_folder, monkeypatch):
    """16 clips of 81 frames in float32 take 19 GB."""
    teacher, sizes = load_teacher(str(wan_folder)), []
    monkeypatch.setattr(pipeline, "PIXELS_AT_ONCE", 1)
    decode = teacher._decode
    monkeypatch.setattr(teacher, "_decode", lambda x: sizes.append(len(x)) or decode(x))
    assert teacher.decode(noise(teacher, [0, 1, 2], 5)).shape == (3, 5, 32, 48, 3)
    assert sizes == [1, 1, 1]
