"""Step 4 of a benchmark (run.py): a folder's scores become result.json, with the tables that a comparison reads.

    items.csv     a row for each sample, with a column for each metric and each statistic of artefacts
    prompts.csv   a row for each prompt, if the samples are images
    *.npz         the samples' embeddings, and their signatures, which are small summaries of the pixels
    result.json   each metric's mean and interval, what is missing and why, and the provenance

results/schema.py has the schema, and `load(path)` reads it. A comparison (judge.py) gets nothing but these files, so a
result can be kept as a baseline without its samples.
"""

from collections.abc import Collection, Mapping
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from pdmd.io.files import write_text

from .metric_record import MetricRecord, measured_record, missing_record, record_of_embeddings
from .metrics.table import CONTENT, spec
from .results import embeddings, provenance, signatures
from .results.causes import causes_record
from .results.judging import USER_METRICS
from .results.reports import delete_reports
from .results.schema import LEFT_OUT, RECORDS, SCHEMA_VERSION, STATISTICS, Result, save
from .results.schema import load as load  # the manual offers it here
from .results.seal import checksums_in, samples_record, with_sealed_files
from .results.stored_user_metrics import record_of
from .samples.sample_folder import SampleFolder
from .samples.speed import SPEED
from .scoring import world
from .scoring.cache import STATISTICS_VERSION
from .scoring.failures import check_anything_measured, note_failures
from .scoring.items import Scored, embeddings_of, items_csv, prompts_csv
from .scoring.scorer import ActiveMetric, Scorer


def make_result(
    folder: SampleFolder,
    scorer: Scorer,
    scored: Scored,
    out: Path,
    base: Path | None = None,
    others: Collection[Path] = (),
) -> Result:
    """Return the result of a scored folder of samples. The result will be saved in `out`.

    `base` is the folder with the base's result, which must exist already, unless `base` is `out`. `others` are the
    benchmark's other folders of samples. Raises UserError if nothing could be measured; items.csv then has the reason
    for each file.
    """
    check_anything_measured(folder, scorer, scored, out)
    note_failures(folder, scored)
    encoder = scorer.world_encoder(folder)
    is_base = out == base
    # Only the samples of a built-in toy domain, such as `sprites`, have an encoder. Their distance to the base's
    # samples is one more metric.
    if encoder and not is_base:
        distance = world.against_base(scored, folder, encoder, base, scorer.command)
        scored = replace(scored, outcomes=[*scored.outcomes, distance])

    left_out = dict(folder.left_out)  # the reason, by file
    if folder.lacking:  # a message about the prompts that have no sample
        left_out["prompts"] = folder.lacking
    origin = _provenance_of(folder, scorer, scored)
    origin |= samples_record(folder, {item.file: item.sha256 for item in scored.items}, others)
    return Result(
        schema_version=SCHEMA_VERSION,
        suite=folder.suite,
        model=folder.name,
        generation=folder.record,
        provenance=origin | causes_record(scored.missing, left_out, scorer.flow_chooser),
        expected=folder.prompts,
        metrics=scored.metrics,
        missing=scored.missing,
        problems=scored.problems | {name: {LEFT_OUT: reason} for name, reason in left_out.items()},
    )


def _provenance_of(folder: SampleFolder, scorer: Scorer, scored: Scored) -> dict[str, Any]:
    """Return how a folder was measured: on which machine, by which networks, and with which metrics of the user's."""
    user_metrics = {metric.name: metric for metric in scorer.metrics_for(folder) if metric.user}
    origin = provenance.record() | {"command": scorer.command}
    if folder.speed:
        origin[SPEED] = asdict(folder.speed)
    origin |= scored.estimators
    records = _records_of(scored, user_metrics, waives_raft=scorer.flow_chooser == "option")
    origin[RECORDS] = {name: record.as_json() for name, record in records.items()}
    origin[STATISTICS] = str(STATISTICS_VERSION)
    if user_metrics:
        origin[USER_METRICS] = {name: record_of(metric.spec) for name, metric in user_metrics.items()}
    return origin


def _records_of(scored: Scored, user_metrics: Mapping[str, ActiveMetric], waives_raft: bool) -> dict[str, MetricRecord]:
    """Return the record of each metric that was measured, or that is missing."""
    records = {}
    for metric in scored.metrics:
        active = user_metrics.get(metric.name)
        definition, code = (active.spec, active.user.code) if active and active.user else (spec(metric.name), None)
        records[metric.name] = measured_record(metric.name, definition, metric.estimator, scored.estimators, code)
    if CONTENT[0] in scored.estimators:
        records[CONTENT[0]] = record_of_embeddings(scored.estimators)
    for missing in scored.missing:
        status = "waived" if waives_raft and spec(missing.metric).of_flow else missing.status
        records[missing.metric] = missing_record(missing.metric, status, is_from_option=missing.metric in user_metrics)
    return records


def write_result(result: Result, scored: Scored, out: Path) -> Result:
    """Write a result's files into `out`, and return the result with their checksums in its seal. result.json comes
    last, so it marks a complete result."""
    write_text(out / "items.csv", items_csv(scored.items, result.metrics))
    if scored.prompts:
        has_prompt_values = {name for prompt in scored.prompts for name in prompt.values}
        names = [metric.name for metric in result.metrics if metric.name in has_prompt_values]
        write_text(out / "prompts.csv", prompts_csv(scored.prompts, names))
    for file in embeddings.WORLD, embeddings.DINOV3, embeddings.DINOV2:
        embeddings.save(embeddings_of(scored.items, file), out / file)
    sample_signatures = {item.sha256: item.signature for item in scored.items if item.signature and item.sha256}
    signatures.save({**sample_signatures, **scored.input_signatures}, out / signatures.FILE)
    delete_reports(out)  # they describe an earlier result
    result = with_sealed_files(result, checksums_in(out))
    save(result, out / "result.json")
    return result
