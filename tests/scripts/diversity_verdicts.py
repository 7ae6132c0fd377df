"""How often the verdict on the suite `diversity` is right, and how many images it takes: the table in reports/gates.

    python -m tests.scripts.diversity_verdicts [--runs N]
    python -m tests.scripts.diversity_verdicts --measure NAME BASE STUDENT    # prints the rows of a set for seeds.csv

Prompts and seeds scatter as in published images (reports/real/seeds.csv). A diversity belongs to several images, so an
image's part in it is the jackknife's pseudo-value. Each of 21 simulated prompts takes the two models' values of a real
prompt, and each of its groups adds the mean deviation of eight real images. The models are made equal on these prompts,
and one metric then gets a known loss. pdmd's default gates judge the groups round by round.
"""

import argparse
import csv
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path

import numpy as np

from pdmd.benchmark.judge import for_round
from pdmd.benchmark.judging.align.pair_metrics import pair_all
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.checks import UNDECIDED
from pdmd.benchmark.judging.gate_files import Gates, default_gates
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.metrics.table import PICTURES_ALIKE, SHARPNESS, spec
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.results.provenance import commit_text
from pdmd.benchmark.results.saved import key_of
from pdmd.benchmark.samples.manifest import grouped
from pdmd.benchmark.samples.rounds import Round, most_seeds, rounds_of
from pdmd.benchmark.samples.seed_groups import GROUP_SEEDS
from pdmd.benchmark.suites import DIVERSITY
from tests.scripts.motion_verdicts import (
    MARGINS,
    REAL,
    RUNS,
    RUNS_OF_A_SUITE,
    STUDENT,
    Scatter,
    cell_of,
    mirrored,
    paired,
    quick_subsets,
    status_of_gates,
)

PROMPTS = 21
LOSING = "lpips", "seeds_alike"  # the metrics that get the loss, one at a time
OVER_PROMPTS = PICTURES_ALIKE, "content", "prompts_alike"  # they compare prompts, and have no interval over seeds
#: The rows of the default gates that share the errors. Sharpness has two, and four metrics have no published values.
ROWS = 11


def pseudo_values(base: Path, student: Path) -> Iterator[tuple[str, str, float, float]]:
    """Yield the metric, the prompt, and the base's and the student's pseudo-value for each pair of images."""
    results = align(base, student).results
    rows_by_prompt = grouped(results.ledger.rows("lpips")[1].values(), lambda row: row["id"])
    whole = {values.metric: values for values in pair_all(results)}
    for prompt, rows in rows_by_prompt.items():
        without_one = []
        for row in rows:
            others = set(map(key_of, results.student.items)) - {key_of(row)}
            reduced = pair_all(replace(results, student=results.student.with_keys(others)))
            without_one.append({values.metric: _sides(values, prompt) for values in reduced})
        for metric, values in whole.items():
            estimates = np.array([by_metric[metric] for by_metric in without_one])
            for sides in _sides(values, prompt) + (len(rows) - 1) * (estimates.mean(axis=0) - estimates):
                yield metric, prompt, *sides.round(5).tolist()


def _sides(values: PairedValues, prompt: str) -> np.ndarray:
    index = values.ids.index(prompt)
    sides = np.array([values.base[index], values.student[index]])
    return np.log(sides) if values.metric == SHARPNESS else sides


def read_scatters() -> dict[str, dict[str, Scatter]]:
    """Return how each metric scatters, by the name of the set. Sharpness scatters as a logarithm."""
    with (REAL / "seeds.csv").open(encoding="utf-8") as file:
        by_metric = grouped(csv.DictReader(file), lambda row: (row["set"], row["metric"]))
    scatters: dict[str, dict[str, Scatter]] = {}
    for (name, metric), rows in by_metric.items():
        values = np.array([[row["base"], row["student"]] for row in rows], float)
        scatters.setdefault(name, {})[metric] = Scatter.of(values, np.array([row["prompt"] for row in rows]))
    return scatters


