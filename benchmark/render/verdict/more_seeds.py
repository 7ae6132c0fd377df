"""More seeds for an undecided verdict: how many, and the command that samples them."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Iterable
from pathlib import Path

import numpy as np

from pdmd.memory.machine import duration

from ...judging.comparison import Comparison
from ...judging.paired_tests import MIN_PROMPTS
from ...metrics.sets.pairs import MAX_IMAGES
from ...results.saved import SavedResult
from ...suites import UNCONDITIONAL
from . import words

#: The advice never asks for more seeds per prompt than this.
MAX_ADVISED_SEEDS = 16
#: Nor does it ask for more samples than those seeds make of the 220 prompts of the largest suite.
MAX_ADVISED_SAMPLES = 220 * MAX_ADVISED_SEEDS
BENCH = re.compile(r"(python -m )?pdmd(\.exe)? bench\b")
SEEDS_OPTION = re.compile(r" --seeds[ =]\d+")


def seeds_needed(comparison: Comparison) -> int:
    """About how many seeds would decide the gates with the same prompts; 0 if seeds cannot. More seeds only help as far
    as the losses vary by chance and not by prompt."""
    by_prompt = comparison.results.readable[1]
    if len(by_prompt) < MIN_PROMPTS or not comparison.has_prompts:
        return 0
    return math.ceil(_seeds_now(comparison) * comparison.prompts_needed / len(by_prompt))


def next_seeds(comparison: Comparison) -> int:
    """The number to give to `pdmd bench --seeds` next; 0 if that would not help, if it is too large, or if pdmd did not
    sample both models."""
    needed = seeds_needed(comparison)
    if not needed or comparison.results.base.may_lack_prompts or comparison.results.student.may_lack_prompts:
        return 0
    return needed if _seeds_now(comparison) < needed <= MAX_ADVISED_SEEDS else 0


def is_out_of_reach(comparison: Comparison) -> bool:
    """Whether a verdict would take more samples than anybody is advised to make."""
    if not comparison.has_prompts:
        return comparison.suite != UNCONDITIONAL or words.needed(comparison) > MAX_IMAGES
    return comparison.prompts_needed * _seeds_now(comparison) > MAX_ADVISED_SAMPLES


def pace_of(results: Iterable[SavedResult], started: float) -> float:
    """The seconds that a benchmark needs to generate and measure one more sample of each model, estimated from the
    `results` that it has made since the time `started`. 0 if it made no new sample."""
    sampling, new = [], []
    for saved in results:
        if saved.result.speed and not saved.result.is_baseline:
            files = [saved.home / row["file"] for row in saved.items]
            sampling.append(saved.result.speed.seconds)
            new.append(sum(file.is_file() and file.stat().st_mtime >= started for file in files))
    if not any(new):
        return 0.0
    elapsed = time.time() - started
    costs = np.add(sampling, max(0.0, elapsed - np.dot(new, sampling)) / sum(new))
    return float(elapsed * costs.sum() / np.dot(new, costs))  # several ranks take less time than their samples cost


def time_for(comparison: Comparison, seeds: int, pace: float) -> str:
    """How long the further `seeds` take at a benchmark's `pace`, such as "about 4 min". Without a pace, only the time
    of sampling is known. Empty if a model was not timed."""
    samples = (seeds - _seeds_now(comparison)) * len(comparison.results.readable[1])
    base, student = comparison.results.base.result.speed, comparison.results.student.result.speed
    if pace:
        return f"about {duration(samples * pace)}"
    return f"sampling alone takes {duration(samples * (base.seconds + student.seconds))}" if base and student else ""


def _seeds_now(comparison: Comparison) -> int:
    return min(map(len, comparison.results.readable[1].values()), default=1)


def command_for_both(comparison: Comparison, running: str = "") -> str:
    """The command that samples both models again; empty if no single run made both results, as with a stored base.
    `running` is the command that has just made the student's result. Without it, the recorded command counts if it
    would work here."""
    base, student = comparison.results.base, comparison.results.student
    recorded = str(student.result.provenance.get("command", ""))
    have_same_name = base.result.model == student.result.model  # the models of one run never do
    if have_same_name or base.result.provenance.get("command") != recorded:
        return ""
    return running or (recorded if _is_found_here(base) and _is_found_here(student) else "")


def _is_found_here(saved: SavedResult) -> bool:
    """Whether a result is inside the working folder and, for a student, its recorded model path exists from here. A
    result does not record the folders of other paths."""
    model = saved.result.generation.get("model", {})
    has_model = model.get("kind") != "student" or Path(str(model.get("path"))).exists()
    return has_model and saved.path.resolve().is_relative_to(Path.cwd().resolve())


def how_to_add_seeds(seeds: int, command: str, cost: str = "") -> str:
    """The advice to repeat a benchmark with this many seeds, whose time is the `cost`. If `command` is a
    `pdmd bench` command, the advice ends with its new form."""
    cost = cost and f" ({cost})"
    if BENCH.match(command):
        return f"sample more seeds{cost}: {SEEDS_OPTION.sub('', command)} --seeds {seeds}"
    return f"repeat the benchmark of both models with --seeds {seeds}, or seeds={seeds} in Python{cost}"
