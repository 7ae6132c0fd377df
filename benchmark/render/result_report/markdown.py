"""Writes the text of report.md: `markdown` for one benchmark result, and `joint` for several on the same prompts.

A result's report has a summary, a table of its metrics, its artefacts, a picture, and how it was made. The joint report
begins with the overview, and ends with links to the single reports.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from pdmd.io.files import identity_without_path, relative_path

from ...metrics.table import title
from ...results.saved import SavedResult
from ...results.schema import Metric, Result
from ...results.stored_user_metrics import spec_in
from ..formats.markdown_text import code, escape, folded, grid, with_code
from ..formats.markup import relative_url
from .overview import Overview
from .paper import not_run
from .summary import blank_note, summary
from .visible_artefacts import ArtefactTable, unpaired_table

#: What a reader has to know about a suite's numbers.
NOTES = {
    "diversity": "Noise and artefacts also raise diversity, so always read it together with prompt accuracy. "
    "Each prompt counts once, with all its seeds.",
    "camera": "An object that fills much of the frame can be taken for a move of the camera, so look at the clips too.",
    "unconditional": "The values depend on the number of images, and cannot be compared with published FIDs.",
    "text": "Each prompt counts once, with all its seeds. The network that reads the images errs in a few words.",
    "motion": "Noise and artefacts also count as motion, so always read it together with steadiness and prompt "
    "accuracy.",
}


def markdown(saved: SavedResult, picture: Sequence[str]) -> str:
    """Return the report of one result. `picture` has the lines of Markdown that show its picture (contact_sheet.py)."""
    result = saved.result
    artefacts = unpaired_table({saved.name: saved})
    lines = [f"# {escape(result.suite)}: {escape(result.model)}", ""]
    lines += [f"**{escape(summary(result))}**", ""]
    lines += [table([result]), "", *_legend_of_intervals([result]), ""]
    lines += _how_to_read(result)
    lines += _paragraphs(artefacts.ruined_lines())
    lines += _folded_artefacts(artefacts)
    lines += _quirks(result)
    lines += picture
    lines += ["## The metrics", "", *(metric_details(metric, result) for metric in result.metrics)]
    lines += _section("Not measured", _missing_metrics(result))
    lines += _section("Problems", _problems(result))
    lines += _section("How this result was made", [f"- {key}: {escape(text)}" for key, text in facts(result).items()])
    return "\n".join(lines) + "\n"


def joint(saved: Mapping[str, SavedResult], folder: Path, overview: Overview | None) -> str:
    """Return the report of several results, given by label, for a report.md in `folder`.

    It begins with the `overview`, if there is one. All metrics follow, and then links to each result's separate report.
    """
    results = [entry.result for entry in saved.values()]
    lines = [f"# {escape(results[0].suite)}", ""]
    # The table of all metrics, and each model's timing. Below an overview, they are folded away.
    paragraphs = [table(results, list(saved)), *_legend_of_intervals(results)]
    for label, entry in saved.items():
        if speed := entry.result.speed:
            is_in_overview = overview is not None and not speed.doubt  # an overview leaves out unreliable times
            timing = f"timed {speed.breakdown()}" if is_in_overview else speed.in_detail()
            paragraphs.append(escape(f"{label}: {timing}"))
    all_metrics = "\n\n".join(paragraphs)
    if overview:
        lines += [*_overview(overview), folded("All metrics", all_metrics), ""]
    else:
        artefacts = unpaired_table(saved)
        lines += [all_metrics, "", *_paragraphs(artefacts.ruined_lines()), *_folded_artefacts(artefacts)]
    lines += _how_to_read(results[0])
    for label, entry in saved.items():
        lines.append(f"- [{escape(label)}]({relative_url(entry.path.with_name('report.md'), folder)})")
    if command := next_command([*saved.values()], folder, overview):
        lines += ["", f"Next, in this folder: {code(command)}"]
    return "\n".join(lines) + "\n"


def _overview(overview: Overview) -> list[str]:
    """Return the lines of an overview: a headline for each student, the table of all models with its notes, the
    artefacts, and how each model's further metrics changed."""
    lines = []
    for answer in overview.answers:
        lines += [f"**{escape(answer.headline)}**", ""]
        if answer.remarks:
            lines += [*(f"- {with_code(remark)}" for remark in answer.remarks), ""]
    rows = [list(map(escape, overview.cells(row))) for row in overview.rows]
    lines += [grid(overview.head, rows), ""]
    lines += _paragraphs([*overview.remarks, *overview.caveats, *overview.notes])
    lines += _paragraphs([overview.unchecked, *overview.advice])
    lines += [folded("How to read the table", "\n\n".join(map(escape, overview.legend))), ""]
    lines += _folded_artefacts(overview.artefacts)
    for row in overview.rows:
        if row.changes:
            lines += [f"## {escape(f'{row.label} against {overview.base.label}')}", ""]
            lines += [*(f"- {escape(change)}" for change in row.changes), ""]
    return lines


