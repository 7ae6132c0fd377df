"""How many prompts `pdmd bench --until-decided` takes, and how often it errs: the tables in reports/gates.

    python -m tests.scripts.early_verdicts [--runs N]

The trained toys go through `judge` itself, on their stored rows. A simulated run draws 220 prompts of two equal models
as gate_error_rates.py does, with their artefacts, and gives the student a known loss. pdmd's rules then judge these
prompts twice: in rounds, and all at once.
"""

import argparse
import csv
import json
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import numpy as np

from pdmd.benchmark.artefacts.faults import BLANK, detectors, find_artefacts
from pdmd.benchmark.judge import for_round, judge
from pdmd.benchmark.judging.align.values import align, align_saved
from pdmd.benchmark.judging.checks import FAILED, PASSED, UNDECIDED, worst
from pdmd.benchmark.judging.counts.count_rules import ALLOWED_RISE, decide_artefacts
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.judging.gate_files import Gates, default_gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.results.provenance import commit_text
from pdmd.benchmark.results.saved import SavedResult, read_saved
from pdmd.benchmark.samples.rounds import PLANNED, Round, rounds_of
from tests.scripts.gate_error_rates import simulated
from tests.scripts.real_students import paired_values

REPORTS = Path(__file__).parents[2] / "reports"
PROMPTS = 220
RUNS = 400  # for each error rate; the other rows get a quarter of them
FLOW = "optical_flow_dis"
HEAD = "mean prompts", "failed", "passed", "whole runs: failed", "passed"

Artefacts = Mapping[str, np.ndarray]  # by name: which samples of the base and of the student have it, bool (2, n)


@dataclass(frozen=True)
class Verdicts:
    """The verdict of a run in rounds, the prompts that it took, and the verdict of the whole run."""

    in_rounds: str
    prompts: int
    whole: str


@dataclass(frozen=True)
class Case:
    """Two equal models with this `spread` and these `artefacts`. The student then gets the `losses`, and each artefact
    in `added` with that chance."""

    name: str
    spread: Sequence[PairedValues]
    artefacts: Artefacts
    runs: int
    losses: Mapping[str, float] = field(default_factory=dict)
    added: Mapping[str, float] = field(default_factory=dict)


def verdicts(verdict_after: Callable[[Round | None], str]) -> Verdicts:
    for round in rounds_of(PROMPTS):
        if (verdict := verdict_after(round)) != UNDECIDED:
            break
    return Verdicts(verdict, round.prompts, verdict_after(None))


def toy_verdict(base: SavedResult, student: SavedResult, round: Round | None) -> str:
    if round:
        student = student.with_prompts(list(student.by_prompt)[: round.prompts])
        prompts = {**student.result.generation["prompts"], "n": round.prompts, PLANNED: round.planned}
        generation = {**student.result.generation, "prompts": prompts}
        student = replace(student, result=replace(student.result, generation=generation))
    return judge(align_saved(base, student, same_noise=True)).verdict


def toy_rows(results: Path) -> Iterator[list[object]]:
    """A row for each label of the trained toys that make clips. The cells count models."""
    by_truth: dict[str, list[Verdicts]] = {"broken": [], "borderline": [], "sound": []}
    for row in csv.DictReader((REPORTS / "gates" / "verdicts.csv").read_text().splitlines()):
        world = row["model"].partition("-")[0]
        if (results / world).exists():
            sides = read_saved(results / world), read_saved(results / row["model"])
            by_truth[row["truth"]].append(verdicts(partial(toy_verdict, *sides)))
    for truth, runs in by_truth.items():
        yield [truth, len(runs), *cells(runs, str)]


def artefacts_of(base: Path, student: Path) -> Artefacts:
    in_base, in_student = align(base, student).results.samples
    of_base, of_student = find_artefacts(in_base, student=False), find_artefacts(in_student)
    return {name: np.stack([of_base[name], of_student[name]]) for name in of_base}


def simulated_artefacts(case: Case, rng: np.random.Generator) -> Artefacts:
    """Prompts are drawn with replacement, and the two sides of each are swapped at random."""
    drawn, swapped = rng.integers(PROMPTS, size=PROMPTS), rng.random(PROMPTS) < 0.5
    artefacts = {}
    for name, sides in case.artefacts.items():
        artefacts[name] = np.where(swapped, sides[::-1, drawn], sides[:, drawn])
    for name, chance in case.added.items():
        artefacts.setdefault(name, np.zeros((2, PROMPTS), bool))[1] |= rng.random(PROMPTS) < chance
    return artefacts


