"""Chooses the samples and plots that show a comparison of a student with its base, in a browser or in a notebook.

`exhibits` gathers what the page's template needs. From the top, the page has:

- the opening: a few samples that show what the headline is about, and a plot if the clips decay over time;
- the table, with a forest plot of each metric's change, and a plot of where the motion went;
- the gallery: the prompts with artefacts and those that changed most, with base and student side by side.

The last section renders the much shorter view for a notebook.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, assert_never

import numpy as np
from markupsafe import Markup

from pdmd.errors import visible

from ...artefacts.decay import TIMES
from ...artefacts.faults import DRIFTING, MOTION_ARTEFACTS, find_artefacts
from ...judging.checks import UNDECIDED
from ...judging.comparison import Change, Comparison
from ...judging.counts.decaying_clips import decaying, duration_of, has_decay_curves
from ...judging.evidence import Check, Count, MeasuredGate, NotJudged, SpeedGate, TooEarly, UnmeasuredGate
from ...judging.paired_tests import Ratio
from ...metrics.table import SUBJECT_MOTION, TOPICS, for_each_estimator, title
from ...results.stored_user_metrics import gate_spec_in, spec_in
from ..formats.charts import TimePlot, time_plot
from ..formats.embedded_media import load_sample
from ..formats.flow_plot import flow_plot
from ..result_report.gallery import gallery
from ..result_report.prompt_choice import (
    PromptGroup,
    TellingPrompt,
    choose_opening,
    each_once,
    first_samples,
    ordinary_prompts,
)
from ..verdict import sentences, tables, words
from ..verdict.causes import (
    doubtful_prompts,
    greatest_loss,
    leading_count,
    open_checks,
    ranked_estimates,
    ranked_failures,
)
from .artefact_table import artefact_table

PICTURE = Markup(
    '<figure style="margin:.3em 0"><figcaption>{}</figcaption>'
    '<img src="{}" alt="first to last frame" style="max-width:100%"></figure>'
)
LATEST_PAGE = "compare.html"
MAX_NAME_BYTES = 100  # of a model's name in a page's file name; file systems allow 255 in all
SHOWN_PROMPTS = 3  # under each heading of the gallery, such as a metric's greatest losses


def exhibits(comparison: Comparison) -> dict[str, Any]:
    """Return the variables of comparison.html.j2."""
    base, student = _label("base", comparison.base.model), _label("student", comparison.student.model)
    means: dict[str, dict[str, dict[str, float]]] = {base: {}, student: {}}  # by model, metric and prompt id
    if comparison.has_prompts:
        for change in comparison.changes:
            means[base][change.metric] = {prompt.id: prompt.base for prompt in change.prompts}
            means[student][change.metric] = {prompt.id: prompt.student for prompt in change.prompts}
    results = {base: comparison.results.base, student: comparison.results.student}
    artefacts = artefact_table(results, {student: comparison})
    ordinary = ordinary_prompts(results, means, artefacts)  # near the median; they fill up the opening
    opening = choose_opening(results, ordinary, artefacts, telling_prompt(comparison), student)
    return {
        "tables": tables,
        "forest": forest,
        "has_forest": lambda rows: any(map(forest, rows)),
        "decay": decay_plot(comparison, base, student),
        "flows": flow_plot(results),
        "artefacts": artefacts,
        "motion_is_at_fault": is_motion_at_fault(comparison),
        **gallery(results, means, prompts_to_show(comparison), opening),
    }


def _label(side: str, model: str) -> str:
    return side if model == side else f"{side}: {model}"


def is_motion_at_fault(comparison: Comparison) -> bool:
    """Return whether a metric or an artefact of motion has failed, or else leaves the verdict undecided."""
    about_motion = *TOPICS["motion"], *TOPICS["dynamic degree"], *TOPICS["camera"], *MOTION_ARTEFACTS
    about_motion += for_each_estimator(SUBJECT_MOTION)
    return any(check.name in about_motion and check.status == comparison.verdict for check in open_checks(comparison))


def paths_in(folder: Path, comparison: Comparison) -> tuple[Path, Path]:
    """Return the two paths under which the page is saved in the `folder` of the results.

    The first path always holds the latest page. The second is named after both results, so that each comparison keeps
    its page.
    """
    names = [side.path.resolve().parent.name for side in (comparison.results.base, comparison.results.student)]
    return folder / LATEST_PAGE, folder / file_name(names)


def file_name(names: Sequence[str]) -> str:
    """Return the name of the page that compares the results with these names, such as "compare-base-student.html"."""
    short_names = [os.fsencode(name.replace("/", "-"))[-MAX_NAME_BYTES:].decode(errors="ignore") for name in names]
    return f"compare-{'-'.join(short_names)}.html"


# The opening and the gallery.


def telling_prompt(comparison: Comparison) -> TellingPrompt | None:
    """Choose the prompt that best shows what the headline is about, for the top of the page, if any prompt does.

    An undecided verdict shows a prompt that leaves it in doubt. A failure shows the cause that its headline names. If
    no sample can show that cause, as with missing samples or speed, the next failure is shown.
    """
    if comparison.verdict == UNDECIDED:
        prompts, reason = doubtful_prompts(comparison)
        estimates = [] if leading_count(comparison) else ranked_estimates(comparison)
        shows_subjects = bool(estimates) and _is_about_subjects(estimates[0].change.metric, comparison)
        return TellingPrompt(prompts[0], reason[0].upper() + reason[1:], shows_subjects) if prompts else None
    if not comparison.has_prompts:
        return None
    for check in ranked_failures(comparison):
        if prompt := _prompt_of_failure(check, comparison):
            return prompt
    return None


def _prompt_of_failure(check: Check, comparison: Comparison) -> TellingPrompt | None:
    """Return the prompt that best shows a failed check, or None if no prompt shows it."""
    match check.evidence:
        case Count() as count if count.prompts_to_look_at:
            reason = sentences.SAMPLES_WITH_FAULT.format(samples=count.noun.capitalize(), description=count.description)
            return TellingPrompt(_gained_in(count, comparison), reason)
        case MeasuredGate() | UnmeasuredGate():
            return _prompt_of_loss(check.name, comparison)
        case Count() | SpeedGate() | TooEarly() | NotJudged():
            return None
        case _:
            assert_never(check.evidence)


def _prompt_of_loss(metric: str, comparison: Comparison) -> TellingPrompt | None:
    for change in comparison.changes:
        if change.metric == metric and (worst := greatest_loss(change, comparison)):
            is_lower_better = spec_in(comparison.results.student.result, metric).direction == "lower"
            reason = f"Greatest {'rise' if is_lower_better else 'loss'} of {title(metric)}"
            return TellingPrompt(worst, reason, _is_about_subjects(metric, comparison))
    return None


def _is_about_subjects(metric: str, comparison: Comparison) -> bool:
    return comparison.results.availability(metric).is_subject_motion


def _gained_in(count: Count, comparison: Comparison) -> str:
    """Return the id of a prompt with the artefact. If possible, the base does not have it there."""
    if not count.base:
        return count.prompts[0]
    base, _ = comparison.results.samples
    has_artefact = find_artefacts(base, student=False).get(count.name)
    in_base = set() if has_artefact is None else set(base.prompts[has_artefact].tolist())
    return next((prompt for prompt in count.prompts if prompt not in in_base), count.prompts[0])


def prompts_to_show(comparison: Comparison) -> list[PromptGroup]:
    """Return the groups of prompts for the page's gallery, each with its heading.

    Each artefact that stands out has a group. Each metric has a group for its greatest losses, and another for its
    greatest gains. The groups of the artefacts and metrics that have failed come first, and no prompt appears twice.
    Samples without prompts are simply shown in order.
    """
    if not comparison.has_prompts:
        return first_samples(comparison.results.student)
    groups: list[tuple[str, str, tuple[str, ...]]] = []  # the artefact or metric, the heading, and the prompt ids
    for check, count in comparison.counts:
        if count.stands_out and not check.is_repeat:  # a repeat is a fault that is shown under a better name
            groups.append((count.name, str(count), count.prompts))
    for change in comparison.changes:
        name = title(change.metric)
        meaning = spec_in(comparison.results.student.result, change.metric).when_low
        losses = tuple(prompt.id for prompt in change.prompts if prompt.loss > 0)
        gains = tuple(prompt.id for prompt in reversed(change.prompts) if prompt.loss < 0)
        groups.append((change.metric, f"Greatest losses: {name}" + (f" (low if {meaning})" if meaning else ""), losses))
        groups.append((change.metric, f"Greatest {_gains_or_rises(change, comparison)}: {name}", gains))
    subject_metrics = [change.metric for change in comparison.changes if _is_about_subjects(change.metric, comparison)]
    groups.sort(key=lambda group: group[0] not in comparison.failed)
    about_subjects = {heading for name, heading, _ in groups if name in subject_metrics}
    chosen = each_once([(heading, prompts) for _, heading, prompts in groups], SHOWN_PROMPTS)
    return [replace(group, shows_subjects=group.title in about_subjects) for group in chosen]


def _gains_or_rises(change: Change, comparison: Comparison) -> str:
    """Return the word for a metric's better values: "gains", or the neutral "rises" if artefacts may have caused them.

    Flicker, for example, can pass for more motion. So the word is "rises" if a prompt has risen more than in any good
    model, or if the headline mentions an artefact.
    """
    max_factor = gate_spec_in(comparison.results.student.result, change.metric).max_sound_rise
    if max_factor is None:
        return "gains"
    greatest_gains = change.prompts[-SHOWN_PROMPTS:]
    is_suspicious = any(prompt.student > max_factor * prompt.base for prompt in greatest_gains)
    return "rises" if is_suspicious or any(count.notable for count in comparison.faults) else "gains"


# The forest plot.


def forest(row: tables.TableRow) -> dict[str, float] | None:
    """Lay out one row of the forest plot, which draws each change with its interval. Returns None without an interval.

    All positions are in percent of an axis that has "no change" at 50:

    estimate    the change
    low, high   the ends of its interval. A far end on the good side is cut off at 0 or 100
    start, end  the band that the gate allows; absent without a gate
    """
    if row.interval is None or isinstance(row.change, str):
        return None
    allowed = row.allowed or 0.0  # the change at the gate's margin, such as -0.2; 0 without a gate
    # The axis runs from -reach to +reach. It must hold the change, the margin, and the interval's ends on the bad side,
    # which are those with the sign of `allowed`. So with -0.2 allowed and an interval from -0.3 to +5, it holds -0.3,
    # and +5 is cut off. Without a gate, it holds both ends.
    bad_ends = [end for end in (row.interval.low, row.interval.high) if end * allowed >= 0]
    must_show = *bad_ends, allowed or _large_change(row), row.change
    reach = 1.1 * max(abs(value) for value in must_show) or 1.0

    def position(change: float) -> float:
        return round(min(100.0, max(0.0, 50 + 50 * change / reach)), 2)

    positions = {
        "low": position(row.interval.low),
        "high": position(row.interval.high),
        "estimate": position(row.change),
    }
    if allowed < 0:
        positions |= {"start": position(allowed), "end": 100.0}
    elif allowed > 0:
        positions |= {"start": 0.0, "end": position(allowed)}
    return positions


def _large_change(row: tables.TableRow) -> float:
    """Return a large change in the row's unit. An axis without a gate has room for it, so small changes look small."""
    # LARGE_CHANGE is a factor. A ratio is relative already, and any other change is in the unit of the base's mean.
    base = row.means[0] if row.means and row.scale != Ratio.name else 1.0
    return (words.LARGE_CHANGE - 1) * base


