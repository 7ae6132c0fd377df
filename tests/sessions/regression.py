"""Trains the default students, and fails if one is worse than its baseline or its teacher."""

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
#: The JSON of `pdmd compare`, by the path of its reports without their endings.
Comparisons = dict[Path, dict[str, Any]]


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser("nox -s regression --", allow_abbrev=False)
    parser.add_argument("--pans", action="store_true")
    parser.add_argument("--resume", action="store_true")
    settings, others = split_settings(arguments)
    chosen = parser.parse_args(others)
    runs, out = Path("runs/regression"), Path("bench/regression")
    pans_run, pans_out = runs / "pans-phased", out / "pans"
    if not chosen.resume:
        for folder in (pans_run, pans_out) if chosen.pans else (runs, out):
            shutil.rmtree(folder, ignore_errors=True)

    students = regress_pans(pans_run, pans_out, settings if chosen.pans else [])
    if chosen.pans:
        conclude(students, {}, lacks_weights=False)
        return
    students |= regress_sprites(runs, out, settings)
    controls = regress_control(runs / "pans-sgts", out / "control")
    has_weights = fetch_paper_weights()
    if has_weights:
        for suite in "motion", "diversity":
            students |= compare_by_paper_metrics("sprites", runs / "sprites", suite, out / "paper" / suite)
            students |= compare_by_paper_metrics("pans", pans_run, suite, out / "paper" / f"pans-{suite}")
        controls |= compare_by_paper_metrics("pans", runs / "pans-sgts", "motion", out / "paper" / "control")
    conclude(students, controls, lacks_weights=not has_weights)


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
    """These gates are so narrow that a sound student from another processor may be undecided (reports/gates)."""
    gates = f"--gates={BASELINES / name / 'gates.toml'}"
    return compare(BASELINES / name, result, report, gates, "--allow-undecided")


def regress_pans(run: Path, out: Path, settings: list[str]) -> Comparisons:
    """Train the default student of `pans`, and compare its motion with its baseline."""
    pdmd("train", "--method=phased", "--teacher=pans", *settings, f"--out={run}", "--resume")
    options = [f"--model={run}", f"--out={out}", "--flow=dis-2", "--quiet"]  # also where RAFT's weights are cached
    pdmd("bench", "--suite=motion", *options)
    return compare_with_baseline("pans", out / run.name, out / "regression")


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


def regress_control(run: Path, out: Path) -> Comparisons:
    """Train a student that really loses its motion, SGTS on `pans`, and compare it with its teacher by DIS."""
    pdmd("train", "--teacher=pans", "--method=sgts", f"--out={run}", "--resume")
    options = [f"--model={run}", f"--out={out}", "--with-teacher", "--flow=dis-2", "--report-only", "--quiet"]
    pdmd("bench", "--suite=motion", *options)
    return compare(out / "pans", out / run.name, out / "comparison")


def compare_by_paper_metrics(teacher: str, run: Path, suite: str, out: Path) -> Comparisons:
    """Measure a student and its teacher with the cached weights, and compare them by the default gates."""
    options = [f"--suite={suite}", f"--model={run}", f"--limit={RAFT_PROMPTS[teacher]}", f"--out={out}"]
    pdmd("bench", *options, "--with-teacher", "--report-only", "--quiet")
    base = f"{teacher}-teacher" if run.name == teacher else teacher  # as `pdmd bench` names it
    return compare(out / base, out / run.name, out)


def conclude(students: Comparisons, controls: Comparisons, lacks_weights: bool) -> None:
    """Print a line for each comparison. The program fails if a student fails, or a control's gate of flow does not."""
    problems = []
    for report, comparison in (students | controls).items():
        verdict = comparison["verdict"]
        gates = {gate["metric"]: gate["status"] for gate in comparison["outcomes"] if gate["status"] != "not measured"}
        named = [f"{name} {status}" for name, status in gates.items() if name in PAPER_METRICS or status != "passed"]
        if report in controls:
            if gates.get("optical_flow", gates.get("optical_flow_dis")) != "failed":
                problems.append(f"the control {report} has not failed on optical flow, so SGTS or the gate has changed")
            verdict += " (a control, which has to fail)"
        elif verdict not in ("passed", "undecided"):
            problems.append(f"{report}: {verdict}")
        print(f"{report}: {verdict}", *named, sep="; ", flush=True)
    if lacks_weights:
        log("the paper's metrics were not measured, since their weights cannot be fetched")
        problems += ["CI must not skip the paper's metrics"] if os.environ.get("CI") else []
    if problems:
        sys.exit("; ".join(problems))


if __name__ == "__main__":
    main(sys.argv[1:])
