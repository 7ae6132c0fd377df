"""What a result says by itself: its main metrics, the metrics and samples that it lacks, and how it was made."""

from __future__ import annotations

from pdmd.errors import listed
from pdmd.io.files import identity_without_path

from ...metrics.table import SHARPNESS, TOPICS, title
from ...results.schema import LEFT_OUT, NOT_AVERAGED, Metric, Missing, Result
from ...results.stored_user_metrics import spec_in, user_metrics_of
from ..formats.charts import figure
from ..formats.public_text import public
from .paper import STAND_INS

NO_COMMAND = "none"  # how a stored command begins if it is only advice, as in "none: correct the files"


def summary(result: Result) -> str:
    """Return a result in one sentence, such as "4 NFE and 0.06 s a sample; optical flow 0.31, prompt accuracy 0.91"."""
    values = ", ".join(f"{title(metric.name)} {figure(metric.value, metric.unit)}" for metric in main_metrics(result))
    stopped = f"stopped after {result.round}" if result.stopped_early else ""
    return "; ".join(filter(None, [stopped, str(result.speed or ""), values]))


def main_metrics(result: Result) -> list[Metric]:
    """Return the paper's metrics or their stand-ins, one metric for each further topic, and the user's own metrics.

    Sharpness is left out, because it only means something as a share of another model's. A result without prompts
    has none of these, and gives all its metrics.
    """
    alternatives = [(name, *stand_ins) for name, stand_ins in STAND_INS.items()]
    alternatives += [*TOPICS.values(), *((name,) for name in user_metrics_of(result))]
    metrics = {}
    for names in alternatives:
        metric = result.first_metric(names)
        if metric and (metric.name != SHARPNESS or metric.name in user_metrics_of(result)):
            metrics[metric.name] = metric
    return list(metrics.values()) or list(result.metrics)


def blank_note(metric: Metric) -> str:
    """Return a warning if a dynamic degree counts blank or noisy clips as moving, and "" otherwise."""
    blank, dynamic = metric.details.get("blank_dynamic_clips"), metric.details.get("dynamic_clips")
    return f"{blank} of {dynamic} dynamic clips are blank or noise" if blank else ""


def blank_notes(result: Result) -> list[str]:
    return list(filter(None, map(blank_note, result.metrics)))


def left_out(result: Result) -> list[str]:
    """Return lines on the samples that a result's means leave out."""
    lines, reasons, other_formats = [], [], 0
    for sample, problems in result.problems.items():
        if NOT_AVERAGED in problems:
            other_formats += 1
        elif problems and LEFT_OUT not in problems:  # files that are no samples were named when the folder was read
            reason = next(iter(problems.values()))
            prompt_id = sample.rpartition("-")[0] or sample  # a sample is called ID-SEED
            reasons.append(reason if prompt_id in reason else f"{sample}: {reason}")
    if reasons:
        lines.append(f"left out: {listed(reasons, '; ')}")
    if other_formats:
        lines.append(f"{other_formats} of other sizes or frame rates are not in the means, but in items.csv")
    return lines


def problems_of(result: Result) -> list[str]:
    return [f"{sample}: {'; '.join(sorted(set(reasons.values())))}" for sample, reasons in result.problems.items()]


def not_measured(result: Result) -> list[str]:
    """Return a line for each metric that a result lacks, with the reason and the way to measure it."""
    lines = []
    for missing in result.missing:
        clauses = f"{title(missing.metric)}: {missing.reason}", _how_to_measure(missing, result)
        lines.append("; ".join(filter(None, clauses)))
    return lines


def _how_to_measure(missing: Missing, result: Result) -> str:
    """A published report hides the folders of absolute paths, so a command with such a path would not run from it."""
    if missing.command.startswith(NO_COMMAND):
        return missing.command.removeprefix(NO_COMMAND).removeprefix(": ")
    if public(missing.command) == missing.command:
        return f"to measure it, run: {missing.command}"
    options = missing.command.removeprefix(str(result.measured.command))
    return "" if options == missing.command else f"to measure it, repeat the command with{options}"


def facts(result: Result) -> dict[str, str]:
    """Return how a result was made, as plain text by topic, such as "seeds"."""
    made, measured = result.made, result.measured
    by_topic: dict[str, object] = {"model": identity_without_path(made.model.stored), "its network got": made.schedule}
    if result.has_prompts:
        by_topic |= {"prompts": made.prompts.stored, "first frames' sha256": made.first_frames.sha256}
        by_topic |= {"seeds": made.suite.seeds, "media": made.media.stored}
    by_topic["computed on"] = made.computed
    by_topic["timed"] = result.speed and result.speed.breakdown()
    by_topic["measured"] = f"{measured.created} by {measured.command}"
    by_topic["code"] = f"git {_plain(measured.git)}; {_plain(measured.packages)}; {measured.platform}"
    for metric in result.metrics:
        about = f"{metric.unit}, {metric.direction} is {spec_in(result, metric.name).better}", metric.estimator
        by_topic[title(metric.name)] = "; ".join([*about, *metric.details.get("quirks", [])])
    return {topic: _plain(value) for topic, value in by_topic.items() if value}


def _plain(value: object) -> str:
    """Return a JSON value as text. For example, {"steps": 4, "shift": None} becomes "steps 4, shift none"."""
    if isinstance(value, dict):
        return ", ".join(f"{key} {_plain(item)}" for key, item in value.items())
    if isinstance(value, list | tuple):
        return ", ".join(map(_plain, value))
    if isinstance(value, float):
        return f"{value:.4g}"
    return "none" if value is None else str(value)
