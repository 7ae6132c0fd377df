"""What a result stores about the user's own metrics, so that a later comparison can do without their code.

A user adds a metric with --metric FILE.py:NAME, or a script adds it to pdmd's table of metrics. Its definition is a
MetricSpec. When `pdmd compare` later judges a student's result against a base's, this file answers two questions:

1. How is the metric defined? `spec_in` rebuilds its MetricSpec, without the formula.
2. Did the metric get the prompts that it needs? Another tool's files may come without any. See `lacked_prompts`.

The checksums of the metric's code are in its record (metric_record.py).
"""

from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import PurePath
from typing import Any

from pdmd.io.strict import Positive, read

from ..metric_record import MetricCode
from ..metrics.common.spec import MetricSpec
from ..metrics.table import gate_spec, parse_name, spec
from ..samples.matching.file_names import prompt_in
from .judging import USER_METRICS
from .saved import SavedResult
from .schema import Result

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
    specs = {}
    for name, fields in result.provenance.get(USER_METRICS, {}).items():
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


def advice_to_measure_again(base: SavedResult, code: MetricCode | None = None) -> str:
    """Return advice on how to measure the base with the student's metrics. If `code` states no version, the advice adds
    that a version keeps the base valid through later edits."""
    advice = "repeat the base's pdmd bench with today's --metric, which reuses its samples"
    if base.result.is_baseline:
        advice += ", and --accept that result"
    if code and not code.stated_version:
        advice += f"; {STATE_A_VERSION}"
    return advice


def option_for(metric: str) -> str:
    """Return the option of pdmd bench that measures a user's metric."""
    return f"--metric FILE.py:{parse_name(metric).quantity}"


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
