"""A comparison for a browser and a notebook.

The page has the answers, the numbers, and the prompts that changed most, base and student side by side. A notebook
shows the answers, and the pair that lost most.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from markupsafe import Markup

from pdmd.errors import visible

from ...artefacts.faults import MISSING
from ...judging.artefact_counts import ArtefactCount
from ...judging.checks import FAILED, UNDECIDED, word
from ...judging.comparison import Change, Comparison
from ...judging.paired_tests import Ratio
from ...metrics.table import title
from ...results.stored_user_metrics import gate_spec_in, spec_in
from ..formats.embedded_media import PageMedia, estimator_for_pictures
from ..formats.flow_plot import flow_plot
from ..result_report.featured_samples import choose_opening
from ..result_report.results_page import PromptGroup, each_once, first_samples, gallery, ordinary_prompts
from ..verdict import tables, words
from ..verdict.causes import doubtful_prompts
from .artefact_table import artefact_table
from .decay_plot import decay_plot

PICTURE = Markup(
    '<figure style="margin:.3em 0"><figcaption>{}</figcaption>'
    '<img src="{}" alt="first to last frame" style="max-width:100%"></figure>'
)
LATEST_PAGE = "compare.html"
MAX_NAME_BYTES = 100  # of a model's name in a page's file name; file systems allow 255 in all
SHOWN_PROMPTS = 3  # with the greatest losses of a metric, and as many with the greatest gains


def exhibits(comparison: Comparison, folder: Path | None) -> dict[str, Any]:
    """What comparison.html.j2 needs, for a page that is saved in `folder`. Without a folder, it links to no clip."""
    base, student = f"base: {comparison.base.model}", f"student: {comparison.student.model}"
    means: dict[str, dict[str, dict[str, float]]] = {base: {}, student: {}}
    for change in comparison.changes if comparison.has_prompts else ():
        means[base][change.metric] = {prompt.id: prompt.base for prompt in change.prompts}
        means[student][change.metric] = {prompt.id: prompt.student for prompt in change.prompts}
    sides = {base: comparison.results.base, student: comparison.results.student}
    artefacts = artefact_table(sides, {student: comparison})
    opening = choose_opening(sides, ordinary_prompts(sides, means, artefacts), opening_evidence(comparison), student)
    return {
        "word": word,
        "words": words,
        "tables": tables,
        "forest": forest,
        "decay": decay_plot(comparison),
        "flows": flow_plot(sides),
        "artefacts": artefacts,
        **gallery(sides, means, folder, prompts_to_show(comparison), opening),
    }


def paths_in(folder: Path, comparison: Comparison) -> tuple[Path, Path]:
    """Where the page goes in the folder of the results: the latest page, and a file that is named after both results,
    so that each comparison keeps its page."""
    names = [side.path.resolve().parent.name for side in (comparison.results.base, comparison.results.student)]
    return folder / LATEST_PAGE, folder / file_name(names)


def file_name(names: Sequence[str]) -> str:
    """The name of the page that compares the results with these names."""
    short_names = [os.fsencode(name.replace("/", "-"))[-MAX_NAME_BYTES:].decode(errors="ignore") for name in names]
    return f"compare-{'-'.join(short_names)}.html"


def failures_first(comparison: Comparison) -> list[Change]:
    return sorted(comparison.changes, key=lambda change: change.metric not in comparison.failed)


def opening_evidence(comparison: Comparison) -> dict[str, str]:
    """The id of the prompt that best shows what the headline is about, with the reason. Empty if no sample shows it."""
    if comparison.verdict == UNDECIDED:
        prompts, reason = doubtful_prompts(comparison)
        return {prompts[0]: reason[0].upper() + reason[1:]} if prompts else {}
    if not comparison.has_prompts:
        return {}
    by_loss = {}
    for change in comparison.changes:
        if change.metric in comparison.failed and change.prompts and change.prompts[0].loss > 0:
            by_loss = {change.prompts[0].id: f"Greatest loss of {title(change.metric)}"}
            break
    for count in sorted(comparison.faults, key=lambda count: count.base):
        if count.base and by_loss:
            break  # both samples of a pair may have this artefact, so the loss is clearer
        if count.status == FAILED and count.name != MISSING and count.prompts:
            return {count.prompts[0]: f"{count.what.capitalize()} that {count.says}"}
    return by_loss


def prompts_to_show(comparison: Comparison) -> list[PromptGroup]:
    """The first prompts of each artefact that stands out, and for each metric those with the greatest losses and the
    greatest gains. What failed comes first, and each prompt comes once. Samples without prompts are shown in order."""
    if not comparison.has_prompts:
        return first_samples(comparison.results.student)
    counts = [count for check, count in comparison.with_evidence(ArtefactCount) if not check.is_repeat]
    candidates = [(count.name, str(count), count.prompts) for count in counts if count.stands_out]
    for change in comparison.changes:
        name, reason = title(change.metric), spec_in(comparison.results.student.result, change.metric).when_low
        lost = f"Greatest losses: {name}" + (f" ({reason})" if reason else "")
        rises = tuple(p.id for p in reversed(change.prompts) if p.loss < 0)
        candidates.append((change.metric, lost, tuple(p.id for p in change.prompts if p.loss > 0)))
        candidates.append((change.metric, f"Greatest {_rises(change, comparison)}: {name}", rises))
    candidates.sort(key=lambda candidate: candidate[0] not in comparison.failed)
    return each_once([(heading, prompts) for _, heading, prompts in candidates], SHOWN_PROMPTS)


def _rises(change: Change, comparison: Comparison) -> str:
    """The word for a metric's better values. They are no gains if damage may have caused them."""
    limit = gate_spec_in(comparison.results.student.result, change.metric).max_sound_rise
    if limit is None:
        return "gains"
    is_suspicious = any(prompt.student > limit * prompt.base for prompt in change.prompts[-SHOWN_PROMPTS:])
    return "rises" if is_suspicious or any(count.notable for count in comparison.faults) else "gains"


