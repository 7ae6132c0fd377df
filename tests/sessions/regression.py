"""Trains the default students, and fails unless each passes against its baseline and each control fails."""

import argparse
import json
import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from tests.sessions.commands import VERDICTS, CommandFailed, log, pdmd, report_options, run, split_settings, train

#: The accepted results of the default students, each with the gates for a retraining.
BASELINES = Path("reports/baselines")
#: RAFT takes seconds for a clip on a CPU, so it is limited to this number of prompts, by teacher.
RAFT_PROMPTS = {"sprites": 64, "pans": 32}
PAPER_METRICS = "optical_flow", "dynamic_degree", "lpips", "dinov3_similarity"
#: The options that measure a model of `pans` as its baselines were measured, by the baseline's name.
PANS_OPTIONS = {
    "pans": ["--suite=motion", "--flow=dis-2"],  # also where RAFT's weights are cached
    "pans-diversity": ["--suite=diversity", "--clips", "--weights=lpips_trunk=timm/vgg16.tv_in1k"],
}
#: A control has to fail the gate of one of these metrics.
CONTROLLED_METRICS = "optical_flow", "optical_flow_dis", "lpips"
#: The JSON of `pdmd compare`, by the path of its reports without their endings.
Comparisons = dict[Path, dict[str, Any]]


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser("nox -s regression --", allow_abbrev=False)
    parser.add_argument("--pans", action="store_true")
    parser.add_argument("--resume", action="store_true")
    settings, others = split_settings(arguments)
    chosen = parser.parse_args(others)
    runs, out = Path("runs/regression"), Path("bench/regression")
    pans_run, sgts_run, pans_out = runs / "pans-phased", runs / "pans-sgts", out / "pans"
    if not chosen.resume:
        for folder in (pans_run, sgts_run, pans_out) if chosen.pans else (runs, out):
            shutil.rmtree(folder, ignore_errors=True)

    pans_settings = settings if chosen.pans else []
    pdmd("train", "--method=phased", "--teacher=pans", *pans_settings, f"--out={pans_run}", "--resume")
    students = judge_on_pans(pans_run, "pans", pans_out / "regression")
    students |= judge_on_pans(pans_run, "pans-diversity", pans_out / "diversity")
    pdmd("train", "--method=sgts", "--teacher=pans", f"--out={sgts_run}", "--resume")
    controls = judge_on_pans(sgts_run, "pans", pans_out / "control-motion")
    controls |= judge_on_pans("tests/sessions/collapsed.py:make", "pans-diversity", pans_out / "control-diversity")
    if chosen.pans:
        conclude(students, {}, controls, lacks_weights=False)
        return

    students |= regress_sprites(runs, out, settings)
    trials: Comparisons = {}
    has_weights = fetch_paper_weights()
    if has_weights:
        for suite in "motion", "diversity":
            trials |= compare_by_paper_metrics("sprites", runs / "sprites", suite, out / "paper" / suite)
            trials |= compare_by_paper_metrics("pans", pans_run, suite, out / "paper" / f"pans-{suite}")
        controls |= compare_by_paper_metrics("pans", sgts_run, "motion", out / "paper" / "control")
    conclude(students, trials, controls, lacks_weights=not has_weights)


def fetch_paper_weights() -> bool:
    """Download the weights of the paper's metrics into their caches. Returns whether all arrived."""
    with tempfile.TemporaryDirectory() as links:
        try:
            run([sys.executable, "-m", "tests.support.trained_weights", links], env={})
        except CommandFailed:
            return False
    return True


def compare(base: Path, student: Path, report: Path, *options: str) -> Comparisons:
    """Compare two results. Prints the table, and writes `report` in each format."""
    json_file = Path(f"{report}.json")
    json_file.unlink(missing_ok=True)  # a resumed session must not read an earlier verdict
    try:
        pdmd("compare", base, student, *options, *report_options(report), codes=VERDICTS)
        return {report: json.loads(json_file.read_text(encoding="utf-8"))}
    except CommandFailed, FileNotFoundError:
        return {report: {"verdict": "not comparable", "outcomes": []}}


def compare_with_baseline(name: str, result: Path, report: Path) -> Comparisons:
    return compare(BASELINES / name, result, report, f"--gates={BASELINES / name / 'gates.toml'}")


def judge_on_pans(model: Path | str, baseline: str, report: Path) -> Comparisons:
    """Measure a model with as many seeds as its verdict against a baseline needs, as a user's CI job does."""
    out = report.with_name(baseline)
    judging = [f"--base={BASELINES / baseline}", f"--gates={BASELINES / baseline / 'gates.toml'}", "--report-only"]
    pdmd("bench", *PANS_OPTIONS[baseline], f"--model={model}", f"--out={out}", *judging, "--quiet", env={})
    return compare_with_baseline(baseline, out / Path(model).name.replace(".py:", "-"), report)


def regress_sprites(runs: Path, out: Path, settings: list[str]) -> Comparisons:
    """Train the default students of both `sprites` teachers, and compare each suite with its baseline."""
    comparisons: Comparisons = {}
    for teacher, suites in {"sprites": ["diversity", "motion"], "sprites-i2v": ["motion-i2v"]}.items():
        train(runs / teacher, out, ["--method=phased", f"--teacher={teacher}"], settings)
        options = [f"--model={runs / teacher}", f"--out={out}", "--flow=dis-1", "--quiet"]
        pdmd("bench", "--suite=all", *options)
        for suite in suites:
            comparisons |= compare_with_baseline(suite, out / suite / teacher, out / suite)
    return comparisons


def compare_by_paper_metrics(teacher: str, run: Path, suite: str, out: Path) -> Comparisons:
    """Measure a student and its teacher with the cached weights, and compare them by the default gates."""
    options = [f"--suite={suite}", f"--model={run}", f"--limit={RAFT_PROMPTS[teacher]}", f"--out={out}"]
    pdmd("bench", *options, "--with-teacher", "--report-only", "--quiet")
    base = f"{teacher}-teacher" if run.name == teacher else teacher  # as `pdmd bench` names it
    return compare(out / base, out / run.name, out)


def conclude(students: Comparisons, trials: Comparisons, controls: Comparisons, lacks_weights: bool) -> None:
    """Print a line for each comparison. The program fails unless all `students` pass and all `controls` fail.

    The `trials` have too few samples for a pass, since RAFT is slow on a CPU. They only must not fail.
    """
    problems = []
    for report, comparison in (students | trials | controls).items():
        verdict = comparison["verdict"]
        gates = {gate["metric"]: gate["status"] for gate in comparison["outcomes"] if gate["status"] != "not measured"}
        named = [f"{name} {status}" for name, status in gates.items() if name in PAPER_METRICS or status != "passed"]
        if report in controls:
            if "failed" not in map(gates.get, CONTROLLED_METRICS):
                problems.append(f"the control {report} has failed neither on optical flow nor on LPIPS")
            verdict += " (a control, which has to fail)"
        elif verdict != "passed" and not (report in trials and verdict == "undecided"):
            problems.append(f"{report}: {verdict}")
        print(f"{report}: {verdict}", *named, sep="; ", flush=True)
    if lacks_weights:
        log("the paper's metrics were not measured, since their weights cannot be fetched")
        problems += ["CI must not skip the paper's metrics"] if os.environ.get("CI") else []
    if problems:
        sys.exit("; ".join(problems))


if __name__ == "__main__":
    main(sys.argv[1:])
