"""Decides whether the gaps in a metric's stored values fail its gate, or only get a note.

A student must not pass because its worst samples have no value. So a gap in pdmd's own samples fails the gate. A few
gaps are tolerated in another tool's samples, where a file may be odd, and in a user's metric, which may not suit every
sample.
"""

from collections.abc import Sequence, Set

from pdmd.errors import listed

from ...metrics.common.spec import MetricSpec
from ...results.saved import Key, SavedResult
from ...results.stored_user_metrics import spec_in
from ...results.values import Values
from ...samples.manifest import MAX_DAMAGED_SHARE
from .aligned_results import AlignedResults


def explain_missing_values(
    results: AlignedResults, metric: str, base: Values, student: Values, user_spec: MetricSpec | None
) -> tuple[list[str], list[str]]:
    """Return two lists of lines about a metric's missing or invalid values: the problems, and the harmless notes.

    `base` and `student` are the metric's stored columns. A column's `missing` has the reason for each absent value, and
    its `problems` describe the invalid values. `user_spec` is None for a built-in metric.
    """
    problems: list[str] = []
    notes: list[str] = []

    # pdmd's own samples should have a value for each built-in metric. Gaps are expected only in other tools' samples,
    # in a user's metric, and in a metric that needs the prompt. There, a value that both sides lack gets only a note.
    by_other_tools = results.base.is_from_another_tool and results.student.is_from_another_tool
    may_skip_samples = by_other_tools or user_spec or spec_in(results.student.result, metric).needs_prompt
    missing_in_both = base.missing.keys() & student.missing.keys() if may_skip_samples else set()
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
        text = f"{side}: no value for {len(missing)} of {len(rows)} {'samples' if is_per_sample else 'prompts'}: "
        reasons = list(missing.values())
        if _lacks_too_many(results, saved, missing.keys(), is_user_metric=user_spec is not None):
            problems.append(text + reasons[0])
        else:
            notes.append(text + listed(reasons, "; "))
    return problems, notes


def _lacks_too_many(results: AlignedResults, saved: SavedResult, missing: Set[Key], is_user_metric: bool) -> bool:
    """Return whether the values that are `missing` in `saved`, one of the two results, make a metric's gate fail.

    The share of the samples that may lack their value is:

    a built-in metric, samples by pdmd          none
    a built-in metric, samples by another tool  MAX_DAMAGED_SHARE, 5 %
    a user's metric, in the student             MAX_DAMAGED_SHARE
    a user's metric, in the base                any, since that is not the student's fault
    """
    if is_user_metric and saved is results.base:
        return False
    lost = sum(_lost_samples(results, saved, key) for key in missing)
    allowed_share = MAX_DAMAGED_SHARE if saved.is_from_another_tool or is_user_metric else 0
    return lost > allowed_share * len(saved.items)


def _lost_samples(results: AlignedResults, saved: SavedResult, key: Key) -> int:
    """Return how many samples count as lost because `saved`, one of the two results, has no value for this key.

    Usually these are all samples behind the value: 1 for a sample's sharpness, or 8 for the diversity of a prompt with
    8 seeds. But the value may be missing only because samples are absent or unreadable:

    - If the prompt has fewer seeds here than on the other side, no sample counts.
    - If one of them is unreadable, none counts. The count of missing samples has the student's unreadable samples, and
      not_judged.py has the base's.
    """
    prompt, seed = key
    other = results.student if saved is results.base else results.base
    prompt_rows = saved.by_prompt.get(prompt, ())
    if len(prompt_rows) < len(other.by_prompt.get(prompt, ())):
        return 0
    rows = [row for row in prompt_rows if seed in ("", row["seed"])]
    has_unreadable = any(row["frames"] == "0" for row in rows)  # an unreadable file is recorded with 0 frames
    return 0 if has_unreadable else len(rows)


def why_gate_fails(results: AlignedResults, gaps: list[str], shared: Sequence[str]) -> str | None:
    """Return why a metric's values are too incomplete to be judged, or None if they are not.

    `gaps` describes the serious gaps in its values, and `shared` has the prompts with a value on both sides.
    """
    other_formats = [results.format_mismatches[prompt] for prompt in shared if prompt in results.format_mismatches]
    both_made_by_pdmd = not (results.base.is_from_another_tool or results.student.is_from_another_tool)
    problems = gaps + other_formats if both_made_by_pdmd else gaps  # other tools' samples may differ in format
    if problems:
        return listed(problems, "; ")
    if len(other_formats) == len(shared):  # no prompt remains
        return "no prompt has it on both sides"
    return None
