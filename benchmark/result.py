"""Step 4, result: a folder's scores become result.json, with the tables that a comparison reads.

    items.csv     a row for each sample, with a column for each metric and each statistic of artefacts
    prompts.csv   a row for each prompt, if the samples are images
    *.npz         embeddings and signatures
    result.json   each metric's mean and interval, what is missing and why, and the provenance

results/result.py has the schema, and `load(path)` reads it. The judge gets nothing but these files, so a result can be
kept as a baseline without its samples.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

from pdmd._compat.earlier_names import also_accepts
from pdmd.errors import UserError, warn
from pdmd.io.files import write_text
from pdmd.io.outputs import remove_output

from .features.weights import can_run
from .generating.earlier import RESULT_FILES, set_aside
from .results import embeddings, provenance, signatures
from .results.causes import causes_record
from .results.judging import judging_record
from .results.result import SCHEMA_VERSION, Result, load, save
from .results.saved import has_own_items
from .results.user_metrics import USER_CODE, USER_METRICS, record_of
from .samples.sample_folder import SampleFolder
from .samples.speed import SPEED
from .scoring import world
from .scoring.items import NetworkProblem, Scored, embeddings_of, items_csv, prompts_csv
from .scoring.scorer import Scorer


def make_result(folder: SampleFolder, scorer: Scorer, scored: Scored, out: Path, base: Path | None = None) -> Result:
    """The result of a scored folder, which will go into `out`.

    `base` is the folder of the base model's result, which must exist already unless it is `out`. Raises UserError if
    nothing could be measured; items.csv then has the reason for each file.
    """
    _check_anything_measured(folder, scorer, scored, out)
    _warn_of_failures(folder, scored)
    encoder = scorer.world_encoder(folder)
    if encoder and out != base:
        distance = world.against_base(scored, folder, encoder, base, scorer.command)
        scored = replace(scored, outcomes=[*scored.outcomes, distance])

    left_out = {**folder.left_out, **({"prompts": folder.lacking} if folder.lacking else {})}
    of_user = {metric.name: metric.spec for metric in scorer.metrics_for(folder) if metric.user}
    origin = provenance.record() | {"command": scorer.command}  # versions, machine and commit
    origin |= {SPEED: asdict(folder.speed)} if folder.speed else {}
    origin |= scored.estimators
    origin |= judging_record(scored.metrics, of_user)
    origin |= {USER_METRICS: {name: record_of(row) for name, row in of_user.items()}} if of_user else {}
    codes = {metric.name: asdict(metric.user.code) for metric in scorer.metrics_for(folder) if metric.user}
    origin |= {USER_CODE: codes} if codes else {}
    origin |= causes_record(scored.missing, left_out, scorer.chose_flow)
    return Result(
        schema_version=SCHEMA_VERSION,
        suite=folder.suite,
        model=folder.name,
        generation=folder.record,
        provenance=origin,
        expected=folder.prompts,
        metrics=scored.metrics,
        missing=scored.missing,
        problems=scored.problems | {name: {"left out": reason} for name, reason in left_out.items()},
    )


@also_accepts("pdmd.benchmark.compat:write_result")
def write_result(result: Result, scored: Scored, out: Path) -> None:
    """Write the tables and the embeddings. result.json comes last, so it marks a complete result."""
    write_text(out / "items.csv", items_csv(scored.items))
    if scored.prompts:
        names = [metric.name for metric in result.metrics if any(metric.name in p.values for p in scored.prompts)]
        write_text(out / "prompts.csv", prompts_csv(scored.prompts, names))
    for file in embeddings.WORLD, embeddings.DINOV3, embeddings.DINOV2:
        embeddings.save(embeddings_of(scored.items, file), out / file)
    of_samples = {item.sha256: item.signature for item in scored.items if item.signature and item.sha256}
    signatures.save({**of_samples, **scored.input_signatures}, out / signatures.FILE)
    delete_reports(out)  # they describe an earlier result
    save(result, out / "result.json")


def delete_reports(out: Path) -> None:
    """Delete report.md and report.html, if pdmd wrote them."""
    for name in ("report.md", "report.html"):
        remove_output(out / name)


def make_room_for_result(out: Path) -> None:
    """Set aside what a new result must not overwrite: a baseline, or a user's files with the same names."""
    earlier = earlier_result(out)
    if earlier and earlier.is_baseline:
        set_aside(out, RESULT_FILES, "baseline", "a baseline")
    elif not earlier and not has_own_items(out):
        set_aside(out, RESULT_FILES, "files", "files that are named like those of a result")


def earlier_result(out: Path) -> Result | None:
    """The result that a folder holds; None if it holds no readable one."""
    try:
        return load(out / "result.json")
    except UserError:
        return None


def _check_anything_measured(folder: SampleFolder, scorer: Scorer, scored: Scored, out: Path) -> None:
    """Raises UserError unless a metric has a mean. Metrics of key frames, such as sharpness, do not count, because any
    readable file has them. Only a folder with a single image needs no more."""
    metrics = {metric.name: metric.spec for metric in scorer.metrics_for(folder)}
    is_one_image = len(scored.items) == 1 and any(spec.of_folder for spec in metrics.values())
    if any(is_one_image or not metrics[metric.name].key_frames for metric in scored.metrics):
        return
    if not (out / "result.json").exists():  # else items.csv belongs to it
        write_text(out / "items.csv", items_csv(scored.items))
    raise UserError(f"{folder.path}: {_why_nothing(scored, [*metrics], scorer, is_generated=folder.path == out)}")


def _why_nothing(scored: Scored, tried: Sequence[str], scorer: Scorer, is_generated: bool) -> str:
    """Why a folder has no value of any metric, and what to do. `tried` are the metrics whose networks are there."""
    for metric in scored.missing:
        if metric.metric in tried:
            if is_generated:
                return f"{metric.reason}; check the model and the size of its samples"
            return f"{metric.reason}; correct the files, or leave them out"
    reasons = dict.fromkeys(metric.reason for metric in scored.missing if not scorer.table[metric.metric].is_guard)
    advice = "add --fetch to download them" if can_run() else "install torch, which these networks need"
    return f"nothing could be measured: {', '.join(reasons)}; {advice}"


def _warn_of_failures(folder: SampleFolder, scored: Scored) -> None:
    """Name each metric whose optional network has failed on some samples, with the first cause."""
    reasons: dict[str, list[str]] = {}
    for item in scored.items:
        for metric, reason in item.problems.items():
            if isinstance(reason, NetworkProblem):
                reasons.setdefault(metric, []).append(reason)
    for metric, failed in reasons.items():
        warn(f"{failed[0]}; {folder.name} lacks {metric} in {len(failed)} of {len(scored.items)} samples")
