"""How often the default gates raise a false alarm, and how often they catch a loss: the table in reports/gates.

    python -m tests.scripts.gate_error_rates BASE STUDENT [BASE STUDENT ...] [--prompts N]

Each pair of results gives the values of a suite, prompt by prompt. A simulated comparison draws N prompts, or as many,
with replacement, and swaps the two sides of each prompt at random. That leaves two equal models, which differ from
prompt to prompt as the real ones do. The student then gets a known loss.
"""

import argparse
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.checks import FAILED, UNDECIDED
from pdmd.benchmark.judging.gate_files import NON_INFERIOR, Gates, default_gates, for_small_frames
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.judging.scales import Ratio, Share
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.results.provenance import commit_text

COMPARISONS = 1000  # for each figure


def with_loss(values: PairedValues, loss: float, rng: np.random.Generator) -> PairedValues:
    """The values of two equal models, after the student has lost this much on average. Flow shrinks by that share. For
    a yes or no and for fidelity, some prompts fail entirely. Any other metric shifts."""
    if values.scale is Ratio:
        return replace(values, student=values.student * (1 - loss))
    if values.scale is Share or values.metric == "fidelity":
        mean = (values.base.mean() + values.student.mean()) / 2
        fails = rng.random(len(values.student)) < loss / mean
        return replace(values, student=np.where(fails, 0.0, values.student))
    return replace(values, student=values.student - (loss if values.direction == "higher" else -loss))


def simulated(
    measured: Sequence[PairedValues], losses: Mapping[str, float], rng: np.random.Generator, count: int = 0
) -> dict[str, PairedValues]:
    """One comparison with these true losses. All metrics get the same prompts, so they keep their correlation."""
    prompts = sorted(set.intersection(*(set(values.ids) for values in measured)))
    drawn, swapped = rng.choice(prompts, count or len(prompts)), rng.random(count or len(prompts)) < 0.5
    paired = {}
    for values in measured:
        row_of = {prompt: row for row, prompt in enumerate(values.ids)}
        rows = [row_of[prompt] for prompt in drawn]
        base, student = values.base[rows], values.student[rows]
        sides = np.where(swapped, student, base), np.where(swapped, base, student)
        equal = PairedValues(values.metric, values.direction, *sides, tuple(drawn))
        if values.contrast_gain is not None:
            equal = replace(equal, contrast_gain=values.contrast_gain[rows] ** np.where(swapped, -1, 1))
        paired[values.metric] = with_loss(equal, losses.get(values.metric, 0.0), rng)
    return paired


def statuses(
    measured: Sequence[PairedValues], gates: Gates, losses: Mapping[str, float], comparisons: int, prompts: int
) -> list[dict[str, str]]:
    """The status of each gate, in each of the simulated comparisons."""
    rng, decided = np.random.default_rng(0), []
    for _ in range(comparisons):
        outcomes = decide(gates, simulated(measured, losses, rng, prompts), {})
        decided.append({outcome.metric: outcome.status for outcome in outcomes if outcome.counts})
    return decided


def error_rates(
    measured: Sequence[PairedValues], gates: Gates, comparisons: int = COMPARISONS, prompts: int = 0
) -> dict[str, float]:
    """The share of comparisons with each outcome, by its description."""
    margins = {gate.metric: gate.margin for gate in gates.gates}
    measured = [values for values in measured if values.metric in margins]
    strict = replace(gates, gates=tuple(replace(gate, require=NON_INFERIOR) for gate in gates.gates))

    def share(status: str, decided: Sequence[Mapping[str, str]]) -> float:
        return float(np.mean([status in by_gate.values() for by_gate in decided]))

    equal = statuses(measured, gates, {}, comparisons, prompts)
    rates = {
        "equal models fail": share(FAILED, equal),
        "equal models are undecided": share(UNDECIDED, equal),
        "every metric loses its margin, and a gate fails": share(
            FAILED, statuses(measured, gates, margins, comparisons, prompts)
        ),
    }
    for values in measured:
        decided = statuses(measured, gates, {values.metric: 2 * margins[values.metric]}, comparisons, prompts)
        caught = [by_gate.get(values.metric) == FAILED for by_gate in decided]
        rates[f"`{values.metric}` loses twice its margin, and fails"] = float(np.mean(caught))
    rates["`non-inferior`: equal models fail"] = share(FAILED, statuses(measured, strict, {}, comparisons, prompts))
    return rates


def main(paths: Sequence[Path], comparisons: int, prompts: int) -> None:
    rows = []
    for base, student in zip(paths[::2], paths[1::2], strict=True):
        aligned = align(base, student, True)
        result = aligned.results.base.result
        gates = default_gates(result.suite)
        gates = for_small_frames(gates) if aligned.results.has_small_frames else gates
        for outcome, rate in error_rates(aligned.values, gates, comparisons, prompts).items():
            rows.append(
                [f"{result.suite}, {prompts or len(aligned.values[0].ids)} prompts", outcome, f"{100 * rate:.1f} %"]
            )
    print(grid(["suite", "outcome", "share of comparisons"], rows))
    print(f"\n{comparisons} comparisons for each figure, at commit {commit_text()}.")


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("paths", type=Path, nargs="+")
    parser.add_argument("--comparisons", type=int, default=COMPARISONS)
    parser.add_argument("--prompts", type=int, default=0)
    main(**vars(parser.parse_args()))
