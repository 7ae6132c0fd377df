"""What published fast models keep of their bases: the figures in reports/real.

    python -m tests.scripts.real_students SAMPLES WORK --lpips FILE

SAMPLES has a folder SET/base and a folder SET/MODEL for each line of reports/real/labels.csv; sources.csv names their
repositories. WORK gets the results, `measured.csv` and `values.jsonl`. A stopped run continues from the cached scores.
"""

import argparse
import csv
import json
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

import pdmd
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.render.record.rows import rows_of
from pdmd.benchmark.render.wording.headline import headline_of

REPORT = Path(__file__).parents[2] / "reports" / "real"
DOLLAR = "dollar-seeds"
#: The sets of prompts in a PairedValues, by their keys in the stored values.
FLAGS = {"creeping": "nearly_still", "moving_visibly": "moving_visibly"}


def compared(samples: Path, model: str, out: Path, **settings: Any) -> Comparison:
    comparison = pdmd.compare(samples / "base", samples / model, out=out, downscale=True, quiet=True, **settings)
    assert isinstance(comparison, Comparison)
    return comparison


def measured_row(comparison: Comparison) -> dict[str, Any]:
    """The verdict, and each change with its interval, as `pdmd compare` prints them."""
    row = {"prompts": len(comparison.results.readable[1]), "verdict": comparison.verdict}
    row["headline"] = str(headline_of(comparison))
    return row | {line.title: line.cells[3] for line in rows_of(comparison)}


def stored_values(comparison: Comparison) -> list[dict[str, Any]]:
    """The arguments of each metric's PairedValues, from which the gates can be decided without the samples."""
    stored = []
    for paired in align(comparison.results.base.path, comparison.results.student.path).values:
        arrays = {"base": paired.base, "student": paired.student, "contrast_gain": paired.contrast_gain}
        entry: dict[str, Any] = {"metric": paired.metric, "direction": paired.direction}
        entry |= {name: [float(f"{x:.5g}") for x in array] for name, array in arrays.items() if array is not None}
        for key, name in FLAGS.items():
            entry[key] = [number for number, prompt in enumerate(paired.ids) if prompt in getattr(paired, name)]
        stored.append(entry)
    return stored


def paired_values(entry: dict[str, Any]) -> PairedValues:
    """The inverse of `stored_values`, for one metric."""
    arrays = {name: np.array(entry[name]) for name in ("base", "student", "contrast_gain") if name in entry}
    flags = {name: frozenset(map(str, entry[key])) for key, name in FLAGS.items()}
    ids = tuple(map(str, range(len(entry["base"]))))
    return PairedValues(entry["metric"], entry["direction"], ids=ids, **arrays, **flags)


def main(samples: Path, work: Path, lpips: Path) -> None:
    weights, rows, lines = {"lpips_trunk": lpips}, [], []
    with (REPORT / "labels.csv").open(encoding="utf-8") as file:
        labels = list(csv.DictReader(file))
    for label in labels:
        name, model = label["set"], label["model"]
        comparison = compared(samples / name, model, work / name / model, weights=weights)
        rows.append({"set": name, "model": model} | measured_row(comparison))
        if name == DOLLAR:
            settings = {"weights": weights, "suite": "diversity", "clips": True}
            diversity = compared(samples / name, model, work / name / f"{model}-diversity", **settings)
            rows[-1]["LPIPS"] = measured_row(diversity)["LPIPS"]
            rows[-1]["LPIPS of the base"] = rows_of(diversity)[0].cells[1]
        entry = {"name": f"{name}/{model}", "suite": comparison.suite, "values": stored_values(comparison)}
        entry["statuses"] = {outcome.metric: outcome.status for outcome in comparison.outcomes if outcome.rows}
        lines.append(json.dumps(entry, separators=(",", ":")) + "\n")
        print(f"{name}/{model}: {label['label']}, {rows[-1]['headline']}", flush=True)
    pd.DataFrame(rows).to_csv(work / "measured.csv", index=False)
    (work / "values.jsonl").write_text("".join(lines), encoding="utf-8")
    counted = pd.DataFrame(labels).assign(verdict=[row["verdict"] for row in rows])
    print(pd.crosstab([counted.half, counted.label], counted.verdict))


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("samples", type=Path)
    parser.add_argument("work", type=Path)
    parser.add_argument("--lpips", type=Path, required=True)
    main(**vars(parser.parse_args()))