def number(metric: Metric | None) -> str:
    """Return the cell of a metric: its mean and interval, such as "0.163 (0.151 to 0.176)", or a dash for None."""
    if metric is None:
        return "–"
    text = f"{metric.value:.4g}"
    if metric.interval:
        text += f" ({metric.interval.low:.4g} to {metric.interval.high:.4g})"
    if warning := blank_note(metric):
        text += f"; {escape(warning)}"
    return text


def table(results: Sequence[Result], labels: Sequence[str] = ()) -> str:
    """Return a table with a row for each result and a column for each metric, with 95 % intervals.

    The prompt accuracy (`fidelity`) comes first. `labels`, if given, replace the names of the models.
    """
    units: dict[str, str] = {}
    for result in results:
        units |= {metric.name: metric.unit for metric in result.metrics}
    names = sorted(units, key=lambda name: name != "fidelity")
    head = ["model", "n", *(escape(f"{title(name)} ({units[name]})") for name in names)]
    rows = []
    for label, result in zip(labels or [result.model for result in results], results, strict=True):
        measured = min((metric.n for metric in result.metrics), default=0)
        cells = [number(result.metric(name)) for name in names]
        count = f"{measured} of {result.planned}" + (" (stopped early)" if result.stopped_early else "")
        rows.append([escape(label), count, *cells])
    return grid(head, rows)


def _folded_artefacts(artefacts: ArtefactTable) -> list[str]:
    """Return the table of visible artefacts as a collapsed section, or [] if no sample has an artefact."""
    rows = []
    for artefact in artefacts.artefacts:
        rows.append([escape(artefact), *(artefacts.cell(label, artefact) for label in artefacts.columns)])
    if not rows:
        return []
    head = [f"{artefacts.sample_noun} that", *map(escape, artefacts.columns)]
    return [folded(artefacts.in_one_line(), f"{grid(head, rows)}\n\n{artefacts.legend}"), ""]


def _section(heading: str, lines: Sequence[str]) -> list[str]:
    return ["", f"## {heading}", "", *lines] if lines else []


def _quirks(result: Result) -> list[str]:
    """Return what the metrics have noticed about the samples, as a block quotation."""
    lines = []
    for metric in result.metrics:
        lines += [f"> {escape(quirk)}" for quirk in metric.details.get("quirks", [])]
    return [*lines, ""] if lines else []


def _missing_metrics(result: Result) -> list[str]:
    """Return a table of the metrics that were not measured, with the reason and the command that would measure each."""
    rows = []
    for missing in result.missing:
        rows.append([escape(title(missing.metric)), escape(missing.reason), code(missing.command).replace("|", "\\|")])
    return [grid(("metric", "reason", "command that measures it"), rows)] if rows else []


def _problems(result: Result) -> list[str]:
    lines = []
    for sample, problems in result.problems.items():
        reasons = "; ".join(sorted(set(problems.values())))
        lines.append(f"- {escape(sample)}: {escape(reasons)}")
    return lines


def _legend_of_intervals(results: Sequence[Result]) -> list[str]:
    """Return a sentence on the intervals in `table`, or [] if there are too few samples for any."""
    for result in results:
        if any(metric.interval for metric in result.metrics):
            return [f"Ranges are 95 % confidence intervals over {result.units}."]
    return []


def _how_to_read(result: Result) -> list[str]:
    """Return the note on the suite's numbers, and a note on which metrics of the Phased DMD paper the result lacks."""
    return _paragraphs([note(result.suite), not_run(result)])


def _paragraphs(texts: Iterable[str]) -> list[str]:
    lines = []
    for text in texts:
        if text:
            lines += [with_code(text), ""]
    return lines


