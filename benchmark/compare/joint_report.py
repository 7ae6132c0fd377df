"""`pdmd report`: several results in one report, which opens with how they differ from their base."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import numpy as np

from pdmd.errors import UserError
from pdmd.io.files import write_text

from ..metric_table import LIKENESS, title
from ..report.markdown import is_teacher, joint
from ..report.results_page import labelled, results_page
from ..results.saved import read_saved
from ..stats import LEVEL
from .align.aligned_results import AlignedResults
from .align.comparable import check_comparable
from .align.paired_values import pair_all
from .judge.changes import change_of
from .say import words

PROMPTS = 3  # that a line names


def joint_report(paths: Sequence[Path], out: Path) -> list[Path]:
    """Write one report.md and report.html of several results on the same prompts into `out`. They open with the paired
    differences from the first result, the base; teachers come first.

    Returns the paths of both. Raises UserError if `out` is a file, if a result comes twice, or if they do not compare.
    """
    base, *others = saved = sorted(map(read_saved, paths), key=lambda entry: not is_teacher(entry.result))
    changes = {}
    for entry in others:
        results = check_comparable(base, entry, same_noise=False, by_prompt=False)
        changes[f"{entry.name} against {base.name}"] = differences(results)
    if out.exists() and not out.is_dir():
        raise UserError(f"--out {out} is a file; reports need a folder")
    by_label = labelled(saved)
    reports = {
        out / "report.md": joint(by_label, out, changes),
        out / "report.html": results_page(by_label, out, changes),
    }
    for path, text in reports.items():
        write_text(path, text)
    return list(reports)


def differences(results: AlignedResults) -> list[str]:
    """How each metric differs between two results, a line each."""
    lines = []
    for values in pair_all(results):
        change = change_of(values, LEVEL, None)
        if change.judged.interval:
            lines.append(f"{title(change.metric)}: {words.change_words(change)}")
            if change.metric == LIKENESS:  # the page has no values of this metric, since it belongs to two results
                losses = values.losses.drops
                lost = [values.ids[i] for i in np.argsort(-losses, kind="stable")[:PROMPTS] if losses[i] > 0]
                lines[-1] += f"; least in {', '.join(lost)}" if lost else ""
    return lines
