"""Measures a result's samples again if one of its metrics has another version than in the other result.

For example, a baseline was measured with version 1 of `sharpness`, and today's student with version 2. The baseline's
samples then get version 2 as well. Only the values in memory are replaced, so the baseline's files stay as they are.

That needs all of the result's samples, unchanged, and the same networks. Without them, the metric is taken out of both
results, and judging/not_judged.py keeps the student from passing.

A "measurement" is a metric, or STATISTICS: the columns of items.csv from which artefacts are counted.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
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
from ...results.schema import RECORDS, STATISTICS, Metric, Missing, Result
from ...samples.frame_format import size_of
from ...samples.sample_folder import SampleFolder
from ...score import one_pass
from ...scoring.blank_frames import GUARD_VERSION
from ...scoring.cache import STATISTICS_VERSION
from ...scoring.items import PromptScore, fact_cells
from ...scoring.means import average, averaged_prompts
from ...scoring.raft_time import flops_of_folder, raft_time
from ...scoring.scorer import Scorer
from ...suites import DIVERSITY, get_suite
from .aligned_results import AlignedResults
from .comparability import Cause, compare_records
from .estimators import flow_of, networks_behind


@dataclass(frozen=True)
class NetworkOptions:
    """What the command's options say about the networks that metrics need."""

    weights: Mapping[str, Path] = field(default_factory=dict)  # --weights, by network; the others come from the cache
    device: str = "cpu"
    waived: frozenset[str] = frozenset()  # the networks that the user does without, by --without or --flow


NO_OPTIONS = NetworkOptions()


def with_same_versions(results: AlignedResults, options: NetworkOptions) -> AlignedResults:
    """Return the results, measured again or without the metrics whose versions differ. Usually none differs."""
    differing = other_versions(results.base.result, results.student.result)
    if not differing:
        return results
    reason = ""
    if not results.same_files:  # equal files would only get equal values
        try:
            return _both_measured_again(results, differing, options)
        except UserError as error:
            reason = str(error)
    base, student = _without(results.base, differing), _without(results.student, differing)
    return replace(results, base=base, student=student, other_versions=differing, why_not_measured_again=reason)


def other_versions(base: Result, student: Result) -> tuple[str, ...]:
    """Return the measurements for which the two results record different versions."""
    differing = []
    for name, record in base.records.items():
        if compare_records(name, record, student.record(name)).cause is Cause.OTHER_VERSION:
            differing.append(name)
    return tuple(differing)


def is_current(result: Result, measurement: str) -> bool:
    """Return whether a result has the version of a measurement that pdmd computes."""
    record = result.record(measurement)
    version = STATISTICS_VERSION if measurement == STATISTICS else spec(measurement).version
    return record.version == str(version) and record.guard_version in ("", str(GUARD_VERSION))


def _both_measured_again(results: AlignedResults, differing: Sequence[str], options: NetworkOptions) -> AlignedResults:
    """Return the results with today's version of the `differing` measurements. Raises UserError if that fails."""
    outdated_in_base = [name for name in differing if not is_current(results.base.result, name)]
    outdated_in_student = [name for name in differing if not is_current(results.student.result, name)]
    for saved, outdated in (results.base, outdated_in_base), (results.student, outdated_in_student):
        if outdated:  # check both sides before the slow work begins
            _check_samples(saved)
    base = _measured_again(results.base, results.student, outdated_in_base, options)
    return replace(results, base=base, student=_measured_again(results.student, base, outdated_in_student, options))


def _without(saved: SavedResult, measurements: Sequence[str]) -> SavedResult:
    """Return a copy without these metrics. As in every changed copy, `stored` keeps the result as it is on disk."""
    return replace(saved, result=saved.result.without(measurements), stored=saved.stored or saved)


def _check_samples(saved: SavedResult) -> None:
    """Raise UserError unless the files that a result has measured are still there. CI often fills a baseline's folder
    with each new model's samples, so their names prove nothing."""
    for row in saved.items:
        if row["frames"] == "0":  # it could not be read
            continue
        # Without a checksum, only the files in the result's own folder are trusted to be unchanged.
        can_be_verified = row.get("sha256") or saved.home == saved.path.parent
        try:
            is_there = saved.file_of(row).exists()  # raises UserError if the checksum differs
        except OSError as error:
            raise UserError(f"cannot read {row['file']}: {error.strerror or error}") from error
        if not (is_there and can_be_verified):
            raise UserError("its samples are not here")


