"""What a result stores about the user's own metrics, so that a later comparison can do without their code.

A user adds a metric with --metric FILE.py:NAME, or a script adds it to pdmd's table of metrics. Its definition is a
MetricSpec. When `pdmd compare` later judges a student's result against a base's, this file answers three questions:

1. How is the metric defined? `spec_in` rebuilds its MetricSpec, without the formula.
2. Has the same code measured both results? If not, their values cannot be compared. `code_difference` decides that from
   the stored checksums.
3. Did the metric get the prompts that it needs? Another tool's files may come without any. See `lacked_prompts`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import PurePath
from typing import Any

from pdmd.errors import UserError
from pdmd.io.strict import Positive, read

from ..metrics.common.spec import MetricSpec
from ..metrics.table import gate_spec, parse_name, spec
from ..samples.matching.file_names import prompt_in
from .judging import USER_METRICS, is_custom, recorded_judging
from .saved import SavedResult
from .schema import Result

#: The key of each user's metric's MetricCode in a result's provenance.
USER_CODE = "user_metric_code"
#: If a metric asks for a prompt that nobody has stated, items.csv gets a column with the metric's name and this suffix.
LACKED_PROMPT = "_lacked_prompt"
GOT_EMPTY_PROMPT, GOT_PROMPT_FROM_FILE_NAME = "1", "0"  # the cells of that column
NAME_THE_PROMPTS = "name the prompts with --prompts FILE"
STATE_A_VERSION = "with version=1 in the MetricSpec of both sides, only a new version counts as other code"


@dataclass(frozen=True)
class UserMetricRecord:
    """The parts of a metric's definition that a result stores nowhere else: its words for reports, and its limits."""

    better: str
    worse: str
    when_low: str
    diagnosis: str
    needs_prompt: bool
    secondary: bool
    margin: Positive | None
    max_sound_rise: Positive | None


def user_metrics_of(result: Result) -> dict[str, MetricSpec]:
    """Return the definitions of the user's metrics in a result, by name. They lack their formulas.

    Raises UserError if a record is damaged.
    """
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
    """Return the definition of one of a result's metrics: the user's, or else the one in metrics/table.py."""
    return user_metrics_of(result).get(name) or spec(name)


def gate_spec_in(result: Result, name: str) -> MetricSpec:
    """Return the definition from which a metric's gate reads fields such as `diagnosis`.

    This differs from `spec_in` only if a user's script has replaced one of pdmd's own metrics. The gate then still gets
    pdmd's original definition.
    """
    return user_metrics_of(result).get(name) or gate_spec(name)


def record_of(row: MetricSpec) -> dict[str, Any]:
    """Return the fields of a metric's definition that a result stores as its UserMetricRecord."""
    return {name: getattr(row, name) for name in UserMetricRecord.__dataclass_fields__}


# Has the same code measured both results?


@dataclass(frozen=True)
class MetricCode:
    """What the values of a user's metric depend on. running/metric_code.py computes it.

    An edit to a file need not change its metric. So the code is divided into the statements that the metric "reaches",
    which it uses directly or indirectly, and the "unreached" rest, such as another metric in the same file. A user can
    also state a version, as in MetricSpec(version=2), and then decides when the code counts as changed.

    version            with --metric, a checksum of its files' bytes, which is the fallback if `checksum` is empty.
                       For a metric that a script has added, the same as `stated_version`
    checksum           the checksum of its syntax trees, which ignores comments; empty if it is not known
    weights            the sha256 of each file of weights that its code names, by file name
    states_direction   False for a plain function, which does not say whether higher or lower values are better
    had_middle_frames  True if it got only the middle frames of the diversity suite's clips
    stated_version     the version that the user has stated
    reached            like `checksum`, but of only the statements that the metric reaches
    unreached_weights  the names in `weights` that appear only in unreached statements
    """

    version: str
    checksum: str = ""
    weights: Mapping[str, str] = field(default_factory=dict)
    states_direction: bool = True
    had_middle_frames: bool = False
    stated_version: str = ""
    reached: str = ""
    unreached_weights: Sequence[str] = field(default_factory=list)

    def difference(self, other: MetricCode, include_unreached: bool = False) -> str:
        """Return why the values of the two codes cannot be compared, or "" if they can.

        The words follow "measured with", such as "other code" or "other weights in model.pt". If both sides state a
        version, only the versions count. Otherwise the code and the weights that the metric uses are compared. With
        `include_unreached`, the code and the weights that it does not use count too.
        """
        if self.stated_version and other.stated_version:
            return "" if self.stated_version == other.stated_version else f"other code (version {self.stated_version})"
        # At most one side states a version. If that is version=2, say, the user may have added it to mark a change. The
        # checksum `reached` ignores the version and would miss that, so the stricter comparison is used.
        stated_version = self.stated_version or other.stated_version
        may_have_raised_version = stated_version not in ("", "1")
        if may_have_raised_version:
            include_unreached = True

        if not (self.checksum and other.checksum):
            # The checksum of the bytes cannot tell a new comment from a new scale, which may hide a loss.
            if self.version != other.version:
                return "other code (any edit of its file counts)"
        elif self.checksum != other.checksum:
            reaches_same_statements = (self.reached or self.checksum) == (other.reached or other.checksum)
            if include_unreached or not reaches_same_statements:
                return "other code"
        if self.had_middle_frames != other.had_middle_frames:
            return "other frames (one side got only the middle frame of a clip)"
        changed = self._changed_weights(other)
        if not include_unreached:
            changed -= {*self.unreached_weights, *other.unreached_weights}
        return f"other weights in {min(changed)}" if changed else ""

    def is_edit_of(self, other: MetricCode) -> bool:
        """Return whether the two state the same version, although the checksums of their code or weights differ."""
        if not (self.stated_version and self.stated_version == other.stated_version):
            return False
        has_other_code = bool(self.checksum and other.checksum) and self.checksum != other.checksum
        return has_other_code or bool(self._changed_weights(other))

    def _changed_weights(self, other: MetricCode) -> set[str]:
        """Return the names of the files of weights that both codes name, but with different checksums."""
        return {name for name, sha256 in self.weights.items() if other.weights.get(name, sha256) != sha256}


