"""The rows that `pdmd bench` adds: undistilled baselines, sweeps, and the teacher as the base of a rival."""

import re

import numpy as np
import pytest

from pdmd.benchmark.commands.benching.rows import _teacher_first
from pdmd.benchmark.commands.benching.undistilled import untrained_rows
from pdmd.benchmark.results.schema import load
from pdmd.errors import UserError
from pdmd.sample import load_model
from tests.acceptance import stand_ins
from tests.support import wording
from tests.support.wording import pattern


def test_untrained_rows_take_the_calls_that_their_names_say(wan_folder) -> None:
    teacher, passes = load_model(str(wan_folder), steps=5, scheduler="euler"), []
    for net in teacher.teacher.experts:
        net.register_forward_pre_hook(lambda net, arguments: passes.append(len(arguments[0])))
    rows = untrained_rows(teacher)
    names = [row.name.removeprefix(teacher.name) for row in rows]
    assert names == [f"-{solver}-{calls}-calls" for solver in ("euler", "pc", "unguided") for calls in (4, 8)]
    for row in rows:
        passes.clear()
        row.latents(["a cross"], [0])
        assert f"-{sum(passes)}-calls" in row.name
    for calls in 1, 10:
        with pytest.raises(UserError, match=f"--untrained-calls {calls}"):
            untrained_rows(teacher, [calls])


@pytest.mark.integration
@pytest.mark.parametrize("name", [stand_ins.WAN_A14B, "stabilityai/stable-diffusion-xl-base-1.0"])
def test_an_unguided_row_is_the_teacher_with_its_guidance_off(tmp_path, name) -> None:
    """With two experts, and with a pipeline that scales its noise. The guided rows share its networks."""
    folder = str(stand_ins.MODELS[name](tmp_path / "model"))
    teacher, unguided = (load_model(folder, steps=4, guidance=w, scheduler="euler") for w in (3.0, 1.0))
    guided = teacher.generate(["a cross"], [0])
    (row,) = untrained_rows(teacher, [4], ["unguided"])
    assert np.array_equal(row.generate(["a cross"], [0]), unguided.generate(["a cross"], [0]))
    assert np.array_equal(teacher.generate(["a cross"], [0]), guided)
    assert [row.name.split("-")[-3] for row in untrained_rows(teacher, [4])] == ["euler", "pc"]
    with pytest.raises(UserError, match=pattern(wording.NO_CFG)):
        untrained_rows(unguided, [2], ["unguided"])


def test_the_predictor_corrector_converges_faster_than_euler() -> None:
    """On the teacher's own noise levels, so that it follows the same flow."""
    teacher = load_model("mixture", steps=1000)
    prompts, seeds = [""] * 64, range(64)
    converged = teacher.latents(prompts, seeds)
    euler, pc = ((row.latents(prompts, seeds) - converged).abs().median() for row in untrained_rows(teacher, [64]))
    assert pc < euler / 2


@pytest.mark.integration
def test_a_sweep_and_an_untrained_row_are_measured_against_the_first_steps(wan_folder, cli, capfd, tmp_path) -> None:
    """Of repeated --steps only the last was measured."""
    rows = "--steps=4", "--steps=3", "--untrained-calls=4", "--untrained-solver=euler", "--report-only"
    assert cli("bench", "--model", wan_folder, *rows, "--limit=2", "--batch-size=2", "--out=out") == 0
    calls = {path.parent.name: load(path).speed.network_calls for path in tmp_path.glob("out/*/result.json")}
    name = wan_folder.name
    assert calls == {f"{name}-4-steps": 8, f"{name}-3-steps": 6, f"{name}-4-steps-euler-4-calls": 4}
    printed = capfd.readouterr().out
    assert re.search(f"^{name}-4-steps .* base$", printed, re.MULTILINE)
    assert len(re.findall("^model .* verdict", printed, re.MULTILINE)) == 1


def test_the_teacher_comes_before_a_rival(wan_folder) -> None:
    """Another model that pdmd did not train counts as a teacher too, and became the base."""
    teacher, rival, named = (load_model(str(wan_folder), steps=steps) for steps in (5, 2, 5))
    assert _teacher_first([teacher], [rival, named]) == [teacher, rival]
    assert _teacher_first([teacher], [rival]) == [teacher, rival]
    assert teacher.name != rival.name


@pytest.mark.parametrize("scheduler", ["euler", None])
def test_guidance_0_is_no_guidance_and_keeps_the_prompt(wan_folder, scheduler) -> None:
    """Model cards write 0 for it. As a weight, 0 gave the sample of the negative prompt."""
    zero, one = (load_model(str(wan_folder), steps=2, guidance=guidance, scheduler=scheduler) for guidance in (0, 1))
    assert np.array_equal(zero.generate(["a cross"], [0]), one.generate(["a cross"], [0]))
    assert zero.network_calls == 2


def test_bad_options_for_untrained_rows_are_refused(refused, tmp_path) -> None:
    assert "--untrained-solver heun" in refused("bench", "--model=sprites", "--untrained-solver=heun")
    assert "--with-untrained has no effect" in refused("bench", "--media", tmp_path, "--with-untrained")