def metric_details(metric: Metric, result: Result) -> str:
    """Return a list item about one metric: its better direction, count, estimator, kind of interval and details."""
    details = []
    for name, value in metric.details.items():
        if value not in ([], None):
            text = f"({_plain(value)})" if isinstance(value, dict) else _plain(value)
            details.append(f"{name.replace('_', ' ')}: {text}")

    sentences = []
    better = spec_in(result, metric.name).better  # such as "more diverse"
    says_more_than_direction = better != metric.direction  # avoids "Higher is higher"
    if says_more_than_direction:
        sentences.append(f"{metric.direction.capitalize()} is {better}")
    sentences += [f"n = {metric.n}, {metric.missing} missing", f"Estimator: {metric.estimator}"]
    sentences.append(f"Interval: {metric.interval.method if metric.interval else 'none, too few samples'}")
    if details:
        sentences.append(f"Details: {'; '.join(details)}")
    key = "" if title(metric.name) == metric.name else f" ({code(metric.name)} in result.json and in gates)"
    return f"- **{escape(title(metric.name))}**{key}: {escape('. '.join(sentences))}."


def next_command(saved: Sequence[SavedResult], folder: Path, overview: Overview | None = None) -> str:
    """Return the `pdmd compare` command for the first two of these results, to be run in the report's `folder`.

    It has the gates of the report's `overview`. Return "" if there are no two results that can be compared.
    """
    # Only results with rows of samples (`items`) count. Those from a comparison of sets (sets.json) have no such rows.
    folders = list(dict.fromkeys(entry.path.parent for entry in saved if entry.items))
    if len(folders) < 2:
        return ""
    paths = [_path_from(folder, path) for path in folders[:2]]
    paths = [f"./{path}" if path.startswith("-") else path for path in paths]  # so that none looks like an option
    gates = ["--gates", _path_from(folder, Path(overview.gates))] if overview and overview.gates else []
    return shlex.join(["pdmd", "compare", *paths, *gates])


def _path_from(folder: Path, path: Path) -> str:
    """Return a path for a command that runs in the report's `folder`.

    A distant path stays absolute, so that `public` shortens it. The way there, such as ../../home/ann, may name a user.
    """
    folder, path = Path(os.path.abspath(folder)), Path(os.path.abspath(path))
    are_in_working_folder = folder.is_relative_to(Path.cwd()) and path.is_relative_to(Path.cwd())
    return relative_path(path, folder) if are_in_working_folder or path.is_relative_to(folder.parent) else str(path)


def facts(result: Result) -> dict[str, str]:
    """Return the entries of the section "How this result was made", as plain text by topic, such as "seeds"."""
    made, measured = result.made, result.measured
    prompts = dict(made.prompts.stored)
    if made.first_frames.sha256:
        prompts["first frames' sha256"] = made.first_frames.sha256
    # The suite's flag `own_noise` says whether a seed gives each prompt other noise. Without the flag there is no note.
    noise_notes = {"True": "; each prompt has its own noise", "False": "; all prompts share their noise"}
    by_topic = {"model": _plain(identity_without_path(made.model.stored))}
    if made.schedule is not None:
        by_topic["its network got"] = _plain(made.schedule)
    if result.has_prompts:
        by_topic["prompts"] = _plain(prompts)
        by_topic["seeds"] = _plain(made.suite.seeds or None) + noise_notes.get(str(made.suite.own_noise), "")
        by_topic["media"] = _plain(made.media.stored)
    if made.computed is not None:
        by_topic["computed on"] = _plain(made.computed)
    if result.speed:
        by_topic["timed"] = result.speed.breakdown()
    by_topic["measured"] = f"{measured.created} by {measured.command}"
    by_topic["code"] = f"git {_plain(measured.git)}; {_plain(measured.packages)}; {measured.platform}"
    return by_topic


def note(suite: str) -> str:
    """Return the note about a suite's numbers, or "" if it has none. The suite motion-i2v shares the note of motion."""
    return NOTES.get(suite.split("-")[0], "")


def _plain(value: object) -> str:
    """Return a JSON value as text without quotes or brackets. For example, {"steps": 4, "shift": None} becomes "steps
    4, shift none"."""
    if isinstance(value, dict):
        return ", ".join(f"{key} {_plain(item)}" for key, item in value.items())
    if isinstance(value, (list, tuple)):
        return ", ".join(map(_plain, value))
    if isinstance(value, float):
        return f"{value:.4g}"
    return "none" if value is None else str(value)
