"""Writes the sentence that the report of a single result begins with: the model's speed and its main metrics."""

from __future__ import annotations

from ...metrics.table import SHARPNESS, TOPICS, title
from ...results.schema import Metric, Result
from ...results.stored_user_metrics import user_metrics_of
from ..formats.charts import figure

#: What a reader has to know about the figures of a result that --until-decided has stopped.
EARLY_STOP = (
    "an early stop biases the figures, and overstates a loss that fails; for a table or a baseline, repeat the "
    "benchmark without --until-decided"
)


def summary(result: Result) -> str:
    """Return a result in one sentence, such as "4 NFE and 0.06 s a sample; optical flow 0.31, prompt accuracy 0.91"."""
    values = ", ".join(_in_words(metric) for metric in _main_metrics(result))
    stopped = f"stopped after {result.round}" if result.stopped_early else ""
    speed = str(result.speed) if result.speed else ""
    return "; ".join(clause for clause in (stopped, speed, values) if clause)


def _main_metrics(result: Result) -> list[Metric]:
    """Return one metric for each topic, such as motion or diversity, and then the user's own metrics.

    A result without any of these is represented by its first metric.
    """
    metrics = []
    for names in TOPICS.values():
        metric = result.first_metric(names)
        if metric and metric.name != SHARPNESS:  # sharpness only means something in comparison with another model
            metrics.append(metric)
    metrics += [metric for metric in result.metrics if metric.name in user_metrics_of(result)]
    return metrics or list(result.metrics[:1])


def blank_note(metric: Metric) -> str:
    """Return a warning if a dynamic degree counts blank or noisy clips as moving, and "" otherwise."""
    blank, dynamic = metric.details.get("blank_dynamic_clips"), metric.details.get("dynamic_clips")
    return f"{blank} of {dynamic} dynamic clips are blank or noise" if blank else ""


def _in_words(metric: Metric) -> str:
    """Return a metric's title and mean, such as "optical flow 0.310", with its `blank_note` if it has one."""
    note = blank_note(metric)
    return f"{title(metric.name)} {figure(metric.value, metric.unit)}" + (f" (but {note})" if note else "")


def counted(count: int, units: str) -> str:
    """Return a count with its plural noun `units` in the right number, such as "8 prompts" or "1 prompt"."""
    return f"{count} {units.removesuffix('s') if count == 1 else units}"