def equal_suite(scatter: Scatter, rng: np.random.Generator) -> np.ndarray:
    """Return every image that each prompt can have (PROMPTS, images, 2). The last prompt has no mirror image."""
    # Mirroring turns the published loss into a loss in half of the prompts and a gain in the others, so it goes first.
    centred = replace(scatter, means=scatter.means - np.diff(scatter.means).mean() * STUDENT)
    suite = centred.suite(rng, PROMPTS)
    return np.concatenate([mirrored(suite), suite[-1:] - np.diff(suite[-1].mean(axis=0)) * STUDENT])


def drawn_groups(suite: np.ndarray, seeds: int, rng: np.random.Generator) -> np.ndarray:
    """Return the values of each prompt's groups (PROMPTS, groups, 2)."""
    images = rng.integers(suite.shape[1], size=(PROMPTS, seeds // GROUP_SEEDS, GROUP_SEEDS))
    return suite[np.arange(PROMPTS)[:, None, None], images].mean(axis=2)


def run(groups: Mapping[str, np.ndarray], rounds: Sequence[Round], gates: Gates) -> tuple[str, int]:
    """Return the verdict on the groups' values by metric, and how many images each model has made for it."""
    for round in rounds:
        values = []
        for metric, sides in groups.items():
            so_far = sides[:, : round.seeds // GROUP_SEEDS]
            so_far = np.exp(so_far) if metric == SHARPNESS else so_far
            values.append(paired(metric, so_far, over_prompts=metric in OVER_PROMPTS))
        verdict = status_of_gates(for_round(gates, round), values, ROWS)
        if verdict != UNDECIDED:
            break
    return verdict, PROMPTS * round.seeds


def simulate(
    scatters: Mapping[str, Scatter], cases: Sequence[tuple[str, float]], runs: int
) -> dict[tuple[str, float], list[tuple[str, int]]]:
    """Return the verdict and the images of each run, for each case of a metric and its loss in margins."""
    rng, gates = np.random.default_rng(0), default_gates(DIVERSITY.name)
    margins = {gate.metric: gate.margin for gate in gates.gates}
    rounds = rounds_of(PROMPTS, most_seeds(DIVERSITY, PROMPTS), until_decided=False, first_seeds=GROUP_SEEDS)
    results: dict[tuple[str, float], list[tuple[str, int]]] = {case: [] for case in cases}
    for number in range(runs):
        if number % RUNS_OF_A_SUITE == 0:
            suites = {metric: equal_suite(scatter, rng) for metric, scatter in scatters.items()}
        groups = {metric: drawn_groups(suite, rounds[-1].seeds, rng) for metric, suite in suites.items()}
        for metric, loss in cases:
            change = loss * margins[metric] * (-1 if spec(metric).direction == "higher" else 1)
            results[metric, loss].append(run(groups | {metric: groups[metric] + change * STUDENT}, rounds, gates))
    return results


def main(runs: int) -> None:
    rows = []
    with quick_subsets():
        for name, scatters in read_scatters().items():
            results = simulate(scatters, list(product(LOSING, MARGINS)), runs)
            for metric in LOSING:
                rows.append([name, metric, *(cell_of(results[metric, loss]) for loss in MARGINS)])
    print(grid(["scatter of", "row with the loss", *MARGINS.values()], rows))
    print(f"\nPer cent passed / undecided / failed (mean images) of {runs} runs, at commit {commit_text()}.")


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--runs", type=int, default=RUNS)
    parser.add_argument("--measure", nargs=3, metavar=("NAME", "BASE", "STUDENT"))
    arguments = parser.parse_args()
    if arguments.measure:
        name, base, student = arguments.measure
        writer = csv.writer(sys.stdout, lineterminator="\n")
        writer.writerows((name, *row) for row in pseudo_values(Path(base), Path(student)))
    else:
        main(arguments.runs)
