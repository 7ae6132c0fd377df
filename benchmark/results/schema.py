"""The content of result.json, which is what a benchmark has found out about one model. `save` and `load` store it.

    result = load(Path("out/student/result.json"))
    result.metric("optical_flow").value   # the mean over the prompts
    result.record("optical_flow").version # what a comparison needs to know about that metric
    result.made.model.steps               # how the samples were made
    result.measured.command               # how they were measured

The values of single samples are in CSV files beside it (saved.py). The samples come from a model that pdmd ran, or from
a folder of another tool's files, whose "model" has the kind "media".

A few fields concern --until-decided. That option samples the prompts in rounds, and stops once a model has failed.
"""

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, first_line
from pdmd.io import json_schema
from pdmd.io.files import name_on_disk, parse_json, refuse_pointers, relative_path, write_text
from pdmd.io.strict import CountOr0, read

from .. import stats
from ..metric_record import MetricRecord, Status
from ..metrics.common.spec import Direction
from ..metrics.table import CONTENT, parse_name, spec
from ..samples.record import GenerationRecord
from ..samples.rounds import Round
from ..samples.speed import SPEED, Speed, read_speed
from ..suites import MIXTURE, UNCONDITIONAL
from ..upgrade import results as upgrade
from .provenance import Provenance, without_folders

SCHEMA_VERSION = 1
#: The type of each value in a result.json of any release. A result is checked against it as it is read, so no later
#: code checks a type. If pdmd is to read a further key, give that key a type there.
SCHEMA_FILE = Path(__file__).parents[1] / "result.schema.json"
#: The key in the provenance that has each metric's record.
RECORDS = "judging"
#: The key in the provenance that has the version of the statistics from which artefacts are counted.
STATISTICS = "statistics"
#: A special key in `Result.problems[sample]`, whose other keys are metrics. It marks a sample that is left out of all
#: means, and its text says why. The sample's values are still in items.csv.
NOT_AVERAGED = "not averaged"
#: Another such key. It marks a file that is no sample at all, or the entry "prompts" for the prompts without a sample.
LEFT_OUT = "left out"
STALE = "stale.txt"  # the file beside a result that a later benchmark has not yet replaced (stale.py)
STOPPED = "stopped"  # the key in the provenance that says why --until-decided has stopped the model
HOW_TO_COMPLETE = "repeat its benchmark without --until-decided"
#: A missing metric normally comes with the command that would measure it. These texts stand there if no command would
#: help: the first if the samples' files are unusable, and the second if an optional network has failed.
CORRECT_FILES = "none: correct the files that Problems lists"
MEND_NETWORK = "none: remove that cause, and repeat the command"