def _measured_again(
    saved: SavedResult, other: SavedResult, measurements: Sequence[str], options: NetworkOptions
) -> SavedResult:
    """Return a result with today's version of these measurements. Raises UserError if they cannot be measured here."""
    if not measurements:
        return saved

    # 1. Score the samples as a benchmark does, but only with these metrics. Any scoring also renews the STATISTICS.
    names = [name for name in measurements if name != STATISTICS]
    folder = _folder_of(saved)
    suite = get_suite(folder.suite, folder.clips)
    suite = replace(suite, metrics=(*suite.metrics, *(parse_name(name).quantity for name in names)))
    try:
        scorer = Scorer(suite, _networks(names, saved, other, options), device=options.device)
        metrics = [metric for metric in scorer.metrics_for(folder) if metric.name in names]
        if lacking := set(names) - {metric.name for metric in metrics}:
            raise UserError(f"only a benchmark can measure {plain_title(min(lacking))}")
        _announce(saved, measurements, folder, scorer)
        scores = one_pass(folder, scorer.groups(folder), scorer, metrics, no_progress)
    except Exception as error:
        if not out_of_memory(error):
            raise
        raise UserError(f"{options.device} {LACK_OF_MEMORY} for the networks") from error

    # 2. Average each metric over the prompts.
    prompts = averaged_prompts(scores, metrics, scorer)
    means = []
    for metric in metrics:
        mean = average(metric, prompts, folder, scorer)
        if isinstance(mean, Missing):
            raise UserError(mean.reason)
        means.append(mean)

    # 3. Put the means and the samples' values into the result, with a record of what has measured them.
    estimators = scorer.provenance(folder, metrics)
    if not any(metric.spec.of_flow for metric in metrics):
        estimators.pop("flow", None)  # the stored flow keeps its own record
    return _with_values(_with_means(saved, means, estimators), scores, names)


def _folder_of(saved: SavedResult) -> SampleFolder:
    """Return the folder to score: exactly the result's samples, at the sizes at which it has measured them."""
    result = saved.result
    sizes = {}
    if result.made.model.downscaled_to:
        sizes = {row["file"]: size_of(row) for row in saved.items if row["frames"] != "0"}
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


def _networks(names: Sequence[str], saved: SavedResult, other: SavedResult, options: NetworkOptions) -> dict[str, Any]:
    """Return the networks of these metrics, with the weights that have measured the `other` result. Raises UserError
    if they are not here."""
    flow = flow_of(saved)
    # A Scorer always needs a version of DIS, the estimator of flow that has no network, even if it does not use it.
    dis = flow if flow and flow != RAFT else "dis-1"
    networks: dict[str, Any] = {"dis": dis_version(dis)}
    needed = {spec(name).network for name in names if not parse_name(name).is_by_dis} - {None}
    if not needed:
        return networks
    if not can_run():
        raise UserError("torch is not installed")
    from pdmd.teachers.interface import check_device  # slow to import, and a comparison usually does not need it

    check_device(options.device)
    records = networks_behind(other)
    downloadable = [name for name in SOURCES if name in needed]
    for name in downloadable:
        network = features.load(name, options.weights, options.device)
        if network is None or weights_of(network.provenance()) != weights_of(records.get(name, {})):
            raise UserError(f"its weights of {SOURCES[name].name} are not here")
        networks[name] = network
    return networks | features.load_shipped(needed, options.device)  # the networks that come with pdmd


def _announce(saved: SavedResult, measurements: Sequence[str], folder: SampleFolder, scorer: Scorer) -> None:
    line = f"measuring {saved.path.parent} again, since it has another version of {listed(titles_of(measurements))}"
    duration = raft_time(flops_of_folder(folder), scorer.device) if "raft" in scorer.networks else ""
    log_once_per_command(f"{line}. {duration}" if duration else line)


def titles_of(measurements: Sequence[str]) -> list[str]:
    return ["the check for artefacts" if name == STATISTICS else plain_title(name) for name in measurements]


def _with_means(saved: SavedResult, means: Sequence[Metric], estimators: Mapping[str, Any]) -> SavedResult:
    """Return `saved` with these metrics' means, and with their records and `estimators` in its provenance."""
    result = saved.result
    metrics = {metric.name: metric for metric in (*result.metrics, *means)}
    records = dict(result.provenance[RECORDS])
    for mean in means:
        records[mean.name] = measured_record(mean.name, spec(mean.name), mean.estimator, estimators).as_json()
    provenance = {**result.provenance, **estimators, RECORDS: records, STATISTICS: str(STATISTICS_VERSION)}
    result = replace(result, metrics=tuple(metrics.values()), provenance=provenance)
    return replace(saved, result=result, stored=saved.stored or saved)


def _with_values(saved: SavedResult, scores: Sequence[PromptScore], names: Sequence[str]) -> SavedResult:
    """Return `saved` with the new statistics, and the new values of the metrics `names`, in its rows. Raises
    UserError if a sample has become unreadable."""
    # The rows of items.csv, one for each sample
    user_metrics = names_of_user_metrics(saved.result)
    items_by_file = {item.file: item for score in scores for item in score.items}
    rows = [dict(row) for row in saved.items]
    for row in rows:
        if row["frames"] == "0":
            continue
        item = items_by_file[row["file"]]
        if not item.frames:
            raise UserError(f"{item.file} cannot be read here")
        for column, cell in fact_cells(item).items():  # the statistics
            if cell is not None:  # a statistic takes another column if a user's metric has its name
                row[displaced_column(column) if column in user_metrics else column] = str(cell)
        for name in names:
            if name in item.values or name in item.problems:  # a failed measurement leaves an empty cell
                row[name] = str(item.values.get(name, ""))

    # The rows of prompts.csv, which has metrics such as diversity
    values_by_prompt = {score.id: score.values for score in scores}
    prompts = []
    for prompt_row in saved.prompts:
        values = values_by_prompt.get(prompt_row["id"], {})
        prompts.append({**prompt_row, **{name: str(values.get(name, "")) for name in names if name in prompt_row}})
    return replace(saved, items=rows, prompts=prompts)
