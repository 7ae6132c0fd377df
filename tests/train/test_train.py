"""Runs end to end on the mixture: resume, signals, damage, bad input."""

import dataclasses
import json
import os
import shutil
import signal
import sys
import time
import tracemalloc
from itertools import pairwise
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

from pdmd.config import make_config
from pdmd.draw import random_stream
from pdmd.errors import Interrupted, UserError
from pdmd.io.checksums import SUMS, sha256
from pdmd.io.console.command import WARNINGS
from pdmd.io.files import PART
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.train import loop
from pdmd.train.data.batches import Batches
from pdmd.train.data.sizes import Bucket
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.saved_state import checkpoints
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.validating.validation_metrics import ValidationMetrics
from pdmd.train.validating.validation_set import ValidationSet
from tests.support.hostile_inputs import flipped
from tests.support.mixture_runs import SHORT, run_once, weights
from tests.support.trainers import trainer_at


@pytest.fixture(scope="module")
def whole(tmp_path_factory) -> Run:
    return run_once(tmp_path_factory.mktemp("whole") / "run", "ema=0.5")


@pytest.mark.parametrize("stop_at", [3, 6, 9], ids=["first phase", "at the boundary", "second phase"])
def test_resumed_run_is_the_run_bit_for_bit(whole, tmp_path, stop_at):
    run = run_once(tmp_path / "run", "ema=0.5", stop_at=stop_at)
    assert not run.student.exists()
    train(Run.reopen(run.folder), prepare(run.config), True, Reporter())
    assert weights(run) == weights(whole)

    def losses(r):
        rows = [json.loads(line) for line in r.metrics.read_text().splitlines()]
        return [(row["step"], row.get("fake_loss"), row.get("probe/distance")) for row in rows]

    assert losses(run) == losses(whole)


def test_a_resumed_run_without_a_critic_is_the_run_bit_for_bit(tmp_path):
    whole, run = (run_once(tmp_path / str(stop), "ema=0.5", method="trajectory", stop_at=stop) for stop in (None, 6))
    train(Run.reopen(run.folder), prepare(run.config), True, Reporter())
    assert weights(run) == weights(whole)
    (file,) = checkpoints.newest(run.checkpoints).glob("*.safetensors")
    assert not [name for name in load_file(file) if "fake" in name]


def test_resume_from_any_kept_checkpoint(whole, tmp_path):
    run = Run.reopen(shutil.copytree(whole.folder, tmp_path / "run"))
    for path in checkpoints.list_checkpoints(run.checkpoints)[1:]:
        shutil.rmtree(path)
    shutil.rmtree(run.student)
    train(run, prepare(run.config), True, Reporter())
    assert weights(run) == weights(whole)


@pytest.mark.integration
def test_a_longer_second_phase_leaves_the_first_expert_as_it_is(whole, tmp_path):
    longer = weights(run_once(tmp_path / "run", "ema=0.5", "early_steps=6", "generator_steps=20", "pool=0"))
    assert [longer[name] == weights(whole)[name] for name in sorted(longer)] == [True, False]
    with pytest.raises(UserError, match="early_steps 6 leave none of 6"):
        make_config("phased", "mixture", None, ("early_steps=6", "generator_steps=6"))


def test_a_run_continues_with_what_it_was_begun_with_alone(tmp_path):
    run = run_once(tmp_path / "run", stop_at=3)
    path, said = run.folder / "config.json", []

    def resume() -> Path:
        return train(Run.reopen(run.folder), prepare(run.config), True, Reporter(log=said.append))

    begun = json.loads(path.read_text())
    path.write_text(json.dumps(begun | {"made_of": begun["made_of"] | {"prompts": "another checksum"}}))
    with pytest.raises(UserError, match="was not started with the same prompts"):
        resume()
    other = begun["made_of"] | {"teacher": begun["made_of"]["teacher"] | {"std": 0.3}}
    path.write_text(json.dumps(begun | {"made_of": other}))
    with pytest.raises(UserError, match="was not started with the same teacher"):
        resume()
    older = begun["made_of"] | {"versions": begun["made_of"]["versions"] | {"torch": "1.0"}, "threads": 99}
    path.write_text(json.dumps(begun | {"made_of": older}))
    run.student.mkdir()
    with pytest.raises(UserError, match=r"cannot write .*student: File exists; move it away"):
        resume()
    run.student.rmdir()
    assert resume() == run.student
    assert said[0].startswith("begun with torch 1.0, this is ")
    assert said[1].startswith("begun with threads 99, this is ")


