"""Without --seeds, `pdmd bench` adds seeds until the verdict is decided, and `pdmd compare` agrees."""

import json
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

import pdmd
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.judging.checks import FAILED, PASSED, UNDECIDED
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.running.until_decided import planned_rounds, with_planned_seeds
from pdmd.benchmark.samples.rounds import rounds_of
from pdmd.benchmark.suites import DIVERSITY, MOTION, load_prompts
from tests.support.renderer import Renderer

PROMPTS = 100
#: Pans whose speeds scatter as those of Wan2.1 and MoGAN do: the logarithm of the ratio of two models' speeds has a
#: variance of 1 between prompts, and of 0.28 between seeds. Two neighbouring prompts swap their speeds between the
#: teacher and a student, so a student keeps exactly its share. The file `interrupt` stops the second seed.
MODELS = """
from pathlib import Path

import cv2
import numpy as np

def pan(prompt, seed, share, is_student):
    if seed >= 10_000_000 and Path("interrupt").exists():
        raise KeyboardInterrupt
    number = int(prompt.split()[-1]) ^ is_student
    of_prompt = np.random.default_rng(number).normal(0, 0.7)
    of_seed = np.random.default_rng([number, 1 + seed // 10_000_000]).normal(0, 0.37)
    speed = share * np.exp(of_prompt + of_seed)
    tiles = np.random.default_rng(seed).integers(50, 205, (8, 16, 3), np.uint8)
    wall = cv2.resize(tiles, (128, 64), interpolation=cv2.INTER_CUBIC)
    shifts = [np.float32([[1, 0, -speed * frame], [0, 1, 0]]) for frame in range(3)]
    return np.stack([cv2.warpAffine(wall, shift, (64, 64), flags=cv2.INTER_CUBIC) for shift in shifts])

def teacher(prompt, seed):
    return pan(prompt, seed, 1.0, 0)

def sound(prompt, seed):
    return pan(prompt, seed, 0.9, 1)

def slow(prompt, seed):
    return pan(prompt, seed, 0.7, 1)

def equal(prompt, seed):
    return pan(prompt, seed, 1.0, 1)

def copy(prompt, seed):
    return pan(prompt, seed, 0.99, 0)

teacher.fps = equal.fps = sound.fps = slow.fps = copy.fps = 8
"""


@pytest.mark.parametrize(
    ("planned_seeds", "until_decided", "clips"),
    [
        (4, False, [220, 440, 880]),
        (3, False, [220, 440, 660]),
        (6, True, [16, 32, 64, 128, 220, 440, 880, 1320]),
    ],
)
def test_the_rounds_share_one_budget_of_errors(planned_seeds, until_decided, clips) -> None:
    rounds = rounds_of(220, planned_seeds, until_decided)
    assert [round.prompts * round.seeds for round in rounds] == clips
    assert sum(round.error_share for round in rounds if not round.is_early) == pytest.approx(1)
    assert min(round.error_share for round in rounds) > 0


def request_for(tmp_path: Path, suite=MOTION, names="ab", own_prompts: int = 0, **settings: object) -> Request:
    if own_prompts:
        texts = [prompt.text for prompt in load_prompts(MOTION, "sprites", limit=own_prompts).prompts]
        settings["prompts"] = tmp_path / "own.txt"
        settings["prompts"].write_text("\n".join(texts))
    return Request(suite, [Renderer(name) for name in names], tmp_path / "out", **settings)


def test_every_suite_with_twenty_prompts_doubles_its_seeds_up_to_880_samples(tmp_path) -> None:
    def seeds(*arguments: object, **settings: object) -> list[int]:
        return [round.seeds for round in planned_rounds(request_for(tmp_path, *arguments, **settings))]

    assert seeds() == [1, 2, 4]
    assert seeds(own_prompts=48) == [1, 2, 4, 8, 16, 18]
    assert seeds(own_prompts=20) == [1, 2, 4, 8, 16, 32, 44]
    assert seeds(DIVERSITY) == [8, 16, 32, 40]
    assert seeds(own_prompts=19) == seeds(limit=100) == seeds(names="a") == seeds(MOTION.with_seeds(1)) == []


@pytest.mark.parametrize(("planned_seeds", "seeds"), [(12, [12]), (16, [8, 16]), (20, [8, 20])])
def test_a_round_of_diversity_ends_with_one_of_its_bases_groups(planned_seeds, seeds) -> None:
    assert [round.seeds for round in rounds_of(21, planned_seeds, False, first_seeds=8)] == seeds


@pytest.mark.parametrize(("suite", "prompts", "seeds"), [(MOTION, 0, 4), (MOTION, 48, 18), (DIVERSITY, 0, 40)])
def test_seeds_max_gives_a_baseline_the_seeds_of_the_last_round(tmp_path, suite, prompts, seeds) -> None:
    request = request_for(tmp_path, replace(suite, takes_most_seeds=True), names="a", own_prompts=prompts)
    assert len(with_planned_seeds(request).suite.seeds) == seeds


def bench(folder: Path, *arguments: object) -> list[str]:
    """Return the arguments of a benchmark, in which a bare name stands for one of MODELS."""
    words = ["bench", "--suite", "motion", "--prompts", str(folder / "prompts.txt"), "--flow", "dis-3"]
    for argument in map(str, arguments):
        words += ["--model", f"{folder / 'pans.py'}:{argument}"] if f"def {argument}(" in MODELS else [argument]
    return words


