"""A student with two networks that train together, as the paper's baseline on Wan2.2 has."""

import json
import re
from dataclasses import replace

import pytest
import torch

from pdmd.config import make_config
from pdmd.draw import draw
from pdmd.errors import UserError
from pdmd.plan import few_step, sgts, tdm, with_two_networks
from pdmd.sample import load_model
from pdmd.step import update_student
from pdmd.teachers import load_teacher
from pdmd.train.preparing.experts import experts_note, on_teachers_experts
from pdmd.trainees import Nets
from tests.support.folder_contents import weights
from tests.support.short_settings import MIXTURE, TINY_OPTIONS
from tests.support.trainers import trainer_at


def flat(net: torch.nn.Module) -> torch.Tensor:
    return torch.nn.utils.parameters_to_vector(net.parameters()).detach().clone()


def changed_by_update(method: str) -> list[bool]:
    """Whether an update changes each of two networks."""
    config = make_config(method, "mixture", None, ["boundary=2"])
    teacher, plan, rng = load_teacher("mixture"), config.plan(), torch.Generator().manual_seed(0)
    trainer, (phase,) = trainer_at(teacher, config), plan.phases
    before = [flat(net) for net in trainer.experts]
    batch = draw(plan, phase, torch.randn(4, *teacher.shape(1), generator=rng), teacher.encode([""] * 4), rng)
    update_student(Nets(teacher, trainer.student, trainer.critic), plan, phase, batch)
    return [not torch.equal(flat(net), old) for net, old in zip(trainer.experts, before, strict=True)]


def test_the_first_steps_run_on_one_network_and_the_rest_on_another():
    assert with_two_networks(sgts(), 2).experts == with_two_networks(tdm(), 2).experts == (0, 0, 1, 1)
    plan = with_two_networks(few_step(), 1)
    assert (plan.experts, plan.grid, len(plan.stages)) == ((0, 1, 1, 1), few_step().grid, 1)
    assert (plan.level(0), plan.level(1)) == (1.0, plan.grid[1] / 2)


@pytest.mark.parametrize("method", ["stepwise", "trajectory"])
def test_both_experts_change_if_every_step_is_trained(method):
    assert changed_by_update(method) == [True, True]


@pytest.mark.parametrize(
    ("method", "settings", "says"),
    [
        ("sgts", ["boundary=4"], "no boundary after step 4 of 4"),
        ("dmd", ["boundary=1"], "no boundary after step 1 of 1"),
        ("path", ["boundary=1", "phases=2"], "has a network already"),
    ],
)
def test_a_boundary_that_makes_no_two_networks_is_refused(method, settings, says):
    with pytest.raises(UserError, match=says):
        make_config(method, "mixture", None, settings)


@pytest.mark.parametrize("warm_start", [0, 1])
@pytest.mark.long
def test_a_resumed_run_is_the_whole_run(cli, tmp_path, warm_start):
    """At the first checkpoint only one of the networks has an optimiser state."""
    options = *MIXTURE, "--method=sgts", "--set=boundary=2", f"--set=warm_start={warm_start}"
    assert cli(*options, "--set=generator_steps=9", "--out", "whole") == 0
    assert cli(*options, f"--set=generator_steps={warm_start + 1}", "--out", "run") == 0
    assert cli("train", "--resume", "--out", "run", "--set=generator_steps=9") == 0
    assert weights(tmp_path / "run/student") == weights(tmp_path / "whole/student")
    assert list(load_model(str(tmp_path / "run")).expert_of_step) == [0, 0, 1, 1]


@pytest.mark.parametrize(
    ("method", "settings", "experts"),
    [
        ("sgts", [], (0, 0, 1, 1)),
        ("few-step", ["shift=12"], (0, 0, 0, 1)),
        ("tdm", [], (0, 0, 1, 1)),
        ("dmd", [], (0,)),
        ("phased", ["shift=12"], (0, 0, 0, 1)),
        ("phased", ["phases=1"], (0, 0, 1, 1)),
        ("phased", ["phases=4"], (0, 1, 2, 3)),
    ],
)
def test_a_student_takes_the_teachers_boundary_by_default(method, settings, experts):
    config = make_config(method, "wan2.2-t2v-a14b", None, settings)
    matched = on_teachers_experts(config, [0.875])
    assert matched.plan().experts == experts
    assert on_teachers_experts(matched, [0.875]) == matched  # as a resumed run has it
    assert not experts_note(matched, [0.875])