def forest(row: tables.TableRow) -> dict[str, float] | None:
    """One row of the forest plot: the positions of a change, its interval and its gate's allowed range, in percent of
    an axis with 0 in the middle. A far end on the good side is cut off. Without a gate, the axis has room for a large
    change, so that a small change looks small. None if the row has no interval."""
    if row.interval is None or row.change is None:
        return None
    ends, allowed = (row.interval.low, row.interval.high), row.allowed or 0.0
    on_the_bad_side = [end for end in ends if end * allowed >= 0]
    least = allowed or (words.LARGE_CHANGE - 1) * (row.means[0] if row.means and row.scale != Ratio.name else 1.0)
    reach = 1.1 * max(map(abs, (*on_the_bad_side, least, row.change))) or 1.0

    def place(change: float) -> float:
        return round(min(100.0, max(0.0, 50 + 50 * change / reach)), 2)

    places = {"low": place(ends[0]), "high": place(ends[1]), "estimate": place(row.change)}
    if allowed:
        places |= {"start": place(allowed), "end": 100.0} if allowed < 0 else {"start": 0.0, "end": place(allowed)}
    return places


def shown(comparison: Comparison) -> Comparison:
    """The same comparison, able to display itself in a notebook."""
    return replace(comparison, to_html=notebook_cell)


def notebook_cell(comparison: Comparison) -> str:
    headline, *answers = map(visible, comparison.summary)
    listed = Markup("").join(Markup("<li>{}</li>").format(answer) for answer in answers)
    return str(Markup("<p><b>{}</b></p><ul>{}</ul>{}").format(headline, listed, worst_pair(comparison)))


def worst_pair(comparison: Comparison) -> Markup:
    """Both samples of the prompt with the greatest loss, preferring a metric that failed. Empty if nothing was lost
    or the samples are gone."""
    change = next((c for c in failures_first(comparison) if c.prompts and c.prompts[0].loss > 0), None)
    if change is None or not comparison.has_prompts:
        return Markup("")
    worst = change.prompts[0]
    html = Markup("<p>Greatest loss in {}: {}</p>").format(title(change.metric), visible(worst.prompt or worst.id))
    base, student = comparison.results.base, comparison.results.student
    for saved, file, value in ((base, worst.base_file, worst.base), (student, worst.student_file, worst.student)):
        sample = PageMedia().show(saved.home, {"seed": "", "file": file}, estimator_for_pictures(saved.result))
        if sample.problem:
            return Markup("")
        caption = f"{visible(saved.name)}: {value:.3g} {change.unit}"
        html += PICTURE.format(caption, sample.strip or sample.picture)
    return html