@pytest.mark.parametrize("method", ["dmd", "few-step", "sgts", "tdm"])
def test_every_method_trains_and_samples(tmp_path, method):
    run = run_once(tmp_path / "run", method=method)
    model = load_model(str(run.folder))
    assert model.generate([""], [0], None).shape == (1, 1, 64, 64, 3)
    assert len(model.identity["grid"]) == (2 if method == "dmd" else 5)


def test_a_checkpoint_is_written_in_parts(tmp_path, monkeypatch):
    """One of Wan2.1-1.3B in full fine-tuning has 45 GB."""
    monkeypatch.setattr(checkpoints, "FILE_BYTES", 2**21)
    net = torch.nn.ParameterList(torch.zeros(2**18) for _ in range(20))
    trainer = RunTrainer(prepare(make_config("dmd", "mixture")))
    trainer.experts = [net, net]
    tracemalloc.start()
    path = checkpoints.save(trainer, tmp_path, 1)
    assert tracemalloc.get_traced_memory()[1] < 0.2 * sum(file.stat().st_size for file in path.iterdir())
    tracemalloc.stop()
    assert checkpoints.newest(tmp_path) == path


def test_each_step_of_a_later_phase_adds_new_samples_and_a_resumed_run_has_the_same(tmp_path, monkeypatch):
    config = dataclasses.replace(
        make_config("phased", "mixture", None, (*SHORT, "batch=4", "pool=8")), pool_refresh=None
    )  # as for a teacher of one's own
    task, plan = prepare(config), config.plan()

    def pool(trainer: RunTrainer, step: int, batches: Batches = task.batches) -> set[tuple[float, ...]]:
        trainer.done, trainer.task = step, dataclasses.replace(task, batches=batches)
        trainer._draw_batch(plan, plan.phases[1], random_stream(step))
        return set(map(tuple, trainer.pools[Bucket(1)].x.flatten(1).tolist()))

    trainer, *others = (trainer_at(task.teacher, config, 1) for _ in range(4))
    seen = [pool(trainer, step) for step in range(6, 12)]
    assert [len(new - old) for old, new in pairwise(seen)] == [4] * 5
    assert len(set().union(*seen)) == 8 + 5 * 4
    assert pool(others[0], 11) == seen[-1]
    fixed = Batches(task.teacher, dataclasses.replace(config, pool_refresh=0))  # as runs of earlier versions continue
    assert pool(others[1], 6, fixed) == pool(others[2], 11, fixed)
    checkpoints.load(others[0], checkpoints.save(trainer, tmp_path, 1))
    monkeypatch.delattr(Batches, "_simulate")  # a checkpoint has them: a large model takes half an hour
    assert pool(others[0], 11) == seen[-1]


BAD = {
    "prompts": (["train", "--teacher", "sprites", "--set", "prompts=empty.txt"], "empty.txt is empty"),
    "prompt words": (["train", "--set", "prompts=cats.txt"], "prompt 2: the built-in world has no word 'cat'"),
    "prompt lines": (
        ["train", "--teacher", "sprites", "--set", "prompts=plain.jsonl"],
        "plain.jsonl, line 1: not JSON",
    ),
    "folder": (["train", "--teacher", "plain"], "no model_index.json"),
    "version": (["train", "--resume", "--out", "future"], "future was made by a newer pdmd; upgrade pdmd"),
    "no step for a phase": (["train", "--set", "generator_steps=1"], "generator_steps 1 are fewer than the phases, 2"),
    "weights": (["bench", "--weights", "raft"], "expected NAME=FILE"),
}


