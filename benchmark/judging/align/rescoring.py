"""Scores a stored result's samples with today's version of some metrics, for measure_again.py.

Only the result in memory changes, and nothing is written beside it. The "measurements" to repeat are names of metrics,
and perhaps STATISTICS: the columns of items.csv from which artefacts are counted. Any scoring renews those columns.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, listed, out_of_memory
from pdmd.io.console.once import log_once_per_command
from pdmd.io.console.progress import no_progress

from ... import features
from ...features.dis import dis_version
from ...features.estimators import LACK_OF_MEMORY, RAFT
from ...features.known_weights import weights_of
from ...features.weights import can_run
from ...features.weights_sources import SOURCES
from ...metric_record import measured_record
from ...metrics.reserved_names import displaced_column
from ...metrics.table import parse_name, plain_title, spec
from ...results.judging import names_of_user_metrics
from ...results.saved import SavedResult
from ...results.schema import RECORDS, STATISTICS, Missing, Result
from ...samples.frame_format import is_readable, size_of
from ...samples.sample_folder import SampleFolder
from ...score import one_pass
from ...scoring.cache import STATISTICS_VERSION
from ...scoring.images import joined_by_prompt
from ...scoring.items import Item, PromptScore, fact_cells
from ...scoring.means import average, averaged_prompts
from ...scoring.raft_time import flops_of_folder, raft_time
from ...scoring.scorer import ActiveMetric, Scorer
from ...suites import DIVERSITY, get_suite
from .estimators import flow_of, networks_behind


def rescored(
    saved: SavedResult,
    measurements: Sequence[str],
    weights: Mapping[str, Path],
    device: str,
    networks_like: SavedResult,
) -> SavedResult:
    """Return `saved` with today's version of these `measurements`.

    The networks must have the weights that measured `networks_like`, the other side of the comparison. `weights` are
    the files of --weights. Raises UserError if the samples cannot be measured here.
    """
    if not measurements:
        return saved
    names = [name for name in measurements if name != STATISTICS]
    folder = _folder_of(saved)
    # A Scorer only offers its suite's metrics, so the wanted ones are added, by their names without the estimator.
    suite = get_suite(folder.suite, folder.clips)
    quantities = [parse_name(name).quantity for name in names]
    suite = replace(suite, metrics=(*suite.metrics, *quantities))
    try:
        networks = _networks(names, flow_of(saved), networks_like, weights, device)
        scorer = Scorer(suite, networks, device=device)
        metrics = [metric for metric in scorer.metrics_for(folder) if metric.name in names]
        if lacking := set(names) - {metric.name for metric in metrics}:
            raise UserError(f"only a benchmark can measure {plain_title(min(lacking))}")

        line = f"measuring {saved.path.parent} again, since it has another version of {titles_of(measurements)}"
        duration = raft_time(flops_of_folder(folder), device) if "raft" in scorer.networks else ""
        log_once_per_command(f"{line}. {duration}" if duration else line)
        scores = joined_by_prompt(one_pass(folder, scorer.groups(folder), scorer, metrics, no_progress), folder, scorer)
    except Exception as error:
        if not out_of_memory(error):
            raise
        raise UserError(f"{device} {LACK_OF_MEMORY} for the networks") from error

    result = _with_new_means(saved.result, scores, metrics, scorer, folder)
    items, prompts = _new_item_rows(saved, scores, names), _new_prompt_rows(saved, scores, names)
    return replace(saved, result=result, items=items, prompts=prompts, stored=saved.stored or saved)


def titles_of(measurements: Sequence[str]) -> str:
    titles = []
    for name in measurements:
        titles.append("the check for artefacts" if name == STATISTICS else plain_title(name))
    return listed(titles)


def _folder_of(saved: SavedResult) -> SampleFolder:
    """Return the folder to score: exactly the result's samples, at the sizes at which it has measured them."""
    result = saved.result
    sizes = {}
    if result.made.model.downscaled_to:
        sizes = {row["file"]: size_of(row) for row in saved.items if is_readable(row)}
    return SampleFolder(
        path=saved.home,
        suite=result.suite,
        name=saved.name,
        domain=result.made.model.domain,
        samples=saved.samples,
        prompts=len(saved.by_prompt),
        clips=result.suite == DIVERSITY.name and saved.has_clips,
        record=result.generation,
        sizes=sizes,
    )


