"""Step 4 of a benchmark (run.py): a folder's scores become result.json, with the tables that a comparison reads.

    items.csv     a row for each sample, with a column for each metric and each statistic of artefacts
    prompts.csv   a row for each prompt, if the samples are images
    *.npz         the samples' embeddings, and their signatures, which are small summaries of the pixels
    result.json   each metric's mean and interval, what is missing and why, and the provenance

results/schema.py has the schema, and `load(path)` reads it. A comparison (judge.py) gets nothing but these files, so a
result can be kept as a baseline without its samples.
"""

from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from pdmd.io.files import write_text

from .results import embeddings, provenance, signatures
from .results.causes import causes_record
from .results.judging import STATISTICS, USER_METRICS, judging_record
from .results.reports import delete_reports
from .results.schema import LEFT_OUT, SCHEMA_VERSION, Result, save
from .results.schema import load as load  # the manual offers it here
from .results.stored_user_metrics import USER_CODE, record_of
from .samples.sample_folder import SampleFolder
from .samples.speed import SPEED
from .scoring import world
from .scoring.cache import STATISTICS_VERSION
from .scoring.failures import check_anything_measured, note_failures
from .scoring.items import Scored, embeddings_of, items_csv, prompts_csv
from .scoring.scorer import Scorer


def make_result(folder: SampleFolder, scorer: Scorer, scored: Scored, out: Path, base: Path | None = None) -> Result:
    """Return the result of a scored folder of samples. The result will be saved in `out`.

    `base` is the folder with the base's result, which must exist already, unless `base` is `out`. Raises UserError if
    nothing could be measured; items.csv then has the reason for each file.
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
    metrics = scorer.metrics_for(folder)
    user_specs = {metric.name: metric.spec for metric in metrics if metric.user}
    origin = provenance.record() | {"command": scorer.command}
    if folder.speed:
        origin[SPEED] = asdict(folder.speed)
    origin |= scored.estimators
    origin |= judging_record(scored.metrics, user_specs)  # how a comparison is to judge each metric
    origin[STATISTICS] = str(STATISTICS_VERSION)
    if user_specs:
        origin[USER_METRICS] = {name: record_of(spec) for name, spec in user_specs.items()}
        origin[USER_CODE] = {metric.name: asdict(metric.user.code) for metric in metrics if metric.user}
    return origin


def write_result(result: Result, scored: Scored, out: Path) -> None:
    """Write a result's files into `out`. result.json comes last, so it marks a complete result."""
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
    save(result, out / "result.json")
