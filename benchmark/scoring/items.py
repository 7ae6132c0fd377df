"""Samples and prompts with their values, and their CSV files."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any

import numpy as np

from pdmd.io.csv_file import spreadsheet_text

from ..features.optional import NetworkError
from ..results.embeddings import Embeddings
from ..results.schema import CORRECT_FILES, MEND_NETWORK, NOT_AVERAGED, FailedNetwork, Metric, Missing, UnusableFiles
from ..samples.manifest import Sample


class NetworkProblem(str):
    """The reason why a value is missing, if an optional network has failed. Measuring again may succeed."""


@dataclass
class Item:
    """One scored sample. By metric name it has `values`, or the `problems` that prevented a value.

    `facts` and `statistics` are further columns of items.csv. `why` says how the file was matched to its prompt, and
    `sha256` is the hash of the measured file.
    """

    id: str
    seed: int
    prompt: str
    file: str
    why: str = ""
    sha256: str = ""
    frames: int = 0  # 0: it could not be read
    height: int = 0
    width: int = 0
    fps: str = ""
    values: dict[str, float] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
    facts: dict[str, Any] = field(default_factory=dict)
    statistics: Mapping[str, float | str] = field(default_factory=dict)
    vectors: dict[str, np.ndarray] = field(default_factory=dict, repr=False)
    signature: str = field(default="", repr=False)

    @staticmethod
    def of(sample: Sample) -> Item:
        """Return a sample's item, without any measurements yet."""
        return Item(sample.id, sample.seed, sample.prompt, sample.file, sample.why)

    @staticmethod
    def unreadable_clip(sample: Sample, metrics: Sequence[str], reason: str) -> Item:
        """Return the item of a clip that cannot be read, with `reason` as the problem of all these metrics."""
        return replace(Item.of(sample), facts={"interval": 0}, problems=dict.fromkeys(metrics, reason))


@dataclass
class PromptScore:
    """Some samples, mostly all of one prompt, and their numbers together: values or problems by metric name."""

    items: Sequence[Item]
    values: dict[str, float] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)

    @property
    def id(self) -> str:
        return self.items[0].id

    @property
    def prompt(self) -> str:
        return self.items[0].prompt


@dataclass(frozen=True)
class Scored:
    """A folder's numbers. `outcomes` are the suite's metrics, measured or missing. `prompts` is empty if samples count
    one by one. `estimators` is the provenance of what has measured them."""

    items: Sequence[Item]
    prompts: Sequence[PromptScore]
    outcomes: Sequence[Metric | Missing]
    estimators: Mapping[str, Any]
    input_signatures: Mapping[str, str] = field(default_factory=dict)

    @property
    def metrics(self) -> tuple[Metric, ...]:
        return tuple(outcome for outcome in self.outcomes if isinstance(outcome, Metric))

    @property
    def missing(self) -> tuple[Missing, ...]:
        return tuple(outcome for outcome in self.outcomes if isinstance(outcome, Missing))

    @property
    def problems(self) -> dict[str, dict[str, str]]:
        """What went wrong, by sample (ID-SEED) or prompt (ID), then by metric."""
        problems = {f"{item.id}-{item.seed}": item.problems for item in self.items}
        problems |= {prompt.id: prompt.problems for prompt in self.prompts}
        return {name: reasons for name, reasons in problems.items() if reasons}


def record(scored: Item | PromptScore, name: str, formula: Callable[[], float]) -> None:
    """Give a sample or a prompt the value of a metric, or the reason why there is none."""
    try:
        scored.values[name] = formula()
    except ValueError as error:
        scored.problems[name] = NetworkProblem(error) if isinstance(error, NetworkError) else str(error)


def error_of(problem: str, prefix: str = "") -> ValueError:
    """The error that hands a sample's problem on to its prompt."""
    if isinstance(problem, NetworkProblem):
        return NetworkError(prefix + problem)
    return ValueError(prefix + problem)


def unscored(name: str, prompts: Sequence[PromptScore], unit: str) -> Missing:
    """A metric of which no prompt has a value, with the first reason. `unit` is "prompt" or "sample"."""
    reasons = [prompt.problems[name] for prompt in prompts if name in prompt.problems]
    reason = reasons[0] if reasons else "there is no sample"
    text = f"no {unit} could be scored ({reason})"
    if isinstance(reason, NetworkProblem):
        return FailedNetwork(name, text, MEND_NETWORK)
    return UnusableFiles(name, text, CORRECT_FILES)


def embeddings_of(items: Sequence[Item], file: str) -> Embeddings:
    """The items' embeddings that belong into this `file` beside the result."""
    embeddings: Embeddings = {}
    for item in items:
        if file in item.vectors:
            embeddings.setdefault(item.id, {})[item.seed] = item.vectors[file]
    return embeddings


def items_csv(items: Sequence[Item]) -> str:
    """One row per sample, as CSV text."""
    field_names = ["id", "seed", "prompt", "file", "why", "sha256", "frames", "height", "width", "fps"]
    all_metrics: set[str] = set()
    for item in items:
        all_metrics.update(item.values, item.problems)
    metric_names = sorted(all_metrics - {NOT_AVERAGED})  # that key of `problems` is no metric
    all_facts = [_facts(item) for item in items]
    fact_names = list(dict.fromkeys(chain.from_iterable(all_facts)))

    rows: list[list[Any]] = [[*field_names, *fact_names, *metric_names, "problems"]]
    for item, facts in zip(items, all_facts, strict=True):
        row = [getattr(item, name) for name in field_names]
        row += [facts.get(name, "") for name in fact_names]
        row += [item.values.get(name, "") for name in metric_names]
        row.append("; ".join(f"{name}: {reason}" for name, reason in item.problems.items()))
        rows.append(row)
    return spreadsheet_text(rows)


def _facts(item: Item) -> dict[str, Any]:
    """A sample's facts and statistics as cells."""
    return {name: _cell(fact) for name, fact in item.facts.items()} | dict(item.statistics)


def _cell(fact: Any) -> Any:
    """A fact as a cell: numbers with six digits, a list of them with spaces between."""
    if isinstance(fact, (list, tuple)):
        return " ".join(f"{number:.6g}" for number in fact)
    return f"{fact:.6g}" if isinstance(fact, float) else fact


def prompts_csv(prompts: Sequence[PromptScore], names: Sequence[str]) -> str:
    """One row per prompt, as CSV text: its id, then a column for each of the metrics, empty where missing."""
    rows: list[list[Any]] = [["id", *names]]
    for prompt in prompts:
        rows.append([prompt.id, *(prompt.values.get(name, "") for name in names)])
    return spreadsheet_text(rows)
