"""Scores a folder and writes its result, as a benchmark does, but with a scorer of the test's own."""

from collections.abc import Sequence
from pathlib import Path

from pdmd.benchmark.metrics.common.arithmetic import mean
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.report import write_report
from pdmd.benchmark.result import make_result, write_result
from pdmd.benchmark.results.schema import Metric, Missing, Result
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring.items import PromptScore, unscored
from pdmd.benchmark.scoring.scorer import Scorer


def measure(folder: SampleFolder, scorer: Scorer, out: Path, base: Path | None = None, reports: bool = True) -> Result:
    scored = score(folder, scorer)
    result = make_result(folder, scorer, scored, out, base)
    write_result(result, scored, out)
    if reports:
        write_report(result, out)
    return result


def mean_of(
    name: str, prompts: Sequence[PromptScore], expected: int, estimator: str, details: dict
) -> Metric | Missing:
    """The entry of a result for a metric with these values, which no sample has to back."""
    values, row = [prompt.values[name] for prompt in prompts if name in prompt.values], spec(name)
    if not values:
        return unscored(name, prompts, "prompt")
    n, interval = len(values), row.interval(values)
    return Metric(name, mean(values), row.unit, row.direction, n, expected - n, interval, estimator, False, details)
