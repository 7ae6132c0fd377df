"""What `nox -s regression` compares, prints and fails for. Its commands are replaced by given verdicts."""

import json
import runpy
from pathlib import Path
from unittest.mock import Mock

import pytest
from nox.command import CommandFailed

from tests.support.installation import ROOT

OUT = Path("bench/regression")
BY_BASELINES = ["pans/regression", "diversity", "motion", "motion-i2v"]
BY_PAPER_METRICS = ["paper/motion", "paper/pans-motion", "paper/diversity", "paper/pans-diversity"]
CONTROLS = {"control/comparison": ("optical_flow_dis", "failed"), "paper/control": ("optical_flow", "failed")}


@pytest.fixture
def regression(tmp_path, monkeypatch):
    """A function that runs the session and returns it. `gates` has a metric and its status by report, or None for a
    comparison that crashes. Other students pass, and other controls fail."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("CI", raising=False)

    def run_session(gates, *arguments, has_weights=True):
        def run(*words, **_):
            if "tests.support.trained_weights" in words and not has_weights:
                raise CommandFailed
            if words[1] == "compare":
                file = Path(words[-1].removeprefix("--json="))
                report = file.relative_to(OUT).with_suffix("").as_posix()
                if gate := (CONTROLS | gates).get(report, ("sharpness", "passed")):
                    metric, status = gate
                    file.parent.mkdir(parents=True, exist_ok=True)
                    file.write_text(json.dumps({"verdict": status, "outcomes": [{"metric": metric, "status": status}]}))
            return True

        session = Mock(posargs=list(arguments), run=Mock(side_effect=run), create_tmp=lambda: tmp_path)
        runpy.run_path(str(ROOT / "noxfile.py"))["regression"](session)
        return session

    return run_session


def test_each_comparison_gets_a_line_and_undecided_is_not_passed(regression, capsys):
    regression({"paper/diversity": ("lpips", "undecided")}).error.assert_not_called()
    lines = dict(line.split(": ") for line in capsys.readouterr().out.splitlines())
    assert list(lines) == [str(OUT / report) for report in (*BY_BASELINES, *BY_PAPER_METRICS, *CONTROLS)]
    assert lines[str(OUT / "paper/diversity")] == "undecided; lpips undecided"
    assert lines[str(OUT / "paper/motion")] == "passed"


def test_the_papers_metrics_are_judged_against_the_teacher_by_the_default_gates(regression):
    commands = [call.args for call in regression({}).run.call_args_list]
    for name, teacher, student in ("motion", "sprites-teacher", "sprites"), ("pans-diversity", "pans", "pans-phased"):
        out = OUT / "paper" / name
        files = f"--markdown={out}.md", f"--html={out}.html", f"--junit={out}.xml", f"--json={out}.json"
        assert ("pdmd", "compare", out / teacher, out / student, *files) in commands


@pytest.mark.parametrize(
    ("report", "gate"),
    [
        *((report, ("sharpness", "failed")) for report in (*BY_BASELINES, *BY_PAPER_METRICS, *CONTROLS)),
        ("paper/control", ("optical_flow", "undecided")),
    ],
)
def test_a_student_must_not_fail_and_a_control_must_fail_on_flow(report, gate, regression):
    assert str(OUT / report) in regression({report: gate}).error.call_args.args[0]


def test_a_crash_fails_although_an_earlier_verdict_is_there(regression):
    regression({}, "--pans").error.assert_not_called()
    assert "not comparable" in regression({"pans/regression": None}, "--pans", "--resume").error.call_args.args[0]


@pytest.mark.parametrize("ci", ["", "true"])
def test_without_weights_it_warns_and_only_ci_fails(ci, regression, monkeypatch):
    monkeypatch.setenv("CI", ci)
    session = regression({}, has_weights=False)
    session.warn.assert_called_once()
    assert session.error.called == bool(ci)
    regression({}, "--pans", has_weights=False).error.assert_not_called()