@dataclass(frozen=True)
class Result:
    """One model's result on one suite.

    suite       the kind of benchmark, such as "motion" or "diversity"
    model       the model's name
    generation  how the samples were made: the content of generation.json. `made` has it as typed fields
    provenance  how the samples were measured: versions, machine, networks and so on. `measured` has it typed
    expected    the number of prompts that were measured, and so the n of a metric that lacks no value. For a model
                without prompts, it counts groups of samples instead (unpaired/saving.py)
    missing     the suite's metrics that have no value at all
    problems    what went wrong, by the name of the sample, prompt or file, and then by metric

    A new field needs a new SCHEMA_VERSION. New facts in `provenance` or `generation` do not.
    """

    schema_version: int
    suite: str
    model: str
    generation: Mapping[str, Any]
    provenance: Mapping[str, Any]
    expected: CountOr0
    metrics: tuple[Metric, ...]
    missing: tuple[Missing, ...]
    problems: Mapping[str, Mapping[str, str]]

    @property
    def made(self) -> GenerationRecord:
        return GenerationRecord.read(self.generation)

    @property
    def measured(self) -> Provenance:
        return Provenance.of(self.provenance)

    @property
    def has_prompts(self) -> bool:
        return self.suite not in (UNCONDITIONAL, MIXTURE)

    @property
    def is_baseline(self) -> bool:
        return "accepted" in self.provenance

    @property
    def round(self) -> Round | None:
        """The last round that the result includes; None if it was not sampled in rounds."""
        suite, planned = self.made.suite, self.made.prompts.planned
        if planned is not None:
            round = Round(self.expected, planned)
        else:
            round = Round(self.expected, self.expected, until_decided=False)
        if suite.planned_seeds is not None:
            return replace(round, seeds=len(suite.seeds), planned_seeds=suite.planned_seeds)
        return round if round.until_decided else None

    @property
    def stopped_early(self) -> bool:
        """Whether --until-decided has left out prompts. The stop depends on the values, so it biases their means."""
        return self.round is not None and self.round.is_early

    @property
    def planned(self) -> int:
        """The number of prompts without an early stop. After 32 of 220 prompts, it is 220, and `expected` is 32."""
        return self.round.planned if self.round else self.expected

    @property
    def units(self) -> str:
        """The word for what the metrics' n counts."""
        return "prompts" if self.has_prompts else "groups of samples"

    @property
    def sampling(self) -> StoredSampling:
        model = self.made.model
        return StoredSampling(model.sampler, model.steps, model.shift, model.guidance, self.made.noise)

    @property
    def speed(self) -> Speed | None:
        """What one sample cost; None if the model was not timed."""
        return read_speed(self.provenance.get(SPEED))

    def metric(self, name: str) -> Metric | None:
        return next((metric for metric in self.metrics if metric.name == name), None)

    @property
    def is_toy_world(self) -> bool:
        """Whether the samples show a built-in test world. Only those have the metric `fidelity`."""
        return self.metric("fidelity") is not None

    def record(self, name: str) -> MetricRecord:
        return self.records.get(name) or MetricRecord("absent")

    @cached_property
    def records(self) -> Mapping[str, MetricRecord]:
        """The record of each metric that was measured or is missing, by name, and one for the STATISTICS.

        Only a result that was read with its rows (saved.py) is sure to have them. Raises UserError if one is damaged.
        """
        where = f"the result of {self.model}, {RECORDS}"
        reasons = {entry.metric: entry.reason for entry in self.missing}
        records = {}
        for name, fields in self.provenance.get(RECORDS, {}).items():
            record = read(MetricRecord, fields, f"{where}.{name}")
            if metric := self.metric(name):
                records[name] = replace(record, unit=metric.unit, direction=metric.direction)
            elif record.is_measured and name not in CONTENT:  # whose values are embeddings, in a file of their own
                records[name] = replace(record, status="lost", reason=f"result.json has lost {name}")
            else:
                records[name] = replace(record, reason=reasons.get(name, ""))
        records[STATISTICS] = MetricRecord("measured", version=self.provenance.get(STATISTICS, ""))
        return records

    def networks_that_are(self, status: Status) -> set[str]:
        """Return the networks of the metrics with this status, such as {"dinov2"} for "unavailable"."""
        networks = {spec(name).network for name, record in self.records.items() if record.status == status}
        return {network for network in networks if network}

    def without(self, names: Collection[str]) -> Result:
        """Return the result as if its benchmark had not known these metrics."""
        metrics = tuple(metric for metric in self.metrics if metric.name not in names)
        records = {name: fields for name, fields in self.provenance[RECORDS].items() if name not in names}
        return replace(self, metrics=metrics, provenance={**self.provenance, RECORDS: records})

    def with_version(self, name: str, version: str) -> Result:
        """Return the result with another version in a metric's record."""
        records = self.provenance[RECORDS]
        return replace(
            self, provenance={**self.provenance, RECORDS: {**records, name: {**records[name], "version": version}}}
        )

    def first_metric(self, names: Iterable[str]) -> Metric | None:
        """Return the first of these metrics that the result has, or None if it has none of them."""
        for name in names:
            if metric := self.metric(name):
                return metric
        return None


@dataclass(frozen=True)
class Metric:
    """One metric of a result: its mean over the prompts. A prompt counts once, however many samples it has.

    direction              which values are better: "higher" or "lower"
    n                      the number of prompts that have a value
    missing                the number of further prompts that should have had a value
    interval               the confidence interval of the mean; None if n is too small
    estimator              what has measured the values, such as a network
    comparable_with_paper  always False in new results, because pdmd's prompts are not those of the Phased DMD paper.
                           The field remains because the file format requires it
    details                further facts, such as the size of the frames
    """

    name: str
    value: float
    unit: str
    direction: Direction
    n: CountOr0
    missing: CountOr0
    interval: stats.Interval | None
    estimator: str
    comparable_with_paper: bool
    details: Mapping[str, Any] = field(default_factory=dict)

    @property
    def quantity(self) -> str:
        """The metric's name without its estimator of optical flow."""
        return parse_name(self.name).quantity

    @property
    def is_by_dis(self) -> bool:
        return parse_name(self.name).is_by_dis


@dataclass(frozen=True)
class Missing:
    """A metric of the suite that this result lacks, with the `reason` and the `command` that would measure it.

    The subclasses add no fields, and only choose the `status` of the metric's record.
    """

    metric: str
    reason: str
    command: str

    @property
    def status(self) -> Status:
        return STATUSES.get(type(self), "inapplicable")


class NoWeights(Missing):
    """The command has not asked for the metric's network."""


class FailedNetwork(Missing):
    """The metric's network could not be had, or has failed."""


class LeftOut(Missing):
    """The metric's network is waived, usually by --without."""


class UnusableFiles(Missing):
    """No sample could be scored."""


STATUSES: Mapping[type[Missing], Status] = {
    NoWeights: "not asked",
    FailedNetwork: "unavailable",
    LeftOut: "waived",
    UnusableFiles: "unusable",
}


