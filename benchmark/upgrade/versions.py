"""Gives an old result the version of each of its measurements, which earlier releases recorded only in part.

records.py then completes each metric's record. This file spells out the keys and versions that old results
stored. Do not update them when a metric gets a new version.
"""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, replace
from typing import Any

from pdmd.version import __version__, version_numbers

from ..metrics.table import BUILT_IN, DIS, parse_name
from ..samples.black import is_black_image

Rows = Sequence[Mapping[str, str]]
#: The columns that releases 0.8.0, 0.9.0, 0.10.0 and 0.15.0 added to the statistics of artefacts.
ADDED_STATISTICS = "grey_spread", "colour_decay", "layout_correlation", "untracked_pixels"


def upgraded(provenance: Mapping[str, Any], metrics: Sequence[Any], items: Rows, prompts: Rows) -> Mapping[str, Any]:
    """Return a result's provenance with all versions. Each of its `metrics` is a `schema.Metric`, and `items` and
    `prompts` are the rows of its CSV files."""
    if "statistics" in provenance:
        return provenance
    stored = Stored(provenance, {metric.name: metric for metric in metrics}, items, prompts)
    for step in STEPS:
        stored = replace(stored, provenance={**stored.provenance, **step(stored)})
    return stored.provenance


def where_versions_differ(metric: str, versions: Set[str]) -> str:
    """Return the column of items.csv that marks the only samples to which two versions of a metric give different
    values, or "" if any sample may differ.

    Up to 0.19.0, the sharpness included black bars. A baseline has no samples to measure again, but stays usable.
    """
    return "black_bars" if metric == "sharpness" and versions == {"1", "2"} else ""


def wrote_signatures(provenance: Mapping[str, Any]) -> bool:
    """Return whether a result's release wrote signatures.npz. Up to 0.8.0, there was no such file."""
    return not Stored(provenance, {}, (), ()).is_before("0.9.0")


@dataclass(frozen=True)
class Stored:
    """A result as the steps see it. Each step returns the entries of the provenance that it adds or replaces."""

    provenance: Mapping[str, Any]
    metrics: Mapping[str, Any]
    items: Rows
    prompts: Rows

    @property
    def columns(self) -> set[str]:
        return set(self.items[0]) if self.items else set()

    @property
    def judging(self) -> Mapping[str, Any]:
        return self.provenance.get("judging") or {}

    def is_before(self, release: str) -> bool:
        packages = self.provenance.get("packages") or {}
        return version_numbers(str(packages.get("pdmd") or __version__)) < version_numbers(release)

    def with_version(self, metric: str, version: str) -> dict[str, Any]:
        """Return the entry "judging" with this version for one of pdmd's own metrics."""
        return {"judging": {**self.judging, metric: _judging(metric, version)}}


def _judging(metric: str, version: str) -> dict[str, Any]:
    definition = BUILT_IN[parse_name(metric).quantity]
    return {"scale": definition.scale, "version": version, "max_margin": float(min(definition.max_margin, 1e11))}


def first_versions(stored: Stored) -> dict[str, Any]:
    """Up to 0.6.0, a result recorded no versions. Its metrics of whole prompts also averaged black images in."""
    if "judging" in stored.provenance:
        return {}
    with_black_images = stored.prompts[0] if stored.prompts and any(map(is_black_image, stored.items)) else {}
    judging = {}
    for name, metric in stored.metrics.items():
        if metric.quantity not in BUILT_IN or BUILT_IN[metric.quantity].unit != metric.unit:  # a script has added it
            continue
        version = "2" if metric.quantity == "optical_flow" else "1"
        judging[name] = _judging(name, "with black images" if name in with_black_images else version)
    return {"judging": judging}


def judge_with_unsure_weights(stored: Stored) -> dict[str, Any]:
    """Up to 0.10.0, the checksum of the vision-language model could be a file's name in the hub's cache. Up to 0.17.0,
    a result also kept that wrong checksum beside the right one."""
    record = stored.provenance.get("prompt_match")
    if not isinstance(record, Mapping) or "prompt_match" not in stored.metrics:
        return {}
    if stored.is_before("0.11.0"):
        return stored.with_version("prompt_match", "without a checksum")
    return {"prompt_match": {key: value for key, value in record.items() if key != "earlier_sha256"}}


def code_of_user_metrics(stored: Stored) -> dict[str, Any]:
    """0.11.0 had only a checksum of the bytes of a user's metric, as its version. When it scored clips as images, a
    metric of single samples got only their middle frames."""
    if "user_metric_code" in stored.provenance or not stored.provenance.get("user_metrics"):
        return {}
    scored_clips_as_images = bool(stored.prompts) and any(row["frames"] not in ("0", "1") for row in stored.items)
    code = {}
    for metric in stored.provenance["user_metrics"].keys() & stored.judging.keys():
        had_middle_frames = scored_clips_as_images and metric in stored.columns
        code[metric] = {"version": stored.judging[metric].get("version"), "had_middle_frames": had_middle_frames}
    return {"user_metric_code": code}


def factors_of_pans(stored: Stored) -> dict[str, Any]:
    """Up to 0.11.0, the factor diversity of `pans` left out the camera's direction and speed."""
    metric = stored.metrics.get("factor_diversity")
    if metric is None or metric.estimator != "pdmd.pans.reader":
        return {}
    return stored.with_version("factor_diversity", "without direction and speed")


def no_subject_motion(stored: Stored) -> dict[str, Any]:
    """Up to 0.15.0, there was no `subject_motion`. Its gate must not be skipped in silence for that."""
    for suffix in "", DIS:
        metric = f"subject_motion{suffix}"
        if f"optical_flow{suffix}" in stored.metrics and metric not in stored.metrics and stored.is_before("0.16.0"):
            return stored.with_version(metric, "none")
    return {}


def guard_of_raft(stored: Stored) -> dict[str, Any]:
    """Up to 0.16.0, RAFT's rule for blank frames had no version. Its first version also marked tracking shots, and
    before that no frames were marked."""
    flow = stored.provenance.get("flow") or {}
    if flow.get("name") != "raft_large" or "guard_version" in flow:
        return {}
    return {"flow": {**flow, "guard_version": 1 if "optical_flow_without_blank" in stored.columns else 0}}


def statistics_of_artefacts(stored: Stored) -> dict[str, Any]:
    """Up to 0.17.0, these statistics had no stored version, but each version added columns."""
    columns = stored.columns
    lacks_tracking = "own_change" in columns and "untracked_pixels" not in columns  # only clips have either
    if "layout_correlation" in columns and not lacks_tracking:
        return {"statistics": "5"}
    return {"statistics": "without " + ", ".join(column for column in ADDED_STATISTICS if column not in columns)}


#: In the order of the releases.
STEPS = (
    first_versions,
    judge_with_unsure_weights,
    code_of_user_metrics,
    factors_of_pans,
    no_subject_motion,
    guard_of_raft,
    statistics_of_artefacts,
)
