"""The advice after an undecided comparison fits what was compared, and its commands can be pasted."""

import io
import shlex
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console

import pdmd
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.page.report_page import remedies
from pdmd.benchmark.render.wording.advice import AFTER_A_FAILURE
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.speed import Speed
from pdmd.benchmark.suites import MOTION, load_prompts
from tests.support import wording
from tests.support.result_folders import N, flow, write
from tests.support.wording import says


def compared(make_renderer, out: Path, **settings):
    """Two models that draw other scenes, so that two prompts decide nothing."""
    base, student = make_renderer("base"), make_renderer("-student")
    student.generate = lambda prompts, seeds, frames: base.generate(prompts, [seed + 7 for seed in seeds], frames)
    comparison = pdmd.compare(*run_suite(Request(MOTION, [base, student], out, quiet=True, **settings)))
    assert comparison.verdict == "undecided", comparison
    return comparison


@pytest.mark.parametrize(("own_prompts", "limit"), [(0, 4), (6, 4), (4, 9)])
def test_a_trial_is_only_asked_for_prompts_that_exist(make_renderer, tmp_path, own_prompts, limit):
    settings = {"limit": limit, "command": f"pdmd bench --limit {limit}", "reports": False}
    if own_prompts:
        settings["prompts"] = tmp_path / "own.txt"
        prompts = load_prompts(MOTION, "sprites").prompts[:own_prompts]
        settings["prompts"].write_text("\n".join(prompt.text for prompt in prompts))
    comparison = compared(make_renderer, tmp_path, **settings)
    advice = next_step(comparison).text
    has_prompts_left = own_prompts == 0 or own_prompts > limit
    assert ("leave out --limit" in advice) == has_prompts_left
    assert ("at least 20 prompts" in advice) == (not has_prompts_left)
    assert "roughly" not in advice


def test_shared_scenes_do_not_decide_whether_a_model_was_trained(tmp_path):
    """A student from the same seeds draws its base's scenes, as a cache does."""

    def advice(name: str, share: float, spread: float, kind: str) -> str:
        values = flow(1)
        slower = values["optical_flow_dis"] * share * np.exp(spread * np.resize([-1, 1], N))
        base = write(tmp_path / name / "base", values)
        student = write(
            tmp_path / name / "student",
            values | {"optical_flow_dis": slower},
            change=lambda content: content["generation"]["model"].update(kind=kind),
        )
        return next_step(replace(pdmd.compare(base, student), follows_its_base=True)).text

    on_training, _, on_engine = advice("failed", 0.4, 0.1, "media").partition(wording.IF_NOT_TRAINED)
    assert "moves too little" in on_training
    assert "decoder" in on_engine
    assert "decoder" not in advice("trained", 0.4, 0.1, "student")
    on_cache, _, otherwise = advice("undecided", 0.75, 0.6, "media").partition("otherwise")
    assert wording.IF_ONLY_A_CACHE in on_cache.lower()
    assert "seeds" in otherwise


def test_few_prompts_are_never_left_to_the_eye(make_renderer, tmp_path):
    """Ten clips of a published student seemed to need over 220 prompts, and it failed with 38."""
    comparison = compared(make_renderer, tmp_path, limit=4, reports=False)
    checks = []
    for check in comparison.checks:
        checks.append(replace(check, evidence=replace(check.evidence, needed=9000)) if check.outcome else check)
    assert not says(next_step(replace(comparison, checks=checks)).text, wording.OUT_OF_REACH)


def test_the_time_of_more_seeds_follows_from_the_recorded_speeds(tmp_path, monkeypatch):
    """The 60 prompts need 13 more seeds, and each sample takes each of the two models 30 seconds."""
    values = flow(1)
    slower = values["optical_flow_dis"] * 0.8 * np.exp(0.6 * np.resize([-1, 1], N))
    base, student = write(tmp_path / "base", values), write(tmp_path / "new", values | {"optical_flow_dis": slower})
    comparison = pdmd.compare(base, student)
    speed = Speed(4, 30.0, 0.0, 0.0, 2, 1, "a CPU", "float32", "today", "")
    monkeypatch.setattr(type(comparison.results.base.result), "speed", speed)
    assert "--seeds 14 (about 13 h of sampling)" in next_step(comparison).text


def test_suggested_commands_run_as_they_are_shown(make_renderer, tmp_path, cli, capsys):
    (tmp_path / "own.txt").write_text("a red circle\na blue square\n")
    comparison = compared(make_renderer, tmp_path, prompts=tmp_path / "own.txt")
    screen = io.StringIO()
    ComparisonReporter(comparison).show(Console(file=screen, width=80, force_terminal=True, color_system=None))
    (line,) = (line for line in screen.getvalue().splitlines() if "pdmd prompts" in line)
    capsys.readouterr()
    assert cli(*shlex.split(line)[1:]) == 0
    assert capsys.readouterr().out.splitlines()[0] == load_prompts(MOTION, "sprites").prompts[0].text


@pytest.mark.parametrize("link", sorted({row.link for row in AFTER_A_FAILURE if row.link}, key=str), ids=str)
def test_each_link_of_the_table_leads_to_a_section_of_the_manual(link):
    """A renamed heading would leave a page's remedies empty, and the manual's own links lead nowhere from a page."""
    html = remedies(link)
    assert "<p>" in html or "<li>" in html or "<td>" in html
    assert "<a " not in html
    assert "](" not in html