@pytest.mark.parametrize("case", BAD)
def test_bad_input_is_one_line_exit_2_and_leaves_nothing(case, tmp_path, refused):
    (tmp_path / "empty.txt").write_text("\n  \n")
    (tmp_path / "plain.jsonl").write_text("a red circle\n")
    (tmp_path / "cats.txt").write_text("a red circle\na cat on a mat\n")
    (tmp_path / "plain").mkdir()
    (tmp_path / "plain" / "notes.txt").write_text("mine")
    for name, version in (("future", 99), ("begun", 1)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "config.json").write_text(json.dumps({"version": version, "config": {}}))
    args, message = BAD[case]
    assert message in refused(*args)


def test_full_disk_keeps_the_good_checkpoint(tmp_path, monkeypatch, cli, capsys):
    run = run_once(tmp_path / "run", stop_at=5)
    good = sha256(checkpoints.newest(run.checkpoints))
    there, sync = [], os.fsync

    def full(descriptor):
        there.extend(run.checkpoints.rglob(PART))
        if there:
            raise OSError(28, "No space left on device")
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", full)
    assert cli("train", "--resume", "--out", run.folder) == 2
    assert "No space left on device; make room and use --resume" in capsys.readouterr().err.splitlines()[-1]
    assert sha256(checkpoints.newest(run.checkpoints)) == good
    assert there  # a file was half-written
    assert not list(run.folder.rglob(PART))


def test_a_changed_file_of_a_student_is_named(whole, tmp_path):
    student = shutil.copytree(whole.student, tmp_path / "student")
    listed = [line.split("  ")[1] for line in (student / SUMS).read_text().splitlines()]
    assert listed == ["expert_0.safetensors", "expert_1.safetensors", "student.json"]
    (student / "README.md").write_text("mine")
    load_model(str(student))
    content = (student / listed[1]).read_bytes()
    (student / listed[1]).write_bytes(flipped(content, -2))
    with pytest.raises(UserError, match=f"{listed[1]} is damaged"):
        load_model(str(student))
    (student / SUMS).unlink()
    load_model(str(student))  # other tools write none


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, *WARNINGS])
def test_interrupt_saves_and_exits_130(tmp_path, number, monkeypatch, cli, capsys):
    run, step = tmp_path / "run", loop.train_step

    def interrupted(trainer):
        if trainer.done == 5:
            signal.raise_signal(number)
        return step(trainer)

    monkeypatch.setattr(loop, "train_step", interrupted)
    settings = ["--set", "generator_steps=9999", "--set", "probe_every=0", "--set", "pool=32"]
    assert cli("train", "--teacher", "mixture", "--out", run, *settings) == 130
    assert "--resume" in capsys.readouterr().err
    assert checkpoints.step_of(checkpoints.newest(run / "checkpoints")) >= 4


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "saved"),
    [
        ("train.data.batches.simulate", 6),
        ("train.validating.validation_set.simulate", 5),
        ("train.validating.validation_set.guided_flow", 5),
        ("train.validating.validation.critic_lag", 5),
    ],
)
def test_samples_for_the_next_phase_and_validation_are_given_up(tmp_path, monkeypatch, name, saved):
    """For a large model they take half an hour, and clusters kill a process soon after the signal."""
    module, _, function = name.rpartition(".")
    compute, calls = getattr(sys.modules[f"pdmd.{module}"], function), []

    def interrupted(*args, **options):
        calls.append(name)
        signal.raise_signal(signal.SIGTERM)
        return compute(*args, **options)

    monkeypatch.setattr(loop, "GRACE", 0.0)
    monkeypatch.setattr(ValidationSet, "_teacher_metrics", lambda *_: ValidationMetrics(1.0, 0.0, 0.3, 0.2, None))
    monkeypatch.setattr(f"pdmd.{name}", interrupted)
    run = Run.create(tmp_path / "run", make_config("phased", "mixture", None, (*SHORT, "accumulate=16")))
    with pytest.raises(Interrupted, match=str(saved)):
        train(run, prepare(run.config), False, Reporter())
    assert len(calls) == 1
    assert checkpoints.step_of(checkpoints.newest(run.checkpoints)) == saved