# The plot "decay over time", which shows how clips burn, discolour or melt as they go on.


@dataclass(frozen=True)
class DecayPlot:
    plot: TimePlot
    caption: str


def decay_plot(comparison: Comparison, base_label: str, student_label: str) -> DecayPlot | None:
    """Return the plot of both models' median decay, or None if the comparison reports no decay."""
    results = comparison.results
    reports_decay = any(count.name == DRIFTING and count.notable for count in comparison.faults)
    if not reports_decay or not has_decay_curves(results):
        return None
    _, student_samples = results.samples
    decay = decaying(student_samples)
    if decay is None:
        return None

    worst = int(decay.excess.argmax())  # the index of the student's clip that decays most
    sides = [
        (base_label, student_samples.partners),  # the base's clip for each of the student's clips
        (student_label, student_samples.rows),
    ]
    curves = {}
    for label, clips in sides:
        length, time_unit = duration_of(clips[worst])
        clip_curves = [decay.kind.curve(clip) for clip in clips]
        median = np.median([curve for curve in clip_curves if curve is not None], axis=0)
        curves[label] = (length * TIMES).tolist(), median.tolist()  # TIMES run from 0 to 1
    # The y axis reaches at least twice the allowed decay, and a vertical line marks where the decay typically sets in.
    # `length` and `time_unit` come from the loop's last pass, so they are those of the student's worst clip.
    plot = time_plot(curves, 2 * decay.kind.limit, mark=decay.onset * length)
    about_mark = "The dashed line marks when the decay typically becomes too large."
    return DecayPlot(plot, f"{decay.kind.unit} in the median clip, by {time_unit}. {about_mark}")


