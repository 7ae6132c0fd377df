"""`pdmd report`: several results in one report, which opens with how they differ from their base."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.files import write_text

from ..metrics.table import LIKENESS, title
from ..report.markdown import DifferenceInWords, is_teacher, joint
from ..report.results_page import labelled, results_page
from ..results.saved import SavedResult, read_all_saved
from .align.values import align_saved
from .gate_files import Gates
from .judge.comparison import Comparison
from .judge.verdict import judge
from .render import words
from .render.answer import gained_and_kept

NAMED_PROMPTS = 3  # in one line
NO_GATES = Gates("none", ())


def joint_report(paths: Sequence[Path], out: Path) -> list[Path]:
    """Write one report.md and report.html of several results on the same prompts into `out`. They open with the paired
    differences from the first result, the base; teachers come first.

    Returns the paths of both. Raises UserError if `out` is a file, if a result is named twice, or if the results cannot
    be compared.
    """
    saved = base_first(paths)
    one_file = len(paths) == 1  # if it has several results, it is an earlier sets.json, which has no samples to pair
    return write_joint_report(saved, [] if one_file else against_base(saved), out)


def base_first(paths: Sequence[Path]) -> list[SavedResult]:
    """Load the results at these paths, with the teachers' results first."""
    saved = []
    for path in paths:
        saved += read_all_saved(path)
    return sorted(saved, key=lambda entry: not is_teacher(entry.result))


def against_base(saved: Sequence[SavedResult]) -> list[DifferenceInWords]:
    """How each further result differs from the first one. Raises UserError if the results cannot be compared."""
    base, *others = saved
    compared = []
    for entry in others:
        aligned = align_saved(base, entry, same_noise=False, by_prompt=False)  # their means share one table
        comparison = judge(aligned, NO_GATES)
        heading = f"{entry.name} against {base.name}"
        compared.append(DifferenceInWords(heading, gained_and_kept(comparison), differences(comparison)))
    return compared


def write_joint_report(saved: Sequence[SavedResult], compared: Sequence[DifferenceInWords], out: Path) -> list[Path]:
    """Write both reports, and return their paths."""
    if out.exists() and not out.is_dir():
        raise UserError(f"--out {out} is a file; reports need a folder")
    by_label = labelled(saved)
    reports = {
        out / "report.md": joint(by_label, out, compared),
        out / "report.html": results_page(by_label, out, compared),
    }
    for path, text in reports.items():
        write_text(path, text)
    return list(reports)


def differences(comparison: Comparison) -> list[str]:
    """How each metric differs between two results, a line each."""
    lines = []
    for change in comparison.changes:
        if not (change.judged.interval or change.judged.stopped > 0):
            continue
        line = f"{title(change.metric)}: {words.change_words(change)}"
        lost = [prompt.id for prompt in change.prompts[:NAMED_PROMPTS] if prompt.loss > 0]
        if change.metric == LIKENESS and lost:  # the page has no values of this metric, since it belongs to two results
            line += f"; least in {', '.join(lost)}"
        lines.append(line)
    return lines
