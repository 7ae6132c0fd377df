"""Train and benchmark each model, and count its verdict against the truth."""

import argparse
import json
import shutil
import tarfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pandas as pd

import pdmd
from tests.scripts.verdicts import truth
from tests.scripts.verdicts.models import HALVES, Model, models_of

#: The suite of each world, and the numbers of seeds that are tried in turn while the verdict is undecided.
SUITES = {"digits": ("diversity", [8]), "pans": ("motion", [1, 2, 4, 8]), "sprites": ("motion", [1])}
VALUES = Path(__file__).parents[3] / "reports" / "gates" / "values.tar.xz"
DIGIT_PROMPTS = [str(number % 10) for number in range(21)]


def result_of(model: Model, seeds: int, work: Path) -> Path:
    """The folder of a model's result with this many seeds. It is a copy, because more seeds replace the original."""
    folder = work / "results" / f"{seeds}-seeds" / model.name
    if not folder.exists():
        suite, prompts = SUITES[model.world][0], DIGIT_PROMPTS if model.world == "digits" else None
        settings = {"prompts": prompts, "seeds": seeds, "batch_size": 20, "quiet": True, "reports": False}
        (result,) = pdmd.bench(suite, [model.load(work)], work / "bench", **settings)
        shutil.copytree(result.parent, folder, ignore=shutil.ignore_patterns("media"))
    return folder


def true_losses(model: Model, work: Path) -> dict[str, float]:
    if model.world == "sprites":
        return truth.losses_on_sprites(result_of(model.teacher, 1, work), result_of(model, 1, work))
    file = work / "truth" / f"{model.name}.json"
    if not file.exists():
        measure = {"digits": truth.losses_on_digits, "pans": truth.losses_on_pans}[model.world]
        file.parent.mkdir(exist_ok=True)
        file.write_text(json.dumps(measure(model.teacher.load(work), model.load(work))))
    return json.loads(file.read_text())


def row_of(model: Model, work: Path) -> dict[str, Any]:
    """The truth, the verdict with the suite's own seeds, and the last verdict. Further seeds are slow, so only
    the sound and broken models of the held-out half get them."""
    losses = true_losses(model, work)
    row = {"model": model.name, "half": HALVES[model.half], "truth": truth.label(losses)}
    for seeds in SUITES[model.world][1]:
        comparison = pdmd.compare(result_of(model.teacher, seeds, work), result_of(model, seeds, work), quiet=True)
        row.setdefault("first_verdict", comparison.verdict)
        if comparison.verdict != "undecided" or row["truth"] == truth.BORDERLINE or model.half == 0:
            break
    return row | {"verdict": comparison.verdict, "seeds": seeds, "failed": " ".join(comparison.failed)} | losses


def pack(work: Path) -> None:
    """Save the results and the truth, from which the verdicts can be counted again without any model."""
    with tarfile.open(work / VALUES.name, "w:xz") as archive:
        for file in sorted([*work.glob("truth/*.json"), *work.glob("results/*/*/*")]):
            if file.suffix in (".json", ".csv"):
                archive.add(file, file.relative_to(work))


def main(work: Path, worlds: Sequence[str], retrain: bool) -> None:
    work.mkdir(parents=True, exist_ok=True)
    if not retrain:
        with tarfile.open(VALUES) as archive:
            archive.extractall(work, filter="data")
    rows = []
    for world in worlds:
        for model in models_of(world):
            rows.append(row_of(model, work))
            print(f"{model.name}: {rows[-1]['truth']}, {rows[-1]['verdict']}", flush=True)
    table = pd.DataFrame(rows).round(3)
    table.to_csv(work / "verdicts.csv", index=False)
    if retrain:
        pack(work)
    for column in "first_verdict", "verdict":
        print(f"\n{pd.crosstab([table.half, table.truth], table[column])}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("work", type=Path)
    parser.add_argument("worlds", nargs="*", default=list(SUITES))
    parser.add_argument("--retrain", action="store_true")
    arguments = parser.parse_args()
    main(arguments.work.resolve(), arguments.worlds, arguments.retrain)
