"""The containers that score.py fills with values, and the CSV files that are made from them.

An Item is one sample, a PromptScore is a group of samples, and Scored is a whole folder. For each metric, an Item or a
PromptScore gets either a value or a "problem", which is a sentence that says why there is no value. `record` stores one
or the other.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any

import numpy as np

from pdmd.io.csv_file import spreadsheet_text

from ..features.optional import NetworkError
from ..metrics.reserved_names import displaced_column
from ..results.embeddings import Embeddings
from ..results.schema import CORRECT_FILES, MEND_NETWORK, NOT_AVERAGED, FailedNetwork, Metric, Missing, UnusableFiles
from ..samples.manifest import Sample


class NetworkProblem(str):
    """A problem that was caused by the failure of an optional network. Measuring the sample again may succeed."""


@dataclass
class Item:
    """One scored sample.

    id          the id of its prompt
    why         how its file was matched to that prompt
    sha256      the hash of the measured file
    values      the value of each metric, by the metric's name
    problems    why a metric has no value, by the metric's name
    facts       what the metrics have noted beside their values, such as "interval", the distance between the frames
                that VBench compares. Each fact becomes a column of items.csv
    statistics  further columns of items.csv, from which artefacts are detected
    vectors     its embeddings, by the name of the file that stores them beside the result
    signature   a small summary of its frames, as text (artefacts/signature.py)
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
        return Item(sample.id, sample.seed, sample.prompt, sample.file, sample.why)

    @staticmethod
    def unreadable_clip(sample: Sample, metrics: Sequence[str], reason: str) -> Item:
        """Return the item of a clip that cannot be read, with `reason` as the problem of all these metrics.

        Like every clip, it has the fact "interval". That is 0 here, since no frames were compared.
        """
        return replace(Item.of(sample), facts={"interval": 0}, problems=dict.fromkeys(metrics, reason))


@dataclass
class PromptScore:
    """Samples that are scored together, usually all samples of one prompt. `values` and `problems` are those of the
    group as a whole, by metric name."""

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
    """Everything that was measured on a folder.

    prompts           the score of each prompt; empty if the samples count one by one, as clips do
    outcomes          for each metric of the suite, its mean or the reason why it is missing
    estimators        a record of which networks and formulas have measured, for the result's provenance
    input_signatures  the signatures of the images that the clips had to start from (for_comparisons.py)
    """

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
    """Store the value of `formula()` as the metric `name` of a sample or a prompt. If the formula raises ValueError,
    store the error's message as the problem instead."""
    try:
        scored.values[name] = formula()
    except ValueError as error:
        scored.problems[name] = NetworkProblem(error) if isinstance(error, NetworkError) else str(error)


def error_of(problem: str, prefix: str = "") -> ValueError:
    """Turn a sample's problem back into an error, to pass the problem on to its prompt.

    If a prompt's metric needs a sample that has a problem, the metric's formula raises this error, and `record` stores
    it as the prompt's problem. A NetworkProblem becomes a NetworkError, so that it keeps its kind on the way.
    """
    if isinstance(problem, NetworkProblem):
        return NetworkError(prefix + problem)
    return ValueError(prefix + problem)


def unscored(name: str, prompts: Sequence[PromptScore], unit: str) -> Missing:
    """Return the outcome of a metric for which no prompt has a value, with the first prompt's reason. `unit` is the
    word for the message: "prompt" or "sample"."""
    reasons = [prompt.problems[name] for prompt in prompts if name in prompt.problems]
    reason = reasons[0] if reasons else "there is no sample"
    text = f"no {unit} could be scored ({reason})"
    if isinstance(reason, NetworkProblem):
        return FailedNetwork(name, text, MEND_NETWORK)
    return UnusableFiles(name, text, CORRECT_FILES)


def embeddings_of(items: Sequence[Item], file: str) -> Embeddings:
    """Return the items' embeddings that belong in this `file` beside the result, by prompt id and then by seed."""
    embeddings: Embeddings = {}
    for item in items:
        if file in item.vectors:
            embeddings.setdefault(item.id, {})[item.seed] = item.vectors[file]
    return embeddings


def items_csv(items: Sequence[Item], metrics: Sequence[Metric] = ()) -> str:
    """Return the text of items.csv. Each sample has a row with its fields, facts, values and problems.

    A fact's column gives way to a metric of the same name. That may also be one of the result's `metrics` that only
    whole prompts have.
    """
    field_names = ["id", "seed", "prompt", "file", "why", "sha256", "frames", "height", "width", "fps"]
    all_metrics: set[str] = set()
    for item in items:
        all_metrics.update(item.values, item.problems)
    # NOT_AVERAGED is a key of `problems` but not a metric. It says why a sample is left out of all means.
    metric_names = sorted(all_metrics - {NOT_AVERAGED})
    all_facts = [fact_cells(item) for item in items]
    fact_names = list(dict.fromkeys(chain.from_iterable(all_facts)))
    taken_names = all_metrics | {metric.name for metric in metrics}
    fact_columns = [displaced_column(name) if name in taken_names else name for name in fact_names]

    rows: list[list[Any]] = [[*field_names, *fact_columns, *metric_names, "problems"]]
    for item, facts in zip(items, all_facts, strict=True):
        row = [getattr(item, name) for name in field_names]
        row += [facts.get(name, "") for name in fact_names]
        row += [item.values.get(name, "") for name in metric_names]
        row.append("; ".join(f"{name}: {reason}" for name, reason in item.problems.items()))
        rows.append(row)
    return spreadsheet_text(rows)


def fact_cells(item: Item) -> dict[str, Any]:
    """Return an item's facts and statistics as cells of items.csv, by their columns."""
    return {name: _cell(fact) for name, fact in item.facts.items()} | dict(item.statistics)


def _cell(fact: Any) -> Any:
    """Return a fact as a cell. A float gets six digits, and a list of numbers is joined by spaces."""
    if isinstance(fact, (list, tuple)):
        return " ".join(f"{number:.6g}" for number in fact)
    return f"{fact:.6g}" if isinstance(fact, float) else fact


def prompts_csv(prompts: Sequence[PromptScore], names: Sequence[str]) -> str:
    """Return the text of prompts.csv. Each prompt has a row with its id and its value of each of the named metrics. The
    cell of a missing value is empty."""
    rows: list[list[Any]] = [["id", *names]]
    for prompt in prompts:
        rows.append([prompt.id, *(prompt.values.get(name, "") for name in names)])
    return spreadsheet_text(rows)
