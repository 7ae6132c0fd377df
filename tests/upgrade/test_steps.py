"""Each step turns one old form into today's. Those that need a loaded teacher are tested with their family."""

import json
from pathlib import Path
from typing import Any

import pytest
import torch

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.run import Run
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.upgrade import checkpoints, logs, runs
from pdmd.upgrade.students import upgraded_student
from tests.support import tiny_pipelines


def old_run(folder: Path, release: str, **settings: Any) -> Path:
    """A run's folder with a config.json of version 1, which has only these settings."""
    folder.mkdir()
    content = {"version": 1, "pdmd": release, "config": {"teacher": "mixture", **settings}}
    (folder / "config.json").write_text(json.dumps(content))
    return folder


def upgraded(made_of: dict[str, Any] | None = None, **settings: Any) -> dict[str, Any]:
    return runs.upgraded_run({"version": 1, "config": settings, "made_of": made_of})


# config.json


def test_each_version_has_its_steps_and_todays_run_is_left_alone():
    assert list(runs.STEPS) == list(range(1, runs.VERSION))
    assert upgraded()["version"] == runs.VERSION
    today = {"version": runs.VERSION, "config": {"attention": "flash3", "tune": True}, "made_of": {"prompts": ""}}
    assert runs.upgraded_run(json.loads(json.dumps(today))) == today


def test_reading_a_run_does_not_change_its_file(tmp_path):
    file = old_run(tmp_path / "run", "0.17.0") / "config.json"
    stored = file.read_bytes()
    Run.reopen(file.parent).close()
    assert file.read_bytes() == stored


@pytest.mark.parametrize("version", [0, 1.5, "1", None])
def test_a_version_that_never_existed_is_damage(tmp_path, version):
    (tmp_path / "config.json").write_text(json.dumps({"version": version, "config": {}}))
    with pytest.raises(UserError, match="is damaged"):
        Run.reopen(tmp_path)


def test_a_critic_that_began_as_one_network_stays_one():
    """Its checkpoints hold one, also where the teacher has two experts."""
    assert upgraded()["config"] == {"fake_experts": False}
    assert upgraded(fake_experts=True)["config"] == {"fake_experts": True}


@pytest.mark.parametrize(
    ("marks", "unrecorded"),
    [
        ({}, ["configuration", "peft_configs"]),
        ({"with_configuration": True}, ["peft_configs"]),
        ({"with_configuration": True, "rules": 2}, []),
    ],
)
def test_a_run_says_what_it_has_not_recorded(marks, unrecorded):
    assert upgraded({"prompts": "", **marks})["made_of"][runs.UNRECORDED] == unrecorded


@pytest.mark.parametrize(("tune", "attention"), [(True, "torch"), (False, "flash3")])
def test_flash3_stays_only_if_the_user_has_chosen_it(tune, attention, capsys):
    assert upgraded(attention="flash3", tune=tune)["config"]["attention"] == attention
    assert ("--set attention=flash3" in capsys.readouterr().err) == tune


@pytest.mark.integration
def test_a_warm_start_keeps_its_scaled_rate(tmp_path):
    def first_rates(version: int) -> str:
        short = "generator_steps=3 warm_start=1 batch=1 pool=1 prompt_count=1 probe_every=0 ema=0 student=lora"
        config = make_config("sgts", "sprites", None, [*short.split(), "warm_start_lr=0.01", "lr_width=768"])
        run = Run.create(tmp_path / str(version), config)
        run.close()
        (run.folder / "config.json").write_text(json.dumps(run.content | {"version": version}))

        def stop(line: str) -> None:
            raise InterruptedError(line)

        with pytest.raises(InterruptedError) as stopped:
            train(Run.reopen(run.folder), prepare(config), True, Reporter(log=stop))
        return str(stopped.value)

    assert first_rates(runs.VERSION) == "learning rates: student 0.01"
    assert first_rates(1) == "learning rates: student 0.02"  # the teacher's width is 192


@pytest.mark.parametrize(
    ("release", "heads", "stated", "guidance", "negative_prompt"),
    [
        ("0.1.0", 12, {}, 5.0, ""),
        ("0.2.0", 12, {}, None, ""),
        ("0.1.0", 12, {"guidance": 4, "negative_prompt": "blurry"}, None, None),
        ("0.1.0", 40, {}, None, ""),
        ("0.3.0", 12, {}, None, None),
        ("0.10.0", 12, {}, None, None),
        ("0.1.0", 2, {}, None, None),  # none of Wan's models
    ],
)
def test_a_run_keeps_the_guidance_that_it_was_begun_with(
    tmp_path, release, heads, stated, guidance, negative_prompt
) -> None:
    """Version 0.1.0 took 5 for Wan2.1-1.3B, whose makers take 6. Until 0.3.0 there was no negative prompt."""
    teacher = tiny_pipelines.wan(tmp_path / "wan", heads=heads)
    (teacher / "pdmd.json").write_text(json.dumps(stated))
    for settings, expected in ({}, guidance), ({"guidance": 3.0}, 3.0):
        run = Run.reopen(old_run(tmp_path / f"run-{expected}", release, teacher=str(teacher), **settings))
        assert (run.config.guidance, run.config.negative_prompt) == (expected, negative_prompt)
        run.close()