def simulated_verdict(
    gates: Gates, values: Mapping[str, PairedValues], artefacts: Artefacts, round: Round | None
) -> str:
    n, gates = (round.prompts, for_round(gates, round)) if round else (PROMPTS, gates)
    first_values, counts = {}, {}
    for name, paired in values.items():
        gain = None if paired.contrast_gain is None else paired.contrast_gain[:n]
        sides = {"base": paired.base[:n], "student": paired.student[:n]}
        first_values[name] = replace(paired, **sides, ids=paired.ids[:n], contrast_gain=gain)
    for name, (base, student) in artefacts.items():
        if base[:n].any() or student[:n].any():
            counts[name] = PairedCounts(base[:n], student[:n], np.arange(n), np.arange(n), detectors()[name].in_twos)
    statuses = [outcome.status for outcome in decide(gates, first_values, {}) if outcome.counts]
    verdict = worst([*statuses, *decide_artefacts(gates, counts).values()])
    return UNDECIDED if verdict == PASSED and round and round.is_early else verdict


def simulated_row(case: Case, gates: Gates) -> list[object]:
    """The cells are percentages of the runs."""
    rng, runs = np.random.default_rng(0), []
    for _ in range(case.runs):
        values, artefacts = simulated(case.spread, case.losses, rng, PROMPTS), simulated_artefacts(case, rng)
        runs.append(verdicts(partial(simulated_verdict, gates, values, artefacts)))
    return [case.name, case.runs, *cells(runs, lambda count: f"{100 * count / case.runs:.3g}")]


def cells(runs: Sequence[Verdicts], as_text: Callable[[int], str]) -> list[str]:
    """The cells under HEAD."""
    in_rounds, whole = [run.in_rounds for run in runs], [run.whole for run in runs]
    counts = in_rounds.count(FAILED), in_rounds.count(PASSED), whole.count(FAILED), whole.count(PASSED)
    return [f"{np.mean([run.prompts for run in runs]):.0f}", *map(as_text, counts)]


def cases(gates: Gates, by_chance: Artefacts, runs: int) -> list[Case]:
    margins = {gate.metric: gate.margin for gate in gates.gates}
    spreads = {}
    for entry in map(json.loads, (REPORTS / "real" / "values.jsonl").read_text().splitlines()):
        spreads[entry["name"]] = [paired_values(values) for values in entry["values"] if values["metric"] in margins]
    student, cache, few = spreads["mogan-wan/mogan"], spreads["easycache/easycache"], max(1, runs // 4)
    return [
        Case("student: no loss", student, by_chance, few),
        Case("student: every loss at its margin", student, by_chance, runs, margins),
        Case("student: 69 % less flow", student, by_chance, few, {FLOW: 0.69}),
        Case("cache: no loss", cache, {}, few),
        Case("cache: flow at its margin", cache, {}, runs, {FLOW: margins[FLOW]}),
        Case("cache: one clip in nine is blank", cache, {}, few, added={BLANK: 1 / 9}),
        Case("cache: one clip in nine flickers", cache, {}, few, added={"flicker": 1 / 9}),
        Case("cache: 5 % flicker, as many as are allowed", cache, {}, few, added={"flicker": ALLOWED_RISE}),
    ]


def main(runs: int) -> None:
    gates = default_gates("motion")
    with tempfile.TemporaryDirectory() as folder, tarfile.open(REPORTS / "gates" / "values.tar.xz") as archive:
        archive.extractall(folder, filter="data")
        results = Path(folder, "results", "1-seeds")
        print(grid(["toys", "models", *HEAD], toy_rows(results)), end="\n\n", flush=True)
        by_chance = artefacts_of(results / "pans", results / "pans-phased-seed0")
    print(grid(["case", "runs", *HEAD], [simulated_row(case, gates) for case in cases(gates, by_chance, runs)]))
    print(f"\nAt commit {commit_text()}.")


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--runs", type=int, default=RUNS)
    main(**vars(parser.parse_args()))
