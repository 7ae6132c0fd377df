"""What a result records about the metrics of --metric, so that any command can judge and show them without the code."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import PurePath
from typing import Any

from pdmd.errors import UserError
from pdmd.io.strict import Positive, read

from ..metrics.common.spec import MetricSpec
from ..metrics.table import DIS, gate_spec, spec
from ..samples.matching.file_names import prompt_in
from .judging import is_custom, recorded_judging
from .saved import SavedResult
from .schema import Result

#: The key in a result's provenance. Only results with such metrics have it.
USER_METRICS = "user_metrics"
#: The key of each such metric's MetricCode. Results of version 0.11.0 lack it.
USER_CODE = "user_metric_code"
#: Ends the name of the column of items.csv that marks a metric's unknown prompts: 1 if empty, 0 if from a name.
LACKED_PROMPT = "_lacked_prompt"
NAME_THE_PROMPTS = "name the prompts with --prompts FILE"
STATE_A_VERSION = "with version=1 in the MetricSpec of both sides, only a new version counts as other code"


@dataclass(frozen=True)
class UserMetricRecord:
    """The fields of a MetricSpec that neither the result's metric nor its `judging` has."""

    better: str
    worse: str
    when_low: str
    diagnosis: str
    needs_prompt: bool
    secondary: bool
    margin: Positive | None
    max_sound_rise: Positive | None


@dataclass(frozen=True)
class MetricCode:
    """What a custom metric's values depend on (running/metric_code.py).

    version           the checksum of its files' bytes, or the version that its program has stated
    checksum          the checksum of its syntax trees; empty in results of 0.11.0
    weights           the sha256 of the weights that its code names, by file name
    states_direction  False for a plain function, which does not say whether higher or lower values are better
    had_middle_frames version 0.11.0 gave a metric only the middle frames of the diversity suite's clips
    stated_version    the version that its MetricSpec states. Results up to 0.12.0 lack this field and the next two
    reached           the checksum of only those statements that the metric reaches
    unreached_weights the `weights` that only other statements name
    """

    version: str
    checksum: str = ""
    weights: Mapping[str, str] = field(default_factory=dict)
    states_direction: bool = True
    had_middle_frames: bool = False
    stated_version: str = ""
    reached: str = ""
    unreached_weights: Sequence[str] = field(default_factory=list)

    def difference(self, other: MetricCode, unreached: bool = False) -> str:
        """What makes the values of the two incomparable, in words that follow "measured with"; empty if nothing. With
        `unreached`, the code and the weights that the metric does not reach count too."""
        if self.stated_version and other.stated_version:
            return "" if self.stated_version == other.stated_version else f"other code (version {self.stated_version})"
        stated_version = self.stated_version or other.stated_version
        if stated_version not in ("", "1"):
            unreached = True  # one side may have raised the default version, which only the whole checksum includes

        if code_difference := self._code_difference(other, unreached):
            return code_difference
        if self.had_middle_frames != other.had_middle_frames:
            return "other frames (pdmd 0.11.0 passed only the middle frame of a clip)"
        changed = self._changed_weights(other)
        if not unreached:
            changed -= {*self.unreached_weights, *other.unreached_weights}
        return f"other weights in {min(changed)}" if changed else ""

    def _code_difference(self, other: MetricCode, unreached: bool) -> str:
        """Return the part of `difference` that concerns the code itself, or "" if the code is the same."""
        if self.checksum and other.checksum:
            if self.checksum == other.checksum:
                return ""
            reaches_same_code = (self.reached or self.checksum) == (other.reached or other.checksum)
            return "" if reaches_same_code and not unreached else "other code"
        # A result of 0.11.0 has only the checksum of the bytes. That cannot tell a new comment from a new scale, which
        # may hide a loss.
        return "" if self.version == other.version else "other code (pdmd 0.11.0 counts any edit)"

    def is_edit_of(self, other: MetricCode) -> bool:
        """Return whether the two state the same version, although the checksums of their code or weights differ."""
        if not (self.stated_version and self.stated_version == other.stated_version):
            return False
        has_other_code = bool(self.checksum and other.checksum) and self.checksum != other.checksum
        return has_other_code or bool(self._changed_weights(other))

    def _changed_weights(self, other: MetricCode) -> set[str]:
        return {name for name, sha256 in self.weights.items() if other.weights.get(name, sha256) != sha256}


