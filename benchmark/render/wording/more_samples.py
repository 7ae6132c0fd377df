"""Says which samples would decide a verdict whose confidence intervals are too wide. It is the first of these:

1. the prompts that --limit has left out, which cost as much as more seeds, and also show losses that only some have;
2. more seeds, as in "sample more seeds (about 4 min): pdmd bench --model base --model student --seeds 4";
3. more prompts;
4. none, if nobody could afford enough.
"""

import math
import re
from dataclasses import dataclass
from pathlib import Path

from pdmd.train.memory.machine import duration

from ...judging.align.values import values_by_clip
from ...judging.comparison import Comparison
from ...judging.evidence import Outcome
from ...judging.gates import scales_of
from ...metrics.sets.pairs import MAX_IMAGES
from ...results.saved import SavedResult
from ...samples.rounds import SEED_ROUNDS
from ...stats import ROUNDING
from ...suites import FIRST_FRAMES, MOTION, SUITES, UNCONDITIONAL, load_prompts

MAX_ADVISED_SEEDS = 16  # for each prompt
MAX_ADVISED_SAMPLES = 220 * MAX_ADVISED_SEEDS  # the largest suite has 220 prompts
#: The advice may always ask for this many prompts, even if the suite has fewer and the user has to write the others.
MAX_OWN_PROMPTS = 50
BY_EYE = "so judge the samples by eye"
BENCH_COMMAND = re.compile(r"(python -m )?pdmd(\.exe)? bench\b")
SEEDS_OPTION = re.compile(r" --seeds[ =]\d+")
LIMIT_OPTION = re.compile(r" --limit[ =](\d+)")


def advice_on_samples(comparison: Comparison, command: str = "") -> str:
    """Return the advice. `command` is the benchmark that has just made the results, if any."""
    if seeds := seeds_to_add(comparison):
        command = _command_for_both(comparison, command)
        return how_to_add_seeds(seeds, command, _sampling_time(comparison, seeds)) + then_accept(comparison)
    if _is_out_of_reach(comparison):
        return f"no affordable number of samples is likely to decide it, {BY_EYE}"
    if not comparison.has_prompts:
        return f"{more_prompts(comparison)} (a larger --limit in the benchmark of both models)"

    shipped = _shipped_prompts(comparison)  # the suite's own prompts, which come with pdmd
    max_prompts = max(shipped.count, MAX_OWN_PROMPTS, 2 * _prompt_count(comparison))
    advice = f"for a verdict, {more_prompts(comparison, shipped.count)}"
    if _was_limited(comparison):
        return f"{advice}: leave out --limit{then_accept(comparison)}"
    if comparison.prompts_needed > max_prompts:
        return f"a verdict would probably take more than {max_prompts} prompts, {BY_EYE}"
    has_used_all = shipped.was_used and _prompt_count(comparison) >= shipped.count
    if has_used_all or not shipped.count:
        return f"{advice}, from a longer file of your own with --prompts"
    source = "starting with" if comparison.prompts_needed > shipped.count else "which you can pick from"
    return f"{advice}, {source} the suite's {shipped.count}: {shipped.command}"


def then_accept(comparison: Comparison) -> str:
    """Return a reminder if the base is a baseline, because only the samples that both sides have are compared."""
    is_baseline = comparison.results.base.result.is_baseline
    return "; then make the base's new result the baseline with --accept" if is_baseline else ""


# More seeds


def seeds_to_add(comparison: Comparison) -> int:
    """Return the number of seeds to advise for `pdmd bench --seeds`, or 0 if more seeds are not the advice.

    They are only advised if pdmd can sample both models itself, and if at most MAX_ADVISED_SEEDS would decide.
    """
    results = comparison.results
    if results.base.is_from_another_tool or results.student.is_from_another_tool or _was_limited(comparison):
        return 0
    needed = seeds_needed(comparison)
    return needed if _seed_count(comparison) < needed <= MAX_ADVISED_SEEDS else 0


def seeds_needed(comparison: Comparison) -> int:
    """Estimate how many seeds per prompt would decide the verdict on the same prompts, or return 0 if no number would.

    Seeds only reduce the scatter between seeds, and one seed does not show how large that is. So with one seed, more
    are only advised for a large suite of motion, whose interval is then over seeds (reports/gates).
    """
    gate, results = comparison.deciding_gate, comparison.results
    if gate is None or not comparison.has_prompts:
        return 0
    if not results.has_halves:  # one seed, or too many samples are absent
        return SEED_ROUNDS[-1] if results.is_whole_large_suite else 0
    # Both figures are shares of the present variance. For example, twice the prompts would remove 1/2 of it. If 3/4 of
    # it is between seeds, then 3 times the seeds do the same, since they leave 1/4 + (3/4) / 3 = 1/2.
    to_remove = 1 - _prompt_count(comparison) / comparison.prompts_needed
    between_seeds = _share_between_seeds(gate, comparison)
    if between_seeds <= to_remove:
        return 0
    return math.ceil(results.seed_count * between_seeds / (between_seeds - to_remove) - ROUNDING)


def _share_between_seeds(gate: Outcome, comparison: Comparison) -> float:
    """Return the share of the variance of a gate's worst loss that is between seeds, or 0 if it cannot be measured."""
    clips = values_by_clip(comparison.results, [gate.metric]).get(gate.metric)
    scale = scales_of(clips).get(gate.losses[0].basis) if clips else None  # the worst loss is the first
    if scale is None or not scale.n:
        return 0.0
    return 1.0 if comparison.results.is_over_seeds else scale.share_between_seeds


