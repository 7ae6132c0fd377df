"""What `nox -s regression` compares, prints and fails for. Its commands are replaced by given verdicts."""

import json
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from pdmd.benchmark.judging.gate_files import read_gates
from pdmd.benchmark.metrics.table import name_by_dis
from pdmd.benchmark.results.saved import read_saved
from tests.sessions.regression import main

OUT = Path("bench/regression")
COMMITTED_GATES = sorted(Path(__file__).parents[2].glob("reports/baselines/*/gates.toml"))
BY_BASELINES = ["pans/regression", "pans/diversity", "diversity", "motion", "motion-i2v"]
BY_PAPER_METRICS = ["paper/motion", "paper/pans-motion", "paper/diversity", "paper/pans-diversity"]
CONTROLS = {
    "pans/control-motion": ("optical_flow_dis", "failed"),
    "pans/control-diversity": ("lpips", "failed"),
    "paper/control": ("optical_flow", "failed"),
}


@pytest.fixture
def regression(tmp_path, monkeypatch):
    """A function that runs the program and returns its commands. `gates` has a metric and its status by report, or None
    for a comparison that crashes. Other students pass, and other controls fail."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("CI", raising=False)

    def run_program(gates, *arguments, has_weights=True):
        commands = []

        def run(words, **_):
            commands.append(tuple(words))
            if words[1] == "compare":
                file = Path(words[-1].removeprefix("--json="))
                report = file.relative_to(OUT).with_suffix("").as_posix()
                if gate := (CONTROLS | gates).get(report, ("sharpness", "passed")):
                    metric, status = gate
                    file.parent.mkdir(parents=True, exist_ok=True)
                    file.write_text(json.dumps({"verdict": status, "outcomes": [{"metric": metric, "status": status}]}))
            fails = "tests.support.trained_weights" in words and not has_weights
            return CompletedProcess(words, int(fails))

        monkeypatch.setattr("subprocess.run", run)
        main(list(arguments))
        return commands

    return run_program


def test_each_comparison_gets_a_line_and_undecided_is_not_passed(regression, capsys):
    regression({"paper/diversity": ("lpips", "undecided")})
    lines = dict(line.split(": ") for line in capsys.readouterr().out.splitlines())
    assert list(lines) == [str(OUT / report) for report in (*BY_BASELINES, *BY_PAPER_METRICS, *CONTROLS)]
    assert lines[str(OUT / "paper/diversity")] == "undecided; lpips undecided"
    assert lines[str(OUT / "paper/motion")] == "passed"


def test_the_papers_metrics_are_judged_against_the_teacher_by_the_default_gates(regression):
    commands = regression({})
    for name, teacher, student in ("motion", "sprites-teacher", "sprites"), ("pans-diversity", "pans", "pans-phased"):
        out = OUT / "paper" / name
        files = f"--markdown={out}.md", f"--html={out}.html", f"--junit={out}.xml", f"--json={out}.json"
        assert ("pdmd", "compare", out / teacher, out / student, *files) in commands


@pytest.mark.parametrize(
    ("report", "gate"),
    [
        *((report, ("sharpness", "failed")) for report in (*BY_BASELINES, *BY_PAPER_METRICS, *CONTROLS)),
        *((report, ("sharpness", "undecided")) for report in BY_BASELINES),
        *((report, (metric, "undecided")) for report, (metric, _) in CONTROLS.items()),
    ],
)
def test_a_student_must_pass_and_a_control_must_fail_its_own_gate(report, gate, regression):
    with pytest.raises(SystemExit) as failure:
        regression({report: gate})
    assert str(OUT / report) in failure.value.code


def test_a_crash_fails_although_an_earlier_verdict_is_there(regression):
    regression({}, "--pans")
    with pytest.raises(SystemExit, match="not comparable"):
        regression({"pans/regression": None}, "--pans", "--resume")


def test_without_weights_it_warns_and_only_ci_fails(regression, monkeypatch, capsys):
    regression({}, has_weights=False)
    assert "the paper's metrics were not measured" in capsys.readouterr().err
    monkeypatch.setenv("CI", "true")
    with pytest.raises(SystemExit, match="CI must not skip"):
        regression({}, has_weights=False)
    regression({}, "--pans", has_weights=False)


@pytest.mark.parametrize(
    "file", sorted(Path(__file__).parents[2].glob("reports/baselines/*/gates.toml")), ids=lambda file: file.parent.name
)
def test_each_committed_gate_has_its_baselines_values(file):
    baseline = read_saved(file.parent)
    for gate in read_gates(file).gates:
        assert baseline.has(gate.metric) or baseline.has(name_by_dis(gate.metric)), gate.metric
