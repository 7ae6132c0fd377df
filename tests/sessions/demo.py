"""Distils the built-in teacher with a short recipe of Phased DMD, and judges the student's motion as CI would."""

import argparse
import json
import sys
from pathlib import Path

from tests.sessions.commands import OFFLINE, VERDICTS, pdmd, report_options, split_settings, train

#: The demo's suites, each with its folder and a batch size that divides its number of samples. Large batches are
#: faster for the built-in model.
SUITES = {"motion": (Path("bench/demo"), 20), "diversity": (Path("bench/demo/diversity"), 24)}
#: The steps times the batch of the recipe `sprites`.
DEFAULT_TRAINING_SAMPLES = 320 * 16


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(allow_abbrev=False, add_help=False)
    parser.add_argument("--all-methods", action="store_true")
    parser.add_argument("--diversity", action="store_true")
    settings, others = split_settings(arguments)
    chosen, for_bench = parser.parse_known_args(others)

    runs = {"phased": Path("runs/demo")}
    if chosen.all_methods:
        runs |= {method: Path(f"runs/demo-{method}") for method in ("sgts", "dmd")}
    for method, run in runs.items():
        # The benchmark takes the place of validation.
        options = [f"--method={method}", "--teacher=sprites", "--recipe=sprites-short", "--set=probe_every=0"]
        train(run, "bench/demo", options, settings)

    if chosen.diversity:
        measure("diversity", list(runs.values()), for_bench)
    measure("motion", list(runs.values()), for_bench)
    if short := [run.name for run in runs.values() if has_short_recipe(run)]:
        print(f"Trained with a short recipe, not pdmd's default: {', '.join(short)}", flush=True)


def measure(suite: str, runs: list[Path], arguments: list[str]) -> None:
    """Benchmark the students, their teacher and the undistilled baseline, and write the reports of a CI job."""
    folder, batch_size = SUITES[suite]
    # At 4 NFE, four steps without CFG follow the prompts better than two steps with it.
    rows = [*(f"--model={run}" for run in runs), "--untrained-calls=4", "--untrained-solver=unguided"]
    options = [f"--suite={suite}", *rows, f"--out={folder}", f"--batch-size={batch_size}", "--report-only"]
    options += ["--seeds=1"] if suite == "motion" else []  # further seeds would take several times as long
    pdmd("bench", *options, *arguments, env={} if "--fetch" in arguments else OFFLINE)
    files = report_options(folder / "regression")
    pdmd("compare", folder / "sprites", folder / "demo", *files, codes=VERDICTS, silent=True)


def has_short_recipe(run: Path) -> bool:
    """Whether a run trains on fewer samples than the default."""
    config = json.loads((run / "config.json").read_text(encoding="utf-8"))["config"]
    return bool(config["generator_steps"] * config["batch"] < DEFAULT_TRAINING_SAMPLES)


if __name__ == "__main__":
    main(sys.argv[1:])
