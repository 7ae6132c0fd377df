"""Tells the user what went wrong while a folder was scored.

A folder in which nothing could be measured is an error. An optional network that has failed gets only a note.
"""

from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import UserError, note
from pdmd.io.files import write_text

from ..features.weights import can_run
from ..samples.sample_folder import SampleFolder
from .items import NetworkProblem, Scored, items_csv
from .scorer import Scorer


def check_anything_measured(folder: SampleFolder, scorer: Scorer, scored: Scored, out: Path) -> None:
    """Raise UserError unless at least one metric has a mean. `out` is the folder for the result.

    Metrics that look only at a few key frames, such as sharpness, do not count, because any readable file has them.
    They do count for a folder with a single image, because the metrics that compare a folder's images with each other
    (`of_folder`) cannot have a value there.

    Before the error is raised, items.csv is written, since it lists the problem of each sample.
    """
    specs = {metric.name: metric.spec for metric in scorer.metrics_for(folder)}
    is_one_image = len(scored.items) == 1 and any(spec.of_folder for spec in specs.values())
    for metric in scored.metrics:
        if is_one_image or not specs[metric.name].key_frames:
            return
    if not (out / "result.json").exists():  # never overwrite the items.csv of an earlier result
        write_text(out / "items.csv", items_csv(scored.items))
    reason = _why_nothing(scored, list(specs), scorer, is_generated=folder.path == out)
    raise UserError(f"{folder.path}: {reason}")


def _why_nothing(scored: Scored, tried: Sequence[str], scorer: Scorer, is_generated: bool) -> str:
    """Return why a folder has no value of any metric, and what the user should do.

    `tried` names the metrics that could run, because any networks that they need are loaded. If one of these has no
    value, the samples are at fault. Otherwise the networks are unavailable. `is_generated` says that pdmd has made the
    samples.
    """
    for metric in scored.missing:
        if metric.metric in tried:
            if is_generated:
                return f"{metric.reason}; check the model and the size of its samples"
            return f"{metric.reason}; correct the files, or leave them out"
    # Guards are left out: these metrics only check that a gain in motion or diversity does not come with worse samples.
    reasons = dict.fromkeys(metric.reason for metric in scored.missing if not scorer.table[metric.metric].is_guard)
    advice = "add --fetch to measure with every network" if can_run() else "install torch, which these networks need"
    return f"nothing could be measured: {', '.join(reasons)}; {advice}"


def note_failures(folder: SampleFolder, scored: Scored) -> None:
    """Name each metric whose optional network has failed on some samples, and give the first cause."""
    reasons: dict[str, list[str]] = {}
    for item in scored.items:
        for metric, reason in item.problems.items():
            if isinstance(reason, NetworkProblem):
                reasons.setdefault(metric, []).append(reason)
    for metric, failed in reasons.items():
        note(f"{failed[0]}; {folder.name} lacks {metric} in {len(failed)} of {len(scored.items)} samples")