@dataclass(frozen=True)
class StoredSampling:
    """The main sampling settings that a result has recorded. They are all None for the files of another program."""

    sampler: str | None
    steps: int | None
    shift: float | None
    guidance: float | list[float] | None
    noise: str | None  # the order in which a seed's noise fills a latent


def is_teacher(result: Result) -> bool:
    """Return whether a teacher made the samples, so that other models are compared with this result."""
    return result.made.model.kind == "teacher"


def maker_of(result: Result) -> Mapping[str, Any]:
    """Return the record of the model that made a result's samples, even if they were measured again as a folder."""
    model = result.made.model
    return model.stored if model.made_by is None else model.made_by


def is_undistilled(result: Result) -> bool:
    """Return whether the samples are a teacher's with fewer steps, which show what a student has to beat."""
    return result.made.model.untrained is True


def save(result: Result, path: Path) -> None:
    """Write result.json whole or not at all, and remove a STALE file that marked the previous result.

    Raises UserError for a result that `load` would refuse, such as one that has copied a damaged generation.json.
    """
    text = to_json(result, path.parent)
    json_schema.checked(json.loads(text), _file_schema(), f"cannot write {path}")
    write_text(path, text)
    path.with_name(STALE).unlink(missing_ok=True)


def to_json(result: Result, folder: Path) -> str:
    """Return the text of a result.json in `folder`, without the absolute paths of this machine. Raises ValueError for a
    number that is not finite."""
    content = asdict(result)
    for part in "provenance", "missing", "generation", "problems":
        content[part] = without_folders(content[part])
    if result.is_baseline:  # the history of a baseline has users' own words, which stay as they are
        content["provenance"]["accepted"] = result.measured.accepted
    model = result.made.model
    # People publish baselines, and the way from a folder outside the working folder may lead through their home.
    hides_way = result.is_baseline and not folder.resolve().is_relative_to(Path.cwd())
    if model.is_media and not hides_way:
        # Reports show another tool's files from their own folder. So store its path, relative to result.json.
        content["generation"]["model"]["path"] = relative_path(Path(str(model.path)).resolve(), folder.resolve())
    return json.dumps(content, indent=2, allow_nan=False) + "\n"


def media_folder(measured: Result, file: Path) -> Path | None:
    """Return the folder of another tool's samples that a result measured, or None if pdmd made the samples.

    `file` is where the result is saved. The folder that is returned may no longer exist.
    """
    model = measured.made.model
    if not model.is_media:
        return None
    path = model.path or ""
    # The path is relative to result.json, or else to the working folder. `name_on_disk` restores a name
    # whose bytes had to be stored as Latin-1 text.
    candidates = []
    for start in (file.parent.resolve(), Path()):
        candidates += [start / path, start / name_on_disk(path)]
    for candidate in candidates:
        if candidate.exists():
            return candidate
    return candidates[0]


def load(path: Path) -> Result:
    """Read result.json. Raises UserError if it is damaged, has a newer schema, or is not a result."""
    return from_json(_parse(path), path)


def load_all(path: Path) -> list[Result]:
    """Read all results in a file. Only a sets.json can have several. Raises UserError like `load`."""
    return _results_in(_parse(path), path)


def _parse(path: Path) -> Any:
    try:
        return parse_json(path.read_bytes())
    except OSError as error:
        raise UserError(f"cannot read the result {path}: {error.strerror or error}") from error
    except ValueError as error:
        refuse_pointers([path])  # raises a clearer error if the file is only a Git LFS pointer
        raise UserError(f"{path} is not valid JSON ({first_line(error)}); run the benchmark again") from error


def from_json(row: Any, path: Path) -> Result:
    """Return the result in `row`, the parsed JSON of the file `path`. Raises UserError like `load`."""
    return _results_in(row, path)[0]


def _results_in(parsed: Any, path: Path) -> list[Result]:
    """Check the parsed JSON of a file against SCHEMA_FILE, and return its results in today's form."""
    version = parsed.get("schema_version") if isinstance(parsed, dict) else None
    if not isinstance(version, int):
        raise UserError(f"{path} is not a benchmark result: it has no schema_version")
    if version > SCHEMA_VERSION:
        raise UserError(f"{path} has schema {version}, this pdmd reads up to {SCHEMA_VERSION}; upgrade pdmd")
    try:
        contents = upgrade.from_sets_file(parsed, path) if "sets" in parsed else [parsed]
        checked = [json_schema.checked(content, _file_schema(), str(path)) for content in contents]
        return [read(Result, upgrade.upgraded(content), str(path)) for content in checked]
    except UserError as error:
        raise UserError(f"{error}; run the benchmark again") from error


@cache
def _file_schema() -> json_schema.Schema:
    return json.loads(SCHEMA_FILE.read_bytes())
