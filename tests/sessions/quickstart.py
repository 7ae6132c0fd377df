"""The paper's result in minutes: on the toy `pans`, Phased DMD keeps more motion than SGTS, which fails its gate."""

import json
import subprocess
import sys
import textwrap
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.sessions.commands import OFFLINE, VERDICTS, pdmd, run, split_settings

RUNS, OUT = Path("runs/quickstart"), Path("bench/quickstart")
#: The students, by their method.
STUDENTS = {"sgts": "SGTS", "phased": "Phased DMD"}
#: What the study on the length of training adds to the quickstart's result.
EARLY_SGTS = (
    "That lead depends on the length of training: SGTS loses motion as it trains, and if it is tuned and stopped "
    "early, it keeps as much motion as Phased DMD (reports/paper/length.md)."
)


def main(arguments: list[str]) -> None:
    settings, for_bench = split_settings(arguments)
    train_side_by_side(settings)
    measure(for_bench)
    print_result()


def train_side_by_side(settings: list[str]) -> None:
    """Train SGTS and Phased DMD on `pans`, each on one core. The recipe gives both the same training compute. Only
    Phased DMD shows its progress."""
    settings = ["--set=probe_every=0", *settings]  # the benchmark takes the place of validation

    def train_student(method: str, silent: bool) -> None:
        options = [f"--method={method}", "--teacher=pans", *settings, f"--out={RUNS / method}", "--resume"]
        pdmd("train", *options, env=OFFLINE | {"OMP_NUM_THREADS": "1"}, silent=silent)

    with ThreadPoolExecutor() as pool:
        sgts = pool.submit(train_student, "sgts", silent=True)
        train_student("phased", silent=False)
        sgts.result()


def measure(arguments: list[str]) -> None:
    """Measure the motion of the teacher and both students, with these further arguments of `pdmd bench`."""
    wants_raft = any(argument.startswith(("--fetch", "--weights")) for argument in arguments)
    has_seeds = any(argument.startswith("--seeds") for argument in arguments)
    options = ["--suite=motion", "--with-teacher", *(f"--model={RUNS / method}" for method in STUDENTS), f"--out={OUT}"]
    if not wants_raft:
        options.append("--flow=dis-3")  # also where RAFT's weights are cached
    elif not has_seeds:
        options.append("--seeds=1")  # RAFT would take hours for more clips
    options += ["--batch-size=55", "--report-only", *arguments]  # large batches are faster for the built-in model
    # Only the progress is shown. The table is in the report.
    run(["pdmd", "bench", *options], {} if wants_raft else OFFLINE, stdout=subprocess.DEVNULL)


def print_result() -> None:
    """Gate both students, compare them with each other, and print the result."""
    gated = {method: compare_quietly(OUT / "pans", OUT / method, method) for method in STUDENTS}
    lead = compare_quietly(OUT / "sgts", OUT / "phased", "phased-against-sgts")
    by_raft = any(change["metric"] == "optical_flow" for change in lead["changes"])
    estimator = "RAFT" if by_raft else "OpenCV's DIS"
    lines = ["", f"Motion against the teacher's, by {estimator}:"]
    for method, title in STUDENTS.items():
        lines += verdict_lines(title, gated[method])
    if gated["phased"]["verdict"] == "undecided":
        lines.append("These clips are too few to show that Phased DMD stays within its gates.")
    lines += ["", "This is a toy, made to show the paper's effect; see docs/methods.md#findings."]
    lines.append("SGTS loses less with fake_samples=finished, as in the authors' trainer.")
    lines += [f"Open {OUT / 'report.html'} to see the clips.", "", *textwrap.wrap(claim_line(lead), 80)]
    print(*lines, sep="\n", flush=True)


def compare_quietly(base: Path, student: Path, name: str) -> dict[str, Any]:
    """Compare two results as a CI job would, into NAME.json and NAME.xml beside them. Returns the JSON."""
    json_file = student.parent / f"{name}.json"
    files = [f"--json={json_file}", f"--junit={json_file.with_suffix('.xml')}"]
    pdmd("compare", base, student, *files, codes=VERDICTS, silent=True)
    return dict(json.loads(json_file.read_text(encoding="utf-8")))


def motion_kept(comparison: dict[str, Any]) -> dict[str, float] | None:
    """The student's mean flow as a `share` of the base's, from `low` to `high`. None if it could not be compared."""
    flows = [change for change in comparison["changes"] if change["metric"] in ("optical_flow", "optical_flow_dis")]
    return flows[0]["kept"] if flows else None


def verdict_lines(student: str, comparison: dict[str, Any]) -> list[str]:
    """A student's exit code, and the headline that the report's page opens with."""
    headline = textwrap.wrap(comparison["summary"][0], 80, initial_indent=" " * 4, subsequent_indent=" " * 4)
    return [f"  {student} gets exit code {int(not comparison['passed'])} in CI:", *headline]


def claim_line(phased_against_sgts: dict[str, Any]) -> str:
    """The paper's claim, as far as the comparison of the two students shows it."""
    kept = motion_kept(phased_against_sgts)
    if kept is None:
        return "The motion of the two students could not be compared."
    figure = f"keeps {kept['share']:.2f} times as much motion as SGTS ({kept['low']:.2f} to {kept['high']:.2f})."
    if kept["low"] > 1:
        return f"After equal training, Phased DMD {figure} {EARLY_SGTS}"
    return f"The paper's claim is not shown here: Phased DMD {figure}"


if __name__ == "__main__":
    main(sys.argv[1:])