def code_in(saved: SavedResult, metric: str) -> MetricCode | None:
    """None for pdmd's own metrics, and if the result does not record this metric's version."""
    result = saved.result
    judging = recorded_judging(result, metric)
    if judging is None or not is_custom(result, metric):
        return None
    records = result.provenance.get(USER_CODE, {})
    record = records.get(metric) if isinstance(records, Mapping) else records  # `read` refuses a damaged entry
    if record is not None:
        return read(MetricCode, record, f"the result of {result.model}, {USER_CODE}.{metric}")
    if metric not in user_metrics_of(result):  # not from --metric: a program has added it to metrics/table.py
        return MetricCode(judging.version, stated_version=judging.version)

    # The result is from 0.11.0. Where that version scored clips as images, a metric got only their middle frames.
    scored_as_images = bool(saved.prompts)
    has_value_per_sample = bool(saved.items) and metric in saved.items[0]
    has_clips = any(row["frames"] not in ("0", "1") for row in saved.items)
    return MetricCode(judging.version, had_middle_frames=scored_as_images and has_value_per_sample and has_clips)


def other_code(saved: SavedResult, metric: str, code: MetricCode | None, unreached: bool = False) -> str:
    """How the code behind a result's metric differs from this `code`; empty if it does not, or if either is unknown."""
    recorded = code_in(saved, metric)
    return recorded.difference(code, unreached) if recorded and code else ""


def is_edited(base: SavedResult, student: SavedResult, metric: str) -> bool:
    """Return whether a metric's code or weights differ between two results that state the same version of it."""
    before, after = code_in(base, metric), code_in(student, metric)
    return bool(before and after and after.is_edit_of(before))


def measure_again(base: SavedResult, code: MetricCode | None = None) -> str:
    """How a base gets the student's metrics, and how later edits of this `code` can keep the base valid."""
    advice = "repeat the base's pdmd bench with today's --metric, which reuses its samples"
    if base.result.is_baseline:
        advice += ", and --accept that result"
    if code and not code.stated_version:
        advice += f"; {STATE_A_VERSION}"
    return advice


def lacked_prompts(sides: Sequence[SavedResult], metric: str) -> bool:
    """Whether a metric has read an empty prompt. Prompts from the files' names count only if no side went without them,
    as results of 0.11.0 did, and if they are not all the same, as in "Wan output_1"."""
    column = metric.removesuffix(DIS) + LACKED_PROMPT
    some_side_used_names = False
    some_side_lacks_distinct_prompts = False
    for saved in sides:
        without_stated_prompt = [row for row in saved.items if not row.get("prompt") or row.get(column)]
        if any(row.get(column) == "1" for row in without_stated_prompt):
            return True
        prompted_by_name = [row for row in without_stated_prompt if row.get(column) == "0"]
        if prompted_by_name:
            some_side_used_names = True
        prompt_ids = {row["id"] for row in without_stated_prompt}
        if saved.result.metric(metric) and len(prompt_ids) > 1:
            prompts_from_names = {prompt_in(PurePath(row["file"]).stem) for row in prompted_by_name}
            if len(prompts_from_names) < 2:
                some_side_lacks_distinct_prompts = True
    return some_side_used_names and some_side_lacks_distinct_prompts


def record_of(row: MetricSpec) -> dict[str, Any]:
    return {name: getattr(row, name) for name in UserMetricRecord.__dataclass_fields__}


def user_metrics_of(result: Result) -> dict[str, MetricSpec]:
    """The rows of a result's own metrics, without their formulas. Raises UserError if a record is damaged."""
    where = f"the result of {result.model}, {USER_METRICS}"
    records = result.provenance.get(USER_METRICS, {})
    if not isinstance(records, Mapping):
        raise UserError(f"{where} is damaged; run the benchmark again")
    specs = {}
    for name, fields in records.items():
        record = read(UserMetricRecord, fields, f"{where}.{name}")
        metric = result.metric(name)
        bare_spec = MetricSpec(metric.unit, metric.direction) if metric else spec(name)
        specs[name] = replace(bare_spec, **asdict(record))
    return specs


def spec_in(result: Result, name: str) -> MetricSpec:
    """The row of a metric of this result: the user's, or else that of the table."""
    return user_metrics_of(result).get(name) or spec(name)


def gate_spec_in(result: Result, name: str) -> MetricSpec:
    """As `spec_in`, for the fields that concern the metric's gate."""
    return user_metrics_of(result).get(name) or gate_spec(name)
