"""Describes one model's result without a base: its main metrics, what it lacks, and how it was made."""

from collections.abc import Iterable
from itertools import chain

from pdmd.errors import listed
from pdmd.io.files import identity_without_path

from ...metrics.table import SHARPNESS, TOPICS, title
from ...results.schema import LEFT_OUT, NOT_AVERAGED, Metric, Missing, Result
from ...results.stored_user_metrics import spec_in, user_metrics_of
from ..formats.charts import figure
from ..formats.public_text import public
from .paper import STAND_INS

#: If no command can measure a missing metric, its stored command starts with this, as in "none: correct the files".
NO_COMMAND = "none"


def summary(result: Result) -> str:
    """Return a result in one sentence, such as "4 NFE and 0.06 s a sample; optical flow 0.31, prompt accuracy 0.91"."""
    values = ", ".join(f"{title(metric.name)} {figure(metric.value, metric.unit)}" for metric in main_metrics(result))
    stopped = f"stopped after {result.round}" if result.stopped_early else ""
    return "; ".join(filter(None, [stopped, str(result.speed or ""), values]))


def main_metrics(result: Result) -> list[Metric]:
    """Return the few metrics that sum a result up, such as its optical flow, dynamic degree and prompt accuracy.

    They are the paper's metrics or their stand-ins (paper.py), one metric for each further topic, and the user's own.
    The built-in sharpness is not among them, because it only means something as a share of another model's.
    A result without prompts has none of these, so all its metrics are returned.
    """
    user_metrics = user_metrics_of(result)
    # Each group has metrics that measure the same thing, in order of preference.
    groups = [(name, *stand_ins) for name, stand_ins in STAND_INS.items()]
    groups += [*TOPICS.values(), *((name,) for name in user_metrics)]
    by_name = {metric.name: metric for metric in map(result.first_metric, groups) if metric}
    if SHARPNESS not in user_metrics:
        by_name.pop(SHARPNESS, None)
    return list(by_name.values()) or list(result.metrics)


def main_metric_names(results: Iterable[Result]) -> list[str]:
    """Return the name of each metric that is among the main metrics of any of these results."""
    return list(dict.fromkeys(metric.name for metric in chain.from_iterable(map(main_metrics, results))))


def blank_note(metric: Metric) -> str:
    """Return a warning if the metric "dynamic degree" has counted blank or noisy clips as moving, or else ""."""
    blank, dynamic = metric.details.get("blank_dynamic_clips"), metric.details.get("dynamic_clips")
    return f"{blank} of {dynamic} dynamic clips are blank or noise" if blank else ""


def blank_notes(result: Result) -> list[str]:
    return list(filter(None, map(blank_note, result.metrics)))


def samples_not_in_means(result: Result) -> list[str]:
    """Return up to two lines: on the samples that could not be measured, and on those of another size or frame rate."""
    lines, reasons, other_format_count = [], [], 0
    # A sample's `problems` are sentences. Their key is a metric's name, or one of the two markers below.
    for sample, problems in result.problems.items():
        is_stray_file = LEFT_OUT in problems  # it is no sample at all, and the user was told when the folder was read
        if NOT_AVERAGED in problems:  # it has another size or frame rate than the other samples
            other_format_count += 1
        elif problems and not is_stray_file:
            reason = next(iter(problems.values()))
            prompt_id = sample.rpartition("-")[0] or sample  # the sample "cat-0" is the prompt "cat" with the seed 0
            reasons.append(reason if prompt_id in reason else f"{sample}: {reason}")  # name the sample only once
    if reasons:
        lines.append(f"left out: {listed(reasons, '; ')}")
    if other_format_count:
        lines.append(f"{other_format_count} of other sizes or frame rates are not in the means, but in items.csv")
    return lines


def not_measured(result: Result) -> list[str]:
    """Return a line for each metric that a result lacks, with the reason and the way to measure it."""
    lines = []
    for missing in result.missing:
        clauses = f"{title(missing.metric)}: {missing.reason}", _how_to_measure(missing, result)
        lines.append("; ".join(filter(None, clauses)))
    return lines


def _how_to_measure(missing: Missing, result: Result) -> str:
    """Return advice such as "to measure it, run: pdmd bench --model dmd --fetch", or "" if there is none.

    Reports hide the folders of absolute paths, so a command with such a path would not run as it is printed. The advice
    then only names what to add to the result's own command: "to measure it, repeat the command with --fetch".
    """
    command, original_command = missing.command, str(result.measured.command)
    if command.startswith(NO_COMMAND):
        return command.removeprefix(NO_COMMAND).removeprefix(": ")
    if public(command) == command:  # it has nothing to hide
        return f"to measure it, run: {command}"
    if original_command and command.startswith(original_command):
        return f"to measure it, repeat the command with{command.removeprefix(original_command)}"
    return ""


def facts(result: Result) -> dict[str, str]:
    """Return how a result was made, as plain text by heading, such as {"seeds": "0, 1", ...}."""
    made, measured = result.made, result.measured
    about_prompts = {
        "prompts": made.prompts.stored,
        "first frames' sha256": made.first_frames.sha256,
        "seeds": made.suite.seeds,
        "media": made.media.stored,
    }
    entries = {
        "model": identity_without_path(made.model.stored),
        "its network got": made.schedule,
        **(about_prompts if result.has_prompts else {}),
        "computed on": made.computed,
        "timed": result.speed and result.speed.breakdown(),
        "measured": f"{measured.created} by {measured.command}",
        "code": f"git {_plain(measured.git)}; {_plain(measured.packages)}; {measured.platform}",
    }
    for metric in result.metrics:
        meaning = f"{metric.unit}, {metric.direction} is {spec_in(result, metric.name).better}"
        entries[title(metric.name)] = "; ".join([meaning, metric.estimator, *metric.details.get("quirks", [])])
    return {heading: _plain(value) for heading, value in entries.items() if value}


def _plain(value: object) -> str:
    """Return a JSON value as text. For example, {"steps": 4, "shift": None} becomes "steps 4, shift none"."""
    if isinstance(value, dict):
        return ", ".join(f"{key} {_plain(item)}" for key, item in value.items())
    if isinstance(value, list | tuple):
        return ", ".join(map(_plain, value))
    if isinstance(value, float):
        return f"{value:.4g}"
    return "none" if value is None else str(value)
