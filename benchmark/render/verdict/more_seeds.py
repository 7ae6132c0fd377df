"""Works out the advice for a comparison whose confidence intervals are too wide for a verdict, such as:

    sample more seeds (about 4 min): pdmd bench --model base --model student --seeds 8

`next_seeds` gives the number, `time_for` the time, and `command_for_both` the command. `how_to_add_seeds` joins them.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path

import numpy as np

from pdmd.errors import UserError
from pdmd.train.memory.machine import duration

from ...generating.earlier import RECORD
from ...judging.align.values import values_by_clip
from ...judging.comparison import Comparison
from ...judging.evidence import Outcome
from ...judging.gates import scales_of
from ...metrics.sets.pairs import MAX_IMAGES
from ...results.saved import SavedResult
from ...results.schema import Result, load
from ...samples.rounds import SEED_ROUNDS
from ...stats import ROUNDING
from ...suites import UNCONDITIONAL
from . import sentences

#: The advice never asks for more seeds per prompt than this.
MAX_ADVISED_SEEDS = 16
#: Nor does it ask for more samples than those seeds make of the 220 prompts of the largest suite.
MAX_ADVISED_SAMPLES = 220 * MAX_ADVISED_SEEDS
#: Nor for more prompts than the suite has, unless they are at most this many, or twice as many as were compared.
MAX_OWN_PROMPTS = 50
#: A benchmark writes a batch of samples at least every PAUSE seconds plus the time that PAUSE_BATCHES batches take.
PAUSE, PAUSE_BATCHES = 20, 3
BENCH_COMMAND = re.compile(r"(python -m )?pdmd(\.exe)? bench\b")
SEEDS_OPTION = re.compile(r" --seeds[ =]\d+")


def next_seeds(comparison: Comparison) -> int:
    """Return the number to give to `pdmd bench --seeds` next.

    Returns 0 if more seeds would not help, if too many are needed, or if pdmd did not sample both models.
    """
    needed = seeds_needed(comparison)
    if not needed:
        return 0
    if comparison.results.base.is_from_another_tool or comparison.results.student.is_from_another_tool:
        return 0
    return needed if _seeds_now(comparison) < needed <= MAX_ADVISED_SEEDS else 0


def seeds_needed(comparison: Comparison) -> int:
    """Estimate how many seeds per prompt would decide the verdict on the same prompts, or return 0 if no number would.

    Seeds only reduce the scatter between seeds, and one seed does not show how large that is. So with one seed, more
    are only advised for a large suite of motion, whose interval is then over seeds (reports/gates).
    """
    gate, results = comparison.deciding_gate, comparison.results
    if gate is None or not comparison.has_prompts:
        return 0
    if not results.has_halves:
        return SEED_ROUNDS[-1] if results.is_whole_large_suite else 0
    # For example, suppose that half of the variance has to go, and 3/4 of it is between seeds. That takes 3 times the
    # seeds, which leave 1/4 + 3/4 / 3.
    to_remove = 1 - _prompt_count(comparison) / comparison.prompts_needed
    between_seeds = _share_between_seeds(gate, comparison)
    if between_seeds <= to_remove:
        return 0
    return math.ceil(results.seed_count * between_seeds / (between_seeds - to_remove) - ROUNDING)


def _share_between_seeds(gate: Outcome, comparison: Comparison) -> float:
    """Return the share of the variance of a gate's worst loss that is between seeds, or 0 if it cannot be measured."""
    loss = gate.losses[0]
    clips = values_by_clip(comparison.results, [gate.metric]).get(gate.metric)
    scale = scales_of(clips).get(loss.basis) if clips else None
    if scale is None or not scale.n:
        return 0.0
    return 1.0 if comparison.results.is_over_seeds else scale.share_between_seeds


def how_to_add_seeds(seeds: int, command: str, cost: str = "") -> str:
    """Return the advice to repeat a benchmark with this many seeds. `cost` is the text from `time_for`, or empty.

    If `command` is a `pdmd bench` command, the advice ends with that command and the new --seeds.
    """
    in_brackets = f" ({cost})" if cost else ""
    if BENCH_COMMAND.match(command):
        return sentences.SAMPLE_MORE_SEEDS.format(cost=in_brackets, command=SEEDS_OPTION.sub("", command), seeds=seeds)
    return sentences.REPEAT_WITH_SEEDS.format(seeds=seeds, cost=in_brackets)


def number_needed(comparison: Comparison) -> int:
    """Return how many prompts will probably decide the verdict, or 0 if that is not known.

    Results without prompts, as of an unconditional model, are compared in groups of samples that stand in for prompts.
    For these results, the number of groups is converted to a number of samples.
    """
    base = comparison.results.base
    samples_per_prompt = 1 if comparison.has_prompts else len(base.items) / len(base.by_prompt)
    return int(comparison.prompts_needed * samples_per_prompt)


def is_out_of_reach(comparison: Comparison) -> bool:
    """Return whether a verdict would take more samples than anybody is advised to make."""
    if comparison.has_prompts:
        return comparison.prompts_needed * _seeds_now(comparison) > MAX_ADVISED_SAMPLES
    # Without prompts, more samples are advised only in the unconditional suite, and only up to MAX_IMAGES.
    return comparison.suite != UNCONDITIONAL or number_needed(comparison) > MAX_IMAGES


def needs_too_many_prompts(comparison: Comparison, in_suite: int) -> bool:
    """Return whether a verdict would take more prompts than anybody is advised to write. The suite has `in_suite`."""
    return comparison.has_prompts and comparison.prompts_needed > realistic_prompts(comparison, in_suite)