# The notebook.


def with_notebook_view(comparison: Comparison) -> Comparison:
    """Return the same comparison, able to display itself in a notebook."""
    return replace(comparison, to_html=notebook_cell)


def notebook_cell(comparison: Comparison) -> str:
    """Return the HTML for a notebook: the headline, a list of the summary's other lines, and the worst pair."""
    headline, *answers = map(visible, comparison.summary)
    items = Markup("").join(Markup("<li>{}</li>").format(answer) for answer in answers)
    return str(Markup("<p><b>{}</b></p><ul>{}</ul>{}").format(headline, items, worst_pair(comparison)))


def worst_pair(comparison: Comparison) -> Markup:
    """Return the HTML of both samples of the prompt with the greatest loss, preferring a metric that failed.

    The HTML is empty if nothing was lost, or if the samples are gone.
    """
    failures_first = sorted(comparison.changes, key=lambda change: change.metric not in comparison.failed)
    with_loss = [change for change in failures_first if change.prompts and change.prompts[0].loss > 0]
    if not with_loss or not comparison.has_prompts:
        return Markup("")
    change = with_loss[0]
    worst = change.prompts[0]
    html = Markup("<p>Greatest loss in {}: {}</p>").format(title(change.metric), visible(worst.prompt or worst.id))
    base, student = comparison.results.base, comparison.results.student
    for saved, file, value in ((base, worst.base_file, worst.base), (student, worst.student_file, worst.student)):
        sample = load_sample(saved.home, {"seed": "", "file": file}, estimator=None)
        if sample.problem:
            return Markup("")
        caption = f"{visible(saved.name)}: {value:.3g} {change.unit}"
        html += PICTURE.format(caption, sample.strip or sample.picture)
    return html