def test_steps_that_no_student_can_be_saved_with_are_refused_before_the_start(tmp_path, refused):
    settings = [f"--set={text}" for text in ("steps=24", "shift=60", "generator_steps=2", "batch=2", "pool=2")]
    message = "no scheduler of diffusers gives 24 steps of shift 60: lower shift"
    assert message in refused("train", *settings, "--set=prompt_count=2", "--out", tmp_path / "run")


@pytest.mark.parametrize("settings", [("generator_steps=40",), ("generator_steps=240", "early_steps=20")])
def test_a_run_that_is_too_short_for_the_users_ema_is_refused(refused, settings):
    options = [f"--set={text}" for text in ("ema=0.98", *settings)]
    assert "67% of the student's weights would be the teacher's" in refused("train", "--teacher=mixture", *options)


@pytest.mark.integration
@pytest.mark.parametrize(("stated", "decays"), [([], [0.316, 0.562, 0.98]), (["--set=ema=0.316"], [0.316] * 3)])
def test_an_extended_trial_gets_the_default_ema_of_its_new_length(cli, tmp_path, stated, decays):
    """With a trial's decay, a long run would in effect have no EMA."""
    trial = "--teacher=mixture", "--recipe=pans", "--method=sgts", "--set=batch=4", "--set=probe_every=0"
    for updates, decay in zip((2, 4, 120), decays, strict=True):
        assert cli("train", *trial, *stated, f"--set=generator_steps={updates}", "--resume", "--out=run") == 0
        assert json.loads((tmp_path / "run/config.json").read_text())["config"]["ema"] == decay


@pytest.mark.integration
def test_a_signal_while_a_run_starts_or_its_student_is_written_is_one_line(tmp_path, monkeypatch, cli, capsys):
    def killed(*_: object, **__: object) -> None:
        signal.raise_signal(signal.SIGTERM)
        time.sleep(10)

    settings = [f"--set={text.replace('probe_every=5', 'probe_every=0')}" for text in SHORT]
    command, run = ["train", "--teacher", "mixture", *settings, "--out", str(tmp_path / "run")], tmp_path / "run"
    with monkeypatch.context() as patch:
        patch.setattr("pdmd.train.preparation.prepare", killed)
        assert cli(*command) == 130
        assert capsys.readouterr().err.strip() == "pdmd: interrupted"
        assert not run.exists()
    line = f"interrupted; resume with: pdmd train --resume --out {run}"
    for name, part in (("RunTrainer", command), ("write_student", ["train", "--resume", "--out", str(run)])):
        with monkeypatch.context() as patch:
            patch.setattr(f"pdmd.train.loop.{name}", killed)
            assert cli(*part) == 130
        assert capsys.readouterr().err.strip().splitlines()[-1] == line
        assert not (run / "student").exists()
    assert cli("train", "--resume", "--out", run) == 0
    assert (run / "student").is_dir()


def test_the_mixture_trains_on_one_thread(tmp_path, monkeypatch, cli):
    """Two threads for its tiny networks take many times as long on a busy machine."""
    asked = []
    monkeypatch.setattr(torch, "set_num_threads", asked.append)
    monkeypatch.setattr("pdmd.train.preparation.prepare", lambda *_: sys.exit(0))
    assert cli("train", "--teacher", "mixture", "--out", tmp_path / "run") == 0
    assert asked == [1]