def realistic_prompts(comparison: Comparison, in_suite: int) -> int:
    """Return the largest number of prompts that pdmd advises. The suite has `in_suite`."""
    return max(in_suite, MAX_OWN_PROMPTS, 2 * _prompt_count(comparison))


def _prompt_count(comparison: Comparison) -> int:
    """Return the number of prompts whose samples can be read in both results."""
    _, student_samples_by_prompt = comparison.results.readable
    return len(student_samples_by_prompt)


def _seeds_now(comparison: Comparison) -> int:
    """Return the smallest number of samples that were compared for any prompt."""
    _, student_samples_by_prompt = comparison.results.readable
    return min(map(len, student_samples_by_prompt.values()), default=1)


# The time.


def time_for(comparison: Comparison, seeds: int) -> str:
    """Say how long the benchmark of both models takes to reach `seeds` seeds per prompt, such as "about 4 min".

    The figure comes from the files of the results alone, so every command that advises this benchmark states the same
    time. Returns "" if the files do not show the benchmark's pace.
    """
    pace = _pace(_results_of_benchmark(comparison))
    further_samples = (seeds - _seeds_now(comparison)) * _prompt_count(comparison)
    return f"about {duration(further_samples * pace)}" if pace else ""


def _results_of_benchmark(comparison: Comparison) -> dict[Path, Result]:
    """Return all timed results of the command that made both compared results, by folder. Without one, return {}."""
    base, student = comparison.results.base, comparison.results.student
    if not _are_from_one_run(base, student):
        return {}
    results = {}
    for file in sorted(student.home.resolve().parent.glob("*/result.json")):
        try:
            result = load(file)
        except UserError:  # a damaged result of another model is no reason to withhold the advice
            continue
        has_same_command = result.measured.command == student.result.measured.command
        if has_same_command and result.suite == student.result.suite and result.speed and not result.is_baseline:
            results[file.parent] = result
    return results if base.home.resolve() in results else {}


def _pace(results: Mapping[Path, Result]) -> float:
    """Estimate the seconds that a benchmark needs to generate and measure one more sample of every model.

    The benchmark has made the `results`, which are by folder. A sample is taken to cost its model's sampling time, plus
    an equal share of the time that sampling does not explain. Returns 0 if the benchmark made no new sample, or if its
    files have lost their dates.
    """
    # For each model: the seconds per sample, the number of new samples, and when its work began and ended.
    sampling_seconds, new_samples, starts, ends = [], [], [], []
    for folder, result in results.items():
        assert result.speed
        try:
            written = _times_of_new_samples(folder, result.speed.seconds * result.speed.batch_size)
            ends.append(datetime.fromisoformat(str(result.measured.created)).timestamp() + 1)  # rounded up
        except (OSError, ValueError):
            return 0.0
        sampling_seconds.append(result.speed.seconds)
        new_samples.append(len(written))
        if written:
            first_batch_seconds = result.speed.seconds * min(result.speed.batch_size, len(written))
            starts.append(min(written) - first_batch_seconds)
    if not starts or min(starts) >= max(ends):  # copies of the files are newer than the results
        return 0.0
    elapsed = max(ends) - min(starts)
    overhead = max(0.0, elapsed - np.dot(new_samples, sampling_seconds)) / sum(new_samples)
    cost_per_sample = np.add(sampling_seconds, overhead)
    total_cost = np.dot(new_samples, cost_per_sample)
    # Ranks work in parallel, so the total cost can exceed the time that has passed. Scale the costs down to that time.
    return float(elapsed * cost_per_sample.sum() / total_cost)


def _times_of_new_samples(folder: Path, batch_seconds: float) -> list[float]:
    """Return the Unix times at which the latest benchmark wrote samples into a result's folder.

    A benchmark writes the folder's generation.json when it begins or ends sampling. The new samples follow each other
    closely up to that time or after it, and a pause separates them from the samples that were reused.
    """
    sample_times = sorted((file.stat().st_mtime for file in (folder / "media").iterdir()), reverse=True)
    later = (folder / RECORD).stat().st_mtime
    new_times = []
    for time in sample_times:
        if later - time > PAUSE + PAUSE_BATCHES * batch_seconds:
            break
        new_times.append(time)
        later = time
    return new_times


# The command.


def command_for_both(comparison: Comparison, running: str = "") -> str:
    """Return the command that samples both models again.

    There is such a command only if a single run made both results. Otherwise, as with a stored base, this returns "".

    If that run has just ended, the caller passes its command as `running`, which is returned. For an earlier run, the
    command that the results record is returned, provided that it would work from the current folder.
    """
    base, student = comparison.results.base, comparison.results.student
    if not _are_from_one_run(base, student):
        return ""
    if running:
        return running
    recorded = str(student.result.measured.command or "")
    return recorded if _is_found_here(base) and _is_found_here(student) else ""


def _are_from_one_run(base: SavedResult, student: SavedResult) -> bool:
    """Return whether one command made both results. The models of one run have different names."""
    have_same_command = base.result.measured.command == (student.result.measured.command or "")
    return have_same_command and base.result.model != student.result.model


def _is_found_here(saved: SavedResult) -> bool:
    """Return whether the paths in a result's recorded command seem to work from the current folder.

    The result must be inside the current folder, and a student's recorded path must exist from here. Other paths cannot
    be checked, because a result does not record their folders.
    """
    model = saved.result.made.model
    has_model = not model.is_student or Path(str(model.path)).exists()
    return has_model and saved.path.resolve().is_relative_to(Path.cwd().resolve())