@pytest.mark.parametrize(
    ("method", "settings", "bound", "steps"),
    [
        ("phased", ["shift=12"], 0.875, "step 3 of 4"),
        ("phased", ["shift=1"], 0.875, "step 2 of 4"),
        ("phased", ["steps=8"], 0.9, "step 4 of 8"),
        ("phased", ["steps=8", "shift=12"], 0.875, "steps 5, 6 of 8"),
        ("phased", ["steps=2", "shift=12"], 0.875, "step 2 of 2"),
        ("phased", ["phases=4"], 0.9, "step 2 of 4"),
        ("phased", ["boundary=1"], 0.875, "step 2 of 4"),
        ("sgts", [], 0.875, "steps 3, 4 of 4"),
        ("trajectory", ["boundary=3"], 0.875, "step 3 of 4"),
        ("phased", [], 0.875, ""),
        ("phased", [], 0.9, ""),
        ("dmd", [], 0.875, ""),
    ],
)
def test_steps_follow_the_teacher_or_are_refused_with_options_that_work(method, settings, bound, steps):
    config = make_config(method, "wan2.2-t2v-a14b", None, settings)
    unmatched = on_teachers_experts(replace(config, student_experts=False), [bound])
    note = experts_note(unmatched, [bound])
    assert steps in note
    assert bool(note) == bool(steps)
    try:
        matched = on_teachers_experts(config, [bound])
    except UserError as error:
        advice = re.findall(r"--set ([^\s,]+)", str(error).partition("or to train it anyway")[0])
        matched = on_teachers_experts(make_config(method, "wan2.2-t2v-a14b", None, [*settings, *advice]), [bound])
    assert not experts_note(matched, [bound])


def test_a_boundary_of_the_users_that_misses_the_teachers_is_refused():
    config = make_config("sgts", "wan2.2-t2v-a14b", None, ["boundary=1"])
    with pytest.raises(UserError, match=r"step 2 of 4.*--set boundary=2.*--set student_experts=false"):
        on_teachers_experts(config, [0.875])


@pytest.mark.long
def test_a_dry_run_counts_two_networks_unless_the_user_wants_one(cli, tmp_path, capfd):
    command = "train --teacher wan2.2-t2v-a14b --method sgts --dry-run --json".split()
    assert cli(*command, "one.json", "--set=student_experts=false") == 0
    assert "steps 3, 4 of 4 on another transformer" in capfd.readouterr().err
    assert cli(*command, "two.json") == 0
    assert "student_experts" not in capfd.readouterr().err
    one, two = (json.loads((tmp_path / f"{name}.json").read_text()) for name in ("one", "two"))
    assert two["step_flops"] == one["step_flops"]
    assert two["memory_bytes"] > one["memory_bytes"]
    assert two["disk_bytes"] > one["disk_bytes"]


@pytest.mark.long
@pytest.mark.parametrize("student", ["lora", "full"])
def test_a_student_on_both_experts_is_resumed_and_exported(cli, tiny, tmp_path, student):
    command = "train", "--teacher", tiny("wan2.2"), "--method=sgts", f"--student={student}", *TINY_OPTIONS
    command += "--out=run", "--resume"
    assert cli(*command) == 0
    assert cli(*command, "--set=generator_steps=3") == 0
    stored = json.loads((tmp_path / "run/student/student.json").read_text())
    assert stored["experts"] == [0, 0, 0, 1]
    assert student == "full" or stored["lora"]["on"] == [0, 1]
    assert cli("export", "run", "exported") == 0
    assert (tmp_path / "exported/transformer_2").is_dir()
