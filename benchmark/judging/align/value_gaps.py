"""Decides whether the gaps in a metric's stored values fail its gate, or only get a note.

A student must not pass because its worst samples have no value. But another tool's file may be odd, and a user's metric
may not suit every sample. So the share of the samples that may lack their value is:

    a built-in metric, samples by pdmd          none
    a built-in metric, samples by another tool  MAX_DAMAGED_SHARE, 5 %
    a user's metric, in the student             MAX_DAMAGED_SHARE
    a user's metric, in the base                any, since that is not the student's fault
"""

from collections.abc import Sequence

from pdmd.errors import listed

from ...metrics.table import spec
from ...results.saved import Key, SavedResult
from ...results.values import Values
from ...samples.frame_format import is_readable
from ...samples.manifest import MAX_DAMAGED_SHARE
from .aligned_results import AlignedResults


def gaps_in(
    results: AlignedResults, metric: str, base: Values, student: Values, shared: Sequence[str]
) -> tuple[str | None, list[str]]:
    """Return why a metric's values are too incomplete to be judged, or else None, and the notes on harmless gaps.

    `base` and `student` are the metric's stored columns, and `shared` has the prompts with a value in both. A column's
    `missing` has the reason for each absent value, and its `problems` describe the invalid values.
    """
    problems: list[str] = []
    notes: list[str] = []

    missing_in_both = base.missing.keys() & student.missing.keys() if _may_skip_samples(results, metric) else set()
    if missing_in_both:
        reasons = [why for key, why in base.missing.items() if key in missing_in_both]
        notes.append(f"no value on either side for {len(missing_in_both)}: {listed(reasons, '; ')}")

    for side, saved, values in (("base", results.base, base), ("student", results.student, student)):
        problems += [f"{side}: {text}" for text in values.problems.values()]
        rows = saved.rows(metric)  # a row for each sample, or for a metric such as diversity, for each prompt
        is_per_sample = rows is saved.items
        if not is_per_sample and len(rows) < len(saved.prompts):  # pairing has regrouped some prompts' files
            notes.append(f"the {side} was stored with other groups of files; measure it again")
        missing = {key: why for key, why in values.missing.items() if key not in missing_in_both}
        if not missing:
            continue
        lost = sum(_lost_samples(results, saved, key) for key in missing)
        text = f"{side}: no value for {len(missing)} of {len(rows)} {'samples' if is_per_sample else 'prompts'}: "
        reasons = list(missing.values())
        if lost > _allowed_share(results, side, metric) * len(saved.items):
            problems.append(text + reasons[0])
        else:
            notes.append(text + listed(reasons, "; "))

    # A pair of different sizes or frame rates is a gap too, which only another tool's samples may have.
    other_formats = [results.format_mismatches[prompt] for prompt in shared if prompt in results.format_mismatches]
    if not (results.base.is_from_another_tool or results.student.is_from_another_tool):
        problems += other_formats
    no_prompt_remains = len(other_formats) == len(shared)
    if no_prompt_remains and not problems:
        problems.append("no prompt has it on both sides")
    problem = listed(problems, "; ") if problems else None
    return problem, notes


def _may_skip_samples(results: AlignedResults, metric: str) -> bool:
    """Return whether the metric may well not suit some samples, so that a value which both sides lack is harmless."""
    by_other_tools = results.base.is_from_another_tool and results.student.is_from_another_tool
    return by_other_tools or results.student.record(metric).defined_by == "option" or spec(metric).needs_prompt


def _allowed_share(results: AlignedResults, side: str, metric: str) -> float:
    """Return the share of a side's samples that may lack their value, by the table at the top of this file."""
    if results.student.record(metric).defined_by == "option":  # a user's metric, from --metric
        return 1.0 if side == "base" else MAX_DAMAGED_SHARE
    saved = results.base if side == "base" else results.student
    return MAX_DAMAGED_SHARE if saved.is_from_another_tool else 0.0


def _lost_samples(results: AlignedResults, saved: SavedResult, key: Key) -> int:
    """Return how many samples count as lost because `saved`, one of the two results, has no value for this key.

    Usually these are all samples behind the value: 1 for a sample's sharpness, or 8 for the diversity of a prompt with
    8 seeds. But the value may be missing only because samples are absent or unreadable:

    - If the prompt has fewer seeds here than on the other side, no sample counts.
    - If one of them is unreadable, none counts. The count of missing samples has the student's unreadable samples, and
      not_judged.py has the base's.
    """
    prompt, seed = key  # the seed is "" for a value of the whole prompt
    other = results.student if saved is results.base else results.base
    prompt_rows = saved.by_prompt.get(prompt, ())
    if len(prompt_rows) < len(other.by_prompt.get(prompt, ())):
        return 0
    rows = [row for row in prompt_rows if seed in ("", row["seed"])]
    has_unreadable = not all(map(is_readable, rows))
    return 0 if has_unreadable else len(rows)
