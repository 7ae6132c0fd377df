"""Decides which metrics apply to a folder of samples, and which network or formula computes each.

score.py asks `Scorer.metrics_for(folder)`, and measures the ActiveMetrics that it gets. For the suite `motion`, for
example, one is `optical_flow` by RAFT. On a CPU it is usually `optical_flow_dis`, by OpenCV's DIS.

The list is built in steps:

    asked_for       what the suite or the user names, such as optical flow
    named_metrics   the part of `asked_for` that fits the folder's domain
    sample_metrics  the metrics of single samples, such as sharpness, which are often measured without being asked for
    wanted_metrics  what the folder should get: the last two lists together, without metrics of the set as a whole
    metrics_for     what it can get: the `wanted_metrics` with a formula for such samples, and with loaded networks

A folder's domain says which prompts it shows. It is "open" for real models, or else a test world such as `sprites`: a
built-in toy with a reader, which recognises what a sample shows, and an encoder, which embeds the sample.

A metric's MetricSpec has one formula, named after its input: `of_flow` (a clip's optical flow), `of_sample` (a sample's
frames), `of_reading` (what the reader sees), `of_seeds` (all images of a prompt) or `of_folder` (all images).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError
from pdmd.media.video_file import OtherTimesError

from ..features.estimators import Estimator, FlowEstimator
from ..features.optional import NetworkError, guarded
from ..metrics.common.inputs import SampleView
from ..metrics.common.spec import MetricSpec
from ..metrics.table import METRICS
from ..results import provenance
from ..samples.manifest import Sample, grouped
from ..samples.sample_folder import SampleFolder
from ..samples.seed_groups import in_groups
from ..suites import NO_PROMPTS, Suite
from .blank_frames import flow_provenance
from .cache import Rows, ScoreCache
from .call_user_metrics import UserMetric
from .workers import StoppedError

GPU_BYTES = 20e9  # on a GPU with this much memory, the vision-language model runs by default
#: The errors that reading a sample's frames may raise while a network looks at them. They are not the network's fault.
READING_ERRORS = UserError, OtherTimesError, StoppedError


@dataclass(frozen=True)
class Formula(Estimator):
    """The estimator of a metric that needs no network."""

    name: str

    def label(self, height: int, width: int) -> str:
        return self.name

    def provenance(self) -> dict[str, Any]:
        return {"name": self.name}


@dataclass(frozen=True)
class ActiveMetric:
    """A metric that is measured on a folder.

    name       its name in the result. A metric of optical flow ends in _dis if DIS, and not RAFT, estimates the flow
    estimator  the network or the Formula that computes it
    position   its place in the table of metrics, which orders the columns of items.csv
    reference  for a metric of flow, another implementation that replaces the formula, such as VBench's own class
    user       the user's metric behind it, if it comes from --metric
    """

    name: str
    spec: MetricSpec
    estimator: Estimator
    position: int
    reference: Any = None
    user: UserMetric | None = None

    def value_of_sample(self, sample: SampleView) -> float:
        """Return the metric's value for one sample. Raises ValueError if the sample has no value."""
        assert self.spec.of_sample
        if self.spec.needs_prompt and not sample.prompt:
            raise ValueError("its prompt is not known")
        # If an optional network such as MUSIQ fails, `guarded` turns that into a ValueError, so that the run continues.
        with guarded(self.spec.network, *READING_ERRORS):
            return self.spec.of_sample(sample)