def how_to_add_seeds(seeds: int, command: str, time: str = "") -> str:
    """Return the advice to sample `seeds` seeds. It quotes the `command` if that is a `pdmd bench`."""
    cost = f" ({time})" if time else ""
    if BENCH_COMMAND.match(command):
        return f"sample more seeds{cost}: {SEEDS_OPTION.sub('', command)} --seeds {seeds}"
    return f"repeat the benchmark of both models with --seeds {seeds}, or seeds={seeds} in Python{cost}"


def _sampling_time(comparison: Comparison, seeds: int) -> str:
    """Say how long both models take for the further samples at their recorded speed, or "" if one was not timed."""
    base, student = comparison.results.base.result.speed, comparison.results.student.result.speed
    if base is None or student is None:
        return ""
    further_samples = (seeds - _seed_count(comparison)) * _prompt_count(comparison)
    return f"about {duration(further_samples * (base.seconds + student.seconds))} of sampling"


def _command_for_both(comparison: Comparison, running: str) -> str:
    """Return the one command that has made both results, or "" if there is none that works from this folder.

    The command that is `running` now, if any, is preferred to the one that the results have recorded.
    """
    base, student = comparison.results.base, comparison.results.student
    recorded = str(student.result.measured.command or "")
    if base.result.measured.command != recorded or base.result.model == student.result.model:
        return ""
    return running or (recorded if _is_found_here(base) and _is_found_here(student) else "")


def _is_found_here(saved: SavedResult) -> bool:
    """Return whether a result lies inside the current folder, and its student's recorded path exists from here."""
    model = saved.result.made.model
    has_model = not model.is_student or Path(str(model.path)).exists()
    return has_model and saved.path.resolve().is_relative_to(Path.cwd().resolve())


# More prompts


def more_prompts(comparison: Comparison, suite_size: int = 0) -> str:
    """Return advice such as "compare more prompts (roughly 200)".

    The estimate is rough, so 137 is rounded up to 200. But if the suite has 150 prompts, which are enough, it says 150.
    """
    needed = _number_needed(comparison)
    advice = f"compare more {'prompts' if comparison.has_prompts else 'samples'}"
    step = 10 ** max(1, len(str(needed)) - 1)  # 10 for numbers below 100, 100 for those below 1000, and so on
    rounded = math.ceil(needed / step) * step
    if needed <= suite_size:
        rounded = min(rounded, suite_size)
    return f"{advice} (roughly {rounded})" if needed else advice


def _number_needed(comparison: Comparison) -> int:
    """Return how many prompts would decide, or 0 if that is not known. Without prompts, it is a number of samples."""
    base = comparison.results.base
    samples_per_group = 1 if comparison.has_prompts else len(base.items) / len(base.by_prompt)
    return int(comparison.prompts_needed * samples_per_group)


def _is_out_of_reach(comparison: Comparison) -> bool:
    """Return whether a verdict needs too many samples. Without prompts, only an unconditional model can draw more."""
    if comparison.has_prompts:
        return comparison.prompts_needed * _seed_count(comparison) > MAX_ADVISED_SAMPLES
    return comparison.suite != UNCONDITIONAL or _number_needed(comparison) > MAX_IMAGES


@dataclass(frozen=True)
class _ShippedPrompts:
    """The `count` prompts that pdmd ships for a comparison's suite and domain, and the `command` that lists them.

    `was_used` says whether the student was sampled with them.
    """

    count: int = 0
    command: str = ""
    was_used: bool = False


def _shipped_prompts(comparison: Comparison) -> _ShippedPrompts:
    student = comparison.results.student
    # For another tool's clips, the suite "motion" is only a guess. Equal first frames show image-to-video.
    was_guessed = comparison.suite == MOTION.name and student.is_from_another_tool
    suite = SUITES.get(FIRST_FRAMES if was_guessed and comparison.shares_first_frames else comparison.suite)
    if suite is None or "open" not in suite.prompt_files:  # "open" is the default domain, that of real models
        return _ShippedPrompts()
    used = student.result.made.prompts
    domain = str(used.domain) if used.domain in suite.prompt_files else "open"
    command = f"pdmd prompts {suite.name}" + ("" if domain == "open" else f" --domain {domain}")
    was_used = used.file == suite.prompt_files[domain] and bool(used.version)  # a user's file has the version 0
    return _ShippedPrompts(len(load_prompts(suite, domain).prompts), command, was_used)


def _was_limited(comparison: Comparison) -> bool:
    """Return whether --limit has left out some of the benchmark's prompts.

    A result does not record how long a user's file of prompts is. If it has exactly --limit prompts, we assume more.
    """
    student, shipped = comparison.results.student.result, _shipped_prompts(comparison)
    if shipped.was_used:
        return 0 < student.made.prompts.n < shipped.count
    limit = LIMIT_OPTION.search(str(student.measured.command))
    return comparison.has_prompts and limit is not None and int(limit[1]) == student.made.prompts.n


def _prompt_count(comparison: Comparison) -> int:
    _, student_samples_by_prompt = comparison.results.readable
    return len(student_samples_by_prompt)


def _seed_count(comparison: Comparison) -> int:
    _, student_samples_by_prompt = comparison.results.readable
    return min(map(len, student_samples_by_prompt.values()), default=1)
