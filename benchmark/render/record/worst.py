"""Orders a model's prompts from the worst to the best. Every report that says "worst" takes the order from here.

A student's worst prompts are those that show the cause of its verdict. If the cause is an artefact, the prompts that
have it come first. If it is a metric, the prompts are ordered by their loss in that metric. After a pass, they are
ordered by their loss in the metric that answers the suite's question.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, compress

from ...artefacts.faults import TOTAL_FAILURES, find_artefacts
from ...judging.change_records import Change
from ...judging.comparison import Comparison
from ...judging.evidence import Count
from ...metrics.table import TOPICS, title
from ...results.saved import SavedResult
from ...results.stored_user_metrics import spec_in
from ...results.values import values
from ..wording.losses import by_loss, loss_title
from .models import Model, Student


@dataclass(frozen=True)
class WorstFirst:
    """A model's prompts in order.

    ids          all prompts, by their ids in the base
    metric       the metric that orders them; empty if they have no values
    reason       what is wrong with the first prompt, such as "clips that flicker" or "greatest loss of sharpness"
    shows_cause  whether the first prompt shows the cause of a verdict
    artefact     the name of the artefact that is this cause, if any
    files        the student's samples that have this artefact
    """

    model: Model
    ids: Sequence[str]
    metric: str = ""
    reason: str = ""
    shows_cause: bool = False
    artefact: str = ""
    files: Sequence[str] = ()


def worst_first(student: Student) -> WorstFirst:
    """Return the order of a student's prompts. Prompts that were not compared come last."""
    comparison = student.comparison
    if not comparison.has_prompts:
        return WorstFirst(student, list(student.saved.by_prompt))

    # A metric orders all prompts: the cause if that is a metric, or else the suite's main metric, or else the first.
    cause = _visible_cause(student)
    change = cause if isinstance(cause, Change) else student.main_change or next(iter(comparison.changes), None)
    ids, metric, reason = [], "", ""
    if change:
        ids, metric = [prompt.id for prompt in by_loss(change, comparison)], change.metric
        reason = f"greatest {'loss' if change.direction == 'higher' else 'rise'} of {loss_title(change)}"

    # If the cause is an artefact, its prompts move to the front, in the order of its files. A prompt may now be in the
    # list several times, and keeps its first place.
    artefact, files = "", []
    if isinstance(cause, Count):
        artefact, files = cause.name, _affected_files(cause, comparison)
        id_by_file = {row["file"]: row["id"] for row in comparison.results.student.items}
        ids = [id_by_file[file] for file in files if file in id_by_file] + [*cause.prompts, *ids]
        reason = f"{cause.noun} that {cause.description}"

    ids_in_base = [student.base_ids.get(prompt_id, prompt_id) for prompt_id in ids]
    each_once = list(dict.fromkeys([*ids_in_base, *student.saved.by_prompt]))
    return WorstFirst(student, each_once, metric, reason, shows_cause=cause is not None, artefact=artefact, files=files)


def worst_first_alone(model: Model) -> WorstFirst:
    """Return the order of the prompts of a model that has no base.

    Prompts with a ruined sample (blank, pure noise or frozen) come first. The others are ordered by the metric that the
    suite asks about, or else by the first metric of any topic that the result has.
    """
    saved = model.saved
    metric = saved.result.first_metric([*TOPICS.get(saved.result.suite, ()), *chain(*TOPICS.values())])
    if metric is None or not saved.result.has_prompts:
        return WorstFirst(model, list(saved.by_prompt))
    ruins = [artefact for artefact in model.artefacts if artefact.name in TOTAL_FAILURES and artefact.affected]
    ids = [*chain(*(ruin.prompts for ruin in ruins)), *by_value(saved, metric.name), *saved.by_prompt]
    reasons = ["ruined samples"] if ruins else []
    reasons.append(f"{'lowest' if metric.direction == 'higher' else 'highest'} {title(metric.name)}")
    files = list(chain(*(ruin.files for ruin in ruins)))
    return WorstFirst(model, list(dict.fromkeys(ids)), metric.name, ", then ".join(reasons), files=files)


def by_value(saved: SavedResult, metric: str) -> dict[str, float]:
    """Return each prompt's value of a metric by the prompt's id, from the worst value to the best."""
    means = values(saved, metric).means
    is_lower_better = spec_in(saved.result, metric).direction == "lower"
    return {key: means[key] for key in sorted(means, key=means.__getitem__, reverse=is_lower_better)}


def _visible_cause(student: Student) -> Count | Change | None:
    """Return the artefact or the metric that the verdict is about, or None after a pass.

    Some causes cannot be seen in a sample, such as a lack of speed. The first failed check that can be seen then takes
    their place: a count with prompts to look at, or a metric in which some prompt has a loss. There may be none.
    """
    if student.cause is None:
        return None
    for check in student.cause, *student.comparison.failed_checks:
        if check.count and check.count.prompts_to_look_at:
            return check.count
        for change in student.comparison.changes:
            if change.metric == check.name and any(prompt.loss > 0 for prompt in by_loss(change, student.comparison)):
                return change
    return None


def _affected_files(count: Count, comparison: Comparison) -> list[str]:
    """Return the student's files that have an artefact.

    A file comes last if its partner has the artefact too, because such a pair does not show what the student has lost.
    """
    base_samples, _ = comparison.results.samples
    has_artefact = find_artefacts(base_samples, student=False).get(count.name) if count.base else None  # for each row
    if has_artefact is None:  # the base has no such samples, or the count has no detector
        return list(count.affected_files)
    in_base = {row["file"] for row in compress(base_samples.rows, has_artefact)}
    in_both = {row["file"] for partner, row in comparison.results.paired_rows if partner["file"] in in_base}
    return sorted(count.affected_files, key=lambda file: file in in_both)