def _networks(
    names: Sequence[str], flow: str | None, other: SavedResult, weights: Mapping[str, Path], device: str
) -> dict[str, Any]:
    """Return the networks of these metrics by name, with the weights that have measured the `other` result.

    `flow` is the estimator of optical flow to keep, if the result has one. Raises UserError if a network is not here.
    """
    # A Scorer always needs a version of DIS, the estimator of flow that has no network, even if it does not use it.
    dis = flow if flow and flow != RAFT else "dis-1"
    networks: dict[str, Any] = {"dis": dis_version(dis)}
    needed = {spec(name).network for name in names if not parse_name(name).is_by_dis} - {None}
    if not needed:
        return networks
    if not can_run():
        raise UserError("torch is not installed")
    from pdmd.teachers.interface import check_device  # slow to import, and a comparison usually does not need it

    check_device(device)
    records = networks_behind(other)
    downloadable = [name for name in SOURCES if name in needed]
    for name in downloadable:
        network = features.load(name, weights, device)
        if network is None or weights_of(network.provenance()) != weights_of(records.get(name, {})):
            raise UserError(f"its weights of {SOURCES[name].name} are not here")
        networks[name] = network
    return networks | features.load_shipped(needed, device)  # the networks that come with pdmd


def _with_new_means(
    result: Result, scores: Sequence[PromptScore], metrics: Sequence[ActiveMetric], scorer: Scorer, folder: SampleFolder
) -> Result:
    """Return result.json's content with each of the `metrics`' new mean, and a new record of how it was measured."""
    estimators = scorer.provenance(folder, metrics)
    if not any(metric.spec.of_flow for metric in metrics):
        estimators.pop("flow", None)  # no flow was measured, so the stored estimator still holds
    prompts = averaged_prompts(scores, metrics, scorer)
    means = {mean.name: mean for mean in result.metrics}
    records = dict(result.provenance[RECORDS])
    for metric in metrics:
        mean = average(metric, prompts, folder, scorer)
        if isinstance(mean, Missing):
            raise UserError(mean.reason)
        means[metric.name] = mean
        records[metric.name] = measured_record(metric.name, metric.spec, mean.estimator, estimators).as_json()
    provenance = {**result.provenance, **estimators, RECORDS: records, STATISTICS: str(STATISTICS_VERSION)}
    return replace(result, metrics=tuple(means.values()), provenance=provenance)


def _new_item_rows(saved: SavedResult, scores: Sequence[PromptScore], names: Sequence[str]) -> list[dict[str, str]]:
    """Return the rows of items.csv with the new statistics, and the new values of the metrics `names`. Raises
    UserError if a sample has become unreadable."""
    user_metrics = names_of_user_metrics(saved.result)
    items_by_file: dict[str, Item] = {}
    for score in scores:
        items_by_file |= {item.file: item for item in score.items}
    rows = [dict(row) for row in saved.items]
    for row in filter(is_readable, rows):
        item = items_by_file[row["file"]]
        if not item.frames:
            raise UserError(f"{item.file} cannot be read here")
        for statistic, cell in fact_cells(item).items():
            # If a user's metric has a statistic's name, the metric keeps that column, and the statistic gets another.
            column = displaced_column(statistic) if statistic in user_metrics else statistic
            if cell is not None:
                row[column] = str(cell)
        for name in names:
            if name in item.values or name in item.problems:  # a failed measurement leaves an empty cell
                row[name] = str(item.values.get(name, ""))
    return rows


def _new_prompt_rows(saved: SavedResult, scores: Sequence[PromptScore], names: Sequence[str]) -> list[dict[str, str]]:
    """Return the rows of prompts.csv, with new values for those metrics `names` that it has, such as diversity."""
    values_by_prompt = {score.id: score.values for score in scores}
    rows = [dict(row) for row in saved.prompts]
    for row in rows:
        values = values_by_prompt.get(row["id"], {})
        row.update({name: str(values.get(name, "")) for name in names if name in row})
    return rows