def seed_count(result: Path) -> int:
    return len(load(result / "result.json").made.suite.seeds)


@pytest.fixture
def folder(tmp_path) -> Path:
    (tmp_path / "pans.py").write_text(MODELS)
    (tmp_path / "prompts.txt").write_text("".join(f"a pan over wall {number}\n" for number in range(PROMPTS)))
    return tmp_path


@pytest.mark.integration
@pytest.mark.parametrize("rounds", [(), ("--until-decided",)])
def test_a_small_suite_takes_the_seeds_of_its_stored_base(rounds, folder, cli, capsys) -> None:
    """With one seed, an unchanged model was undecided, because it lacked the base's other seeds."""
    out, baseline = folder / "out", folder / "baseline"
    assert cli(*bench(folder, "teacher", "--limit", 8, "--seeds", 3, "--out", out)) == 0
    accept(baseline, out / "pans-teacher", "the teacher")
    command = bench(folder, "teacher", "--limit", 8, "--base", baseline, "--out", folder / "job", *rounds)
    capsys.readouterr()
    assert cli(*command, "--dry-run") == 0
    assert "24" in capsys.readouterr().out.split()
    assert cli(*command) == 0
    assert seed_count(folder / "job/pans-teacher") == 3


@pytest.mark.integration
def test_an_equal_model_passes_on_a_list_of_24_prompts(folder, cli, capsys) -> None:
    (folder / "prompts.txt").write_text("".join(f"a pan over wall {number}\n" for number in range(24)))
    assert cli(*bench(folder, "teacher", "equal", "--without", "content", "--out", folder / "out")) == 0
    assert "passed on these 24 prompts" in " ".join(capsys.readouterr().out.split())


@pytest.mark.integration
def test_a_trial_takes_no_further_seeds_from_a_larger_baseline(folder, cli) -> None:
    out, baseline = folder / "out", folder / "baseline"
    assert cli(*bench(folder, "teacher", "--limit", 8, "--seeds", 3, "--out", out)) == 0
    accept(baseline, out / "pans-teacher", "the teacher")
    cli(*bench(folder, "copy", "--limit", 4, "--base", baseline, "--out", out))
    assert seed_count(out / "pans-copy") == 1


@pytest.mark.long
def test_models_whose_speeds_differ_by_prompt_get_their_verdicts_within_the_rounds(folder, cli, capsys) -> None:
    """Over prompts, both students stay undecided with any number of seeds."""
    out, command = folder / "out", bench(folder, "teacher", "sound", "slow", "--out", folder / "out")
    assert cli(*command) == 1
    screen = " ".join(capsys.readouterr().out.split())
    assert f"pans-sound passed on these {PROMPTS} prompts" in screen
    assert f"pans-slow FAILED on these {PROMPTS} prompts" in screen
    assert {seed_count(out / f"pans-{name}") for name in ("teacher", "sound", "slow")} in ({2}, {4}, {8})
    assert pdmd.compare(out / "pans-teacher", out / "pans-sound").verdict == PASSED
    assert pdmd.compare(out / "pans-teacher", out / "pans-slow").verdict == FAILED


@pytest.mark.long
def test_against_a_baseline_a_student_takes_only_the_seeds_that_it_needs(folder, cli, capsys) -> None:
    out, baseline = folder / "out", folder / "baseline"
    assert cli(*bench(folder, "teacher", "--seeds", 4, "--out", out)) == 0
    accept(baseline, out / "pans-teacher", "the teacher")

    # A near copy passes with one seed, and the seeds that it lacks are not missing.
    assert cli(*bench(folder, "copy", "--base", baseline, "--out", out)) == 0
    assert seed_count(out / "pans-copy") == 1
    base_flow, copy_flow = pd.read_csv(out / "table.csv")["optical flow (DIS)"]  # both are over that seed
    assert copy_flow / base_flow == pytest.approx(0.99, abs=0.01)
    assert cli("compare", baseline, out / "pans-copy", "--json", folder / "copy.json") == 0
    round = json.loads((folder / "copy.json").read_text())["round"]
    assert (round["seeds"], round["planned_seeds"], round["error_share"]) == (1, 4, 0.1)

    # The same clips do not pass if the user has left out the other seeds.
    assert cli(*bench(folder, "copy", "--seeds", 1, "--base", baseline, "--out", out)) == 1
    fewer_seeds = pdmd.compare(baseline, out / "pans-copy")
    assert [check.name for check in fewer_seeds.checks if check.status == UNDECIDED] == ["missing"]

    # A sampled base keeps its seeds, since other students' results may need them.
    assert cli(*bench(folder, "teacher", "copy", "--out", out)) == 0
    assert (seed_count(out / "pans-teacher"), seed_count(out / "pans-copy")) == (4, 1)

    # An interrupted benchmark has no verdict, and continues with its clips.
    command = bench(folder, "slow", "--base", baseline, "--out", out)
    Path("interrupt").touch()
    assert cli(*command) == 130
    unfinished = pdmd.compare(baseline, out / "pans-slow")
    assert (unfinished.verdict, unfinished.round.seeds, unfinished.is_unfinished) == (UNDECIDED, 1, True)
    written = {file: file.stat().st_mtime_ns for file in out.glob("pans-slow/media/*")}
    Path("interrupt").unlink()
    assert cli(*command) == 1
    assert pdmd.compare(baseline, out / "pans-slow").metric_gates["optical_flow_dis"].status == FAILED
    assert all(file.stat().st_mtime_ns == time for file, time in written.items())