@dataclass(frozen=True)
class Scorer:
    """A suite together with the loaded networks of its metrics.

    networks      the networks, by the name that a MetricSpec gives as its `network`. Optical flow comes from "raft", or
                  else from "dis". An entry may also have a metric's name; see `ActiveMetric.reference`
    command       the command that repeats the run, for reports
    gathered      the scores that the ranks of a distributed run have measured, as entries of the cache
    failures      why networks cannot be used, by the network's name
    flow_chooser  what asked for DIS as the estimator of flow: "option" or "base"; empty if nothing did
    device        the device of the networks
    user_metrics  the metrics of --metric, by name
    without       the metrics of --without
    """

    suite: Suite
    networks: Mapping[str, Any]
    command: str = field(default_factory=provenance.command)
    gathered: Rows | None = None
    failures: Mapping[str, NetworkError] = field(default_factory=dict)
    flow_chooser: str = ""
    device: str = "cpu"
    user_metrics: Mapping[str, UserMetric] = field(default_factory=dict)
    without: Sequence[str] = ()

    @cached_property
    def table(self) -> Mapping[str, MetricSpec]:
        """The spec of every built-in metric and of the user's metrics, by name."""
        return METRICS | {name: metric.guarded_spec() for name, metric in self.user_metrics.items()}

    @property
    def asked_for(self) -> list[str]:
        return [*self.suite.metrics, *self.user_metrics]

    @property
    def scores_clips(self) -> bool:
        """Whether samples are scored as clips, as in any suite with a metric of optical flow, or else as images."""
        return any(self.table[name].of_flow for name in self.suite.metrics)

    @property
    def flow(self) -> FlowEstimator:
        estimator: FlowEstimator = self.networks.get("raft") or self.networks["dis"]
        return estimator

    @property
    def content_encoder(self) -> Any:
        """DINOv2, if it was loaded; else None."""
        return self.networks.get("dinov2")

    def world_encoder(self, folder: SampleFolder) -> Any:
        """Return the encoder of the folder's test world; None outside a test world, or if no metric needs it."""
        return self.networks.get(domain_of(folder.domain).encoder or "")

    def groups(self, folder: SampleFolder) -> list[list[Sample]]:
        """Return the samples that are scored together: each clip by itself, or a prompt's images in eights."""
        if self.scores_clips:
            return [[sample] for sample in folder.samples]
        groups: list[list[Sample]] = []
        for samples in grouped(folder.samples, lambda sample: sample.id).values():
            groups += map(list, in_groups(samples))
        return groups

    def named_metrics(self, domain: str) -> list[str]:
        """Return the metrics that are asked for and that fit a domain, whether or not their networks are loaded."""
        this_domain = domain_of(domain)
        names = []
        for name in self.asked_for:
            spec = self.table[name]
            # `spec.world` is True for a metric of test worlds only, False for the open world only, and None for both.
            fits_domain = spec.world in (None, this_domain.is_world)
            needs_other_encoder = spec.world and spec.network not in (None, this_domain.encoder)
            if fits_domain and not needs_other_encoder:
                names.append(name)
        return names

    def sample_metrics(self, domain: str) -> list[str]:
        """Return the metrics of single samples (`of_sample`) that a domain gets.

        These are the metrics that are asked for, and those marked as `everywhere`, with two exceptions:

        - A test world gets no metric whose network has to be downloaded, because its reader knows the truth anyway.
        - If the prompts are not known, a metric that needs them is left out unless it is asked for.
        """
        names = []
        for name, spec in self.table.items():
            asked_for = name in self.asked_for
            if not spec.of_sample or not (spec.everywhere or asked_for):
                continue
            if domain_of(domain).is_world:
                possible = spec.network in (None, "ocr")  # the network that reads text needs no download
            else:
                prompts_are_known = domain != NO_PROMPTS
                possible = prompts_are_known or asked_for or not spec.needs_prompt
            if possible:
                names.append(name)
        return names

    def wanted_metrics(self, folder: SampleFolder) -> list[str]:
        """Return the metrics whose means over prompts a folder should get, whether or not their networks are loaded.
        They are in the order of the result."""
        names: list[str] = []
        if self.scores_clips and folder.reader:  # a test world's clips are read in every suite
            names += [name for name, spec in self.table.items() if spec.of_reading]
        for name in self.named_metrics(folder.domain):
            spec = self.table[name]
            if spec.by_prompt and not spec.of_sample:  # a mean over prompts; those of single samples follow below
                names.append(name)
        names += self.sample_metrics(folder.domain)
        return list(dict.fromkeys(names))

    def metrics_for(self, folder: SampleFolder) -> list[ActiveMetric]:
        """Return the wanted metrics that have a formula for these samples, and whose networks are loaded."""
        metrics = []
        for name in self.wanted_metrics(folder):
            if not self._has_formula_for(name, folder):
                continue
            spec = self.table[name]
            position = list(self.table).index(name)
            user = self.user_metrics.get(name)
            if spec.of_flow:
                # A network under the metric's own name replaces pdmd's formula, as VBench does for "dynamic_degree".
                reference = None if user else self.networks.get(name)
                metrics.append(ActiveMetric(name + self.flow.suffix, spec, self.flow, position, reference, user))
            elif estimator := self._estimator(name, folder):
                metrics.append(ActiveMetric(name, spec, estimator, position, user=user))
        return metrics

    def _has_formula_for(self, name: str, folder: SampleFolder) -> bool:
        """Return whether a metric's formula applies to this folder's kind of samples."""
        spec = self.table[name]
        if name in self.user_metrics and spec.of_seeds and not folder.has_seeds:
            return False
        if spec.of_sample or spec.of_reading:
            return True
        if self.scores_clips:
            return bool(spec.of_flow)
        return bool(spec.of_seeds or spec.of_folder)

    def _estimator(self, name: str, folder: SampleFolder) -> Estimator | None:
        """Return what computes a metric other than those of flow; None if it needs a network that is not loaded.

        A Formula only supplies the name that the result records for the estimator, such as the reader's name.
        """
        spec = self.table[name]
        if folder.reader and spec.needs_reader:
            return Formula(folder.reader.choices_name if spec.of_seeds else folder.reader.name)
        if spec.network is None:
            return Formula("pdmd.thumbnails" if spec.of_folder else f"pdmd.{name}")
        return self.networks.get(spec.network)

    def cache_for(self, folder: SampleFolder, metrics: Sequence[ActiveMetric]) -> ScoreCache:
        """Return the cache for these metrics. Their versions and their networks are part of its keys."""
        versions = {metric.name: metric.user.cache_key if metric.user else metric.spec.version for metric in metrics}
        # The cache holds the reader's readings too. `choices_name` changes whenever the reader reports other things,
        # so it serves as their version.
        reader = folder.reader
        if reader and reader.choices_name != reader.name:
            versions[reader.name] = reader.choices_name
        seeds = 1 if self.scores_clips else folder.group_seeds
        by_path = any(metric.user for metric in metrics)  # a user's metric may read what lies beside a sample's file
        return ScoreCache(self.provenance(folder, metrics), versions, seeds, self.gathered, by_path)

    def provenance(self, folder: SampleFolder, metrics: Sequence[ActiveMetric] | None = None) -> dict[str, Any]:
        """Return a record of the estimators behind these `metrics`, by default all the folder's metrics.

        The record consists of JSON values. It goes into the result, and into the key of the cache.
        """
        record = {"flow": flow_provenance(self.flow)} if self.scores_clips else {}
        if metrics is None:
            metrics = self.metrics_for(folder)
        for metric in metrics:
            if metric.reference:
                record[metric.name] = metric.reference.provenance()
            elif metric.spec.of_sample or (metric.spec.of_seeds and not metric.spec.world):
                record[metric.name] = metric.estimator.provenance()
        if encoder := self.world_encoder(folder):
            record[f"{domain_of(folder.domain).encoder}_encoder"] = encoder.provenance()
        return record