def code_in(saved: SavedResult, metric: str) -> MetricCode | None:
    """Return the code with which a result measured a user's metric.

    Return None for pdmd's own metrics, and if the result does not record this metric's version.
    """
    result = saved.result
    judging = recorded_judging(result, metric)
    if judging is None or not is_custom(result, metric):
        return None
    records = result.provenance.get(USER_CODE, {})
    record = records.get(metric) if isinstance(records, Mapping) else records  # `read` refuses a damaged entry
    if record is not None:
        return read(MetricCode, record, f"the result of {result.model}, {USER_CODE}.{metric}")
    return MetricCode(judging.version, stated_version=judging.version)  # a script has added it to metrics/table.py


def code_difference(saved: SavedResult, metric: str, code: MetricCode | None, include_unreached: bool = False) -> str:
    """Return how the code behind a result's metric differs from `code`, in the words of `MetricCode.difference`. Return
    "" if there is no difference, or if either code is unknown."""
    recorded = code_in(saved, metric)
    return recorded.difference(code, include_unreached) if recorded and code else ""


def is_edited(base: SavedResult, student: SavedResult, metric: str) -> bool:
    """Return whether a metric's code or weights differ between two results that state the same version of it."""
    before, after = code_in(base, metric), code_in(student, metric)
    return bool(before and after and after.is_edit_of(before))


def advice_to_measure_again(base: SavedResult, code: MetricCode | None = None) -> str:
    """Return advice on how to measure the base with the student's metrics. If `code` states no version, the advice adds
    that a version keeps the base valid through later edits."""
    advice = "repeat the base's pdmd bench with today's --metric, which reuses its samples"
    if base.result.is_baseline:
        advice += ", and --accept that result"
    if code and not code.stated_version:
        advice += f"; {STATE_A_VERSION}"
    return advice


# Did the metric get the prompts that it needs?


def lacked_prompts(sides: Sequence[SavedResult], metric: str) -> bool:
    """Return whether a metric needed prompts, but did not get usable ones in all of these results.

    If nobody has stated a sample's prompt, the metric gets a prompt from the file's name, or else an empty prompt.
    """
    column = parse_name(metric).quantity + LACKED_PROMPT
    cells = {row.get(column) for saved in sides for row in saved.items}
    if GOT_EMPTY_PROMPT in cells:
        return True
    if GOT_PROMPT_FROM_FILE_NAME in cells:
        return any(_lacks_distinct_prompts(saved, metric, column) for saved in sides)
    return False


def _lacks_distinct_prompts(saved: SavedResult, metric: str, column: str) -> bool:
    """Return whether a metric got one and the same text for samples that belong to different prompts.

    That happens if the texts come from file names such as "Wan output_1" and "Wan output_2". `column` is the
    metric's column with the suffix LACKED_PROMPT.
    """
    without_stated_prompt = [row for row in saved.items if not row.get("prompt") or row.get(column) not in (None, "")]
    prompt_ids = {row["id"] for row in without_stated_prompt}
    if not saved.result.metric(metric) or len(prompt_ids) < 2:
        return False
    prompted_by_name = [row for row in saved.items if row.get(column) == GOT_PROMPT_FROM_FILE_NAME]
    prompts_from_names = {prompt_in(PurePath(row["file"]).stem) for row in prompted_by_name}
    return len(prompts_from_names) < 2
