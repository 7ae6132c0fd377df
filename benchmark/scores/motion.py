"""Measures clips: what their optical flow says, and the metrics of each sample beside it.

Each clip is measured on its own, while it is read; several at once, on all cores. Memory holds a few frames of each.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from pdmd import media as files
from pdmd.domains import Reader, domain_of
from pdmd.errors import UserError
from pdmd.io.progress import Update, no_progress

from ..artefacts.clip_statistics import ClipStatistics
from ..features.estimators import FlowEstimator, with_size
from ..media.manifest import Sample, grouped
from ..media.sample_folder import Media
from ..metrics.common.arithmetic import mean
from ..metrics.common.inputs import ClipsByPrompt, ClipView, MeasuredClip
from ..metrics.dynamic_degree import DynamicDegree, kept_interval
from ..metrics.table import METRICS, spec
from ..metrics.world.fidelity import fidelity
from ..results.embeddings import WORLD
from ..results.result import NOT_AVERAGED, Metric, Missing
from . import cache, world
from .flow_pass import feed_meters
from .items import Item, PromptScore, Scored, odd_formats, outcome, record
from .scorer import Scorer, measure_sample
from .workers import FramesWithProgress, TaskProgress

Details = Callable[[ClipsByPrompt], dict[str, Any]]


@dataclass(frozen=True)
class Motion(Scorer):
    """Measures clips by their optical flow. Among its networks is "raft", or "dis", whose metrics have names of their
    own. "vbench", if it is there too, replaces our own dynamic degree."""

    @property
    def flow(self) -> FlowEstimator:
        estimator: FlowEstimator = self.networks.get("raft") or self.networks["dis"]
        return estimator

    def provenance(self, media: Media) -> dict[str, Any]:
        """The estimators behind the metrics, JSON-able."""
        vbench = {"dynamic_degree": self.networks["vbench"].provenance()} if "vbench" in self.networks else {}
        return {"flow": self.flow.provenance()} | vbench | super().provenance(media)

    def names(self, media: Media) -> list[str]:
        """The metrics of a clip: fidelity (embedded world only), those from its optical flow, and others."""
        names = [name + self.flow.suffix if spec(name).of_flow else name for name in self.suite_metrics(media)]
        return [*names, *self.sample_estimators(media)]

    def score(self, media: Media, progress: Update = no_progress) -> Scored:
        """Every clip's numbers, and the suite's. A file that cannot be read is a problem; the run goes on."""
        scores = cache.ScoreCache(self.provenance(media), self.names(media))
        alone = [[sample] for sample in media.samples]
        clips = [score.items[0] for score in scores.complete(media, alone, partial(self.measure, media), progress)]
        for i, reason in odd_formats(clips).items():
            clips[i].problems[NOT_AVERAGED] = reason
            clips[i].vectors.pop(WORLD, None)
        groups = grouped((clip for clip in clips if NOT_AVERAGED not in clip.problems), lambda clip: clip.id)
        return Scored(clips, (), self._outcomes([*map(PromptScore, groups.values())], media))

    def measure(self, media: Media, samples: Sequence[Sample], part: TaskProgress) -> PromptScore:
        """The numbers of a single clip. `part` is told how much of it is done."""
        for network in self.sample_estimators(media).values():
            network.load()  # if that fails, it is not the clip's fault, and ends the run
        (sample,) = samples
        try:
            watch = partial(self._watch, media, sample, part)
            clip = files.read_through(media.file_of(sample), watch, moving=True)
        except UserError as error:
            clip = Item.of(sample)
            clip.facts = {"interval": 0}
            clip.problems = dict.fromkeys(self.names(media), media.told(error))
        return PromptScore([clip])

    def _watch(self, media: Media, sample: Sample, part: TaskProgress, video: files.Clip) -> Item:
        """Measure one clip. It is read once for its flow and its signs, and again for each other metric. A test world's
        clips are small, so they are held in memory, and its reader takes the place of the signs."""
        clip, others, reader = Item.of(sample), self.sample_estimators(media), domain_of(media.domain).reader
        passes = 1 + len(others)
        noticed = ClipStatistics(video, video.fps)
        in_memory = video.whole() if reader else None
        clip.height, clip.width, frames = with_size(
            FramesWithProgress(noticed if in_memory is None else in_memory, part, passes)
        )
        clip.frames = len(video)
        clip.fps = "" if video.still else str(video.fps or "")  # a clip that stands still fits every frame rate
        clip.facts = {"interval": kept_interval(video.fps), "pair_scores": None}
        self._measure_flow(clip, video, frames, self.suite_metrics(media))
        for _ in frames:  # the rest, if flow ended early
            pass
        text = f"{media.first_frame(sample)} {sample.prompt}".strip()
        measure_sample(
            clip, others, text, video.fps, FramesWithProgress(video if in_memory is None else in_memory, part, passes)
        )
        if reader and in_memory is not None:
            record(clip, "fidelity", partial(_read_world, reader, clip, in_memory, media.first_frame(sample)))
            world.embed(clip, in_memory, self.world_encoder(media))
        else:
            clip.signs = noticed.signs()
        clip.problems = dict(sorted(clip.problems.items()))
        return clip

    def _measure_flow(self, clip: Item, video: files.Clip, frames: Iterable[np.ndarray], names: Sequence[str]) -> None:
        """Give the clip its values of those metrics in `names` that come from optical flow."""
        view = ClipView(clip.frames, clip.height, clip.width, video.fps, clip.prompt, clip.facts)
        meters = {}
        for name, row in METRICS.items():
            if row.of_flow and name in names:
                meters[name + self.flow.suffix] = row.of_flow(view)
        try:
            feed_meters(frames, self.flow, meters.values(), kept_interval(video.fps))
        except ValueError as error:
            clip.problems |= dict.fromkeys(meters, str(error))
            return
        for name, meter in meters.items():
            if isinstance(meter, DynamicDegree) and "vbench" in self.networks and clip.frames > 1:
                record(clip, name, partial(self._by_vbench, meter, video.path))
            else:
                record(clip, name, meter.value)

    def _by_vbench(self, meter: DynamicDegree, path: Path) -> float:
        """A clip's dynamic degree by the verdict of VBench's own class."""
        return meter.value_of(self.networks["vbench"].dynamic(path))

    def _outcomes(self, prompts: Sequence[PromptScore], media: Media) -> list[Metric | Missing]:
        """The suite's metrics over these prompts."""
        readable = [clip for prompt in prompts for clip in prompt.items if clip.frames]
        sizes = {(clip.height, clip.width) for clip in readable}
        flow_label = "; ".join(sorted({self.flow.label(*size) for size in sizes})) or self.flow.suffix
        formats = {
            "fps": sorted({clip.fps or "none" for clip in readable}),
            "frames": sorted({clip.frames for clip in readable}),
            "size": sorted({f"{width}x{height}" for height, width in sizes}),
        }

        def averaged(name: str, estimator: str, details: Details | None = None) -> Metric | Missing:
            for prompt in prompts:
                record(prompt, name, partial(_mean_of_scored, prompt.items, name))
            groups = [_scored(prompt.items, name) for prompt in prompts if _scored(prompt.items, name)]
            samples = sum(map(len, groups))
            facts: dict[str, Any] = {"samples": samples} if samples > len(groups) else {}
            facts |= details(_measured(groups, name)) if details and groups else {}
            facts |= formats if name != "fidelity" else {}
            return outcome(name, prompts, media.prompts, estimator, facts, "sample")

        reader = domain_of(media.domain).reader
        outcomes = [averaged("fidelity", reader.name, _all_right)] if reader else []
        for name in [name for name in self.suite.metrics if spec(name).of_flow]:
            by_vbench = name == "dynamic_degree" and "vbench" in self.networks
            label = self.networks["vbench"].label() if by_vbench else flow_label
            outcomes.append(averaged(name + self.flow.suffix, label, spec(name).details))
        for name, network in self.sample_estimators(media).items():
            outcomes.append(averaged(name, network.label(0, 0)))
        return outcomes + self.absent(media)