@pytest.mark.parametrize(("release", "lines"), [("0.5.0", 1), ("0.10.0", 0)])
def test_resuming_says_if_the_training_has_been_corrected(tmp_path, release, lines):
    run, log = Run.reopen(old_run(tmp_path / "run", release, generator_steps=2, batch=2, probe_every=0)), []
    train(run, prepare(run.config), True, Reporter(log=log.append))
    assert sum("has been corrected" in line for line in log) == lines


@pytest.mark.parametrize(
    ("release", "shift", "warns"),
    [("0.6.0", 0.4, True), ("0.6.0", 5, False), ("0.7.0", 0.4, False), ("0.10.0", 0.4, False)],
)
def test_a_run_that_began_on_the_low_noise_expert_is_warned(release, shift, warns):
    plan = make_config("sgts", "mixture", None, [f"shift={shift}"]).plan()
    assert bool(runs.wrong_first_expert({"pdmd": release}, plan, [0.875])) == warns


# Logs, checkpoints and students


def test_a_log_in_several_files_is_rewound_as_one(tmp_path):
    run = Run.reopen(old_run(tmp_path / "run", "0.1.0"))
    run.metrics.write_text('{"step": 1}\n')
    (run.folder / "metrics-100000.jsonl").write_text('{"step": 100000}\n{"step": 100001}\n')
    run.rewind(100000)
    run.close()
    assert [path.read_text() for path in run.logs] == ['{"step": 1}\n', '{"step": 100000}\n']


@pytest.mark.parametrize(
    ("motion", "unit", "counts"),
    [
        (0.5, {"teacher/motion_in_pixels": 1}, True),
        (0.5, {"teacher/motion_in": "pixels"}, True),
        (0.5, {}, False),
        (0.0, {}, True),
    ],
)
def test_a_teacher_whose_motion_is_in_latents_is_measured_again(motion, unit, counts):
    row = {"teacher/motion": motion, **unit}
    assert logs.upgraded_teacher_row(row) == (row if counts else {})


def test_metrics_without_errors_were_measured_with_shared_noise():
    assert logs.validation_seeds([7, 8, 9, 10], 2, {}) == [0, 1, 0, 1]
    assert logs.validation_seeds([7, 8, 9, 10], 2, {"motion": 0.1}) == [7, 8, 9, 10]


def test_the_record_of_a_disabled_tracker_is_empty():
    record = {"id": "a", "entity": "dummy", "step": 2}
    assert logs.upgraded_tracker_record(record) == {}
    record["mode"] = "online"
    assert logs.upgraded_tracker_record(record) == record


def test_a_pool_by_its_number_of_frames_gets_a_bucket():
    assert checkpoints.upgraded_pools({9: "clips", (1, None): "images"}) == {(9,): "clips", (1, None): "images"}


def test_a_single_file_gives_todays_groups(tmp_path):
    content = {"experts": [{"w": 1}], "fake": {"w": 2}, "average": None, "fake_optimizer": {"state": {1: {"step": 3}}}}
    torch.save(content, tmp_path / "step-000001.pt")
    groups, pools = checkpoints.read_single_file(tmp_path / "step-000001.pt", {"fake": ["b", "w"]})
    assert groups == {"experts.0": {"w": 1}, "fake": {"w": 2}, "average": {}, "optimizers.fake.w": {"step": 3}}
    assert pools == {}


def test_a_late_schedule_shows_in_its_groups():
    content = {"has_late_schedule": True, "groups": {"expert": [{"lr": 0.5}]}, "base_rates": {"expert": [1.0]}}
    assert checkpoints.upgraded_subclass_state(content)["groups"] == {"expert": [{"lr": 0.5, "initial_lr": 1.0}]}


def test_a_student_without_a_version_is_of_the_first_release():
    assert upgraded_student({}) == {"format": 1, "pdmd": "0.1.0"}
    assert upgraded_student({"pdmd": "0.2.0"})["pdmd"] == "0.2.0"