def _read_world(reader: Reader, clip: Item, frames: np.ndarray, first_frame: str) -> float:
    """The fidelity of a clip of the embedded world, which keeps the mean flow of the objects that its reader sees."""
    reading = reader.read(frames)
    flow = reader.mean_flow(reading)
    if flow is not None:
        clip.facts["flow_read"] = flow
    return fidelity(reader, clip.prompt, reading, first_frame)


def _mean_of_scored(clips: Sequence[Item], name: str) -> float:
    """A prompt's mean over the clips that have the metric. Raises ValueError, with the first reason, if none has it."""
    scored = _scored(clips, name)
    if not scored:
        raise ValueError(clips[0].problems[name])
    return mean([clip.values[name] for clip in scored])


def _scored(clips: Sequence[Item], name: str) -> list[Item]:
    return [clip for clip in clips if name in clip.values]


def _measured(groups: Sequence[Sequence[Item]], name: str) -> ClipsByPrompt:
    """The clips of each prompt with their values of one metric."""
    prompts = []
    for clips in groups:
        prompts.append([MeasuredClip(c.values[name], c.prompt, min(c.height, c.width), c.facts) for c in clips])
    return prompts


def _all_right(prompts: ClipsByPrompt) -> dict[str, Any]:
    return {"samples_with_every_factor_right": sum(clip.value == 1 for clips in prompts for clip in clips)}
