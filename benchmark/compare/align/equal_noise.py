"""Compares the optical flow of two clips under equal noise, since noise has optical flow, too.

If one clip of a pair is noisier, the same noise is added to the other, and its flow is measured again. Compression
changes weak noise. So with weak noise, only the part of a difference counts that noise cannot explain."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import cycle
from pathlib import Path

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.io.checksums import digest, state
from pdmd.media import Frames, read_through

from ...artefacts.detectors import Row
from ...features.dis import VERSIONS, halved
from ...features.estimators import FlowEstimator
from ...paired_tests import PairedValues
from ...results.values import without_blank_frames
from ...scores import cache
from ...scores.flow_pass import mean_flow
from ...scores.workers import TaskProgress, in_parallel
from .aligned_results import AlignedResults

FLOW = "optical_flow"
HEARD = 1  # grey level (SD): a larger difference of noise changes the flow. Films without noise differ by up to 0.8
DROWNED = 5  # grey levels (SD) in the small frames of DIS: with 8 to 10, it misses up to four fifths of the motion
CLEAR = 4  # grey levels (SD): compression leaves such noise nearly as it was
TURNS = 3  # pictures of noise that take turns: a frame never has that of the one before


@dataclass(frozen=True)
class Quiet:
    """A clip that lacks noise beside its partner. Both are rows of items.csv. `side`: 0 for the base's, 1 for the
    student one's. `lack` is in grey levels (SD)."""

    side: int
    row: Row
    partner: Row
    lack: float


class Grainy:
    """A clip's frames with more noise: so many grey levels (SD), the same for red, green and blue. Iterating raises
    UserError if DIS cannot see the motion for noise."""

    def __init__(self, frames: Frames, noise: float) -> None:
        self.frames, self.noise = frames, noise

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        rng, grains = np.random.default_rng(0), list[np.ndarray]()
        for turn, frame in zip(cycle(range(TURNS)), self.frames, strict=False):
            if len(grains) < TURNS:
                grain = rng.normal(0, self.noise, frame.shape[:2]).astype(np.float32)
                if halved(grain).std() > DROWNED:
                    raise UserError("noise hides the motion")
                grains.append(cv2.merge([grain.round().astype(np.int16)] * 3))
            yield cv2.add(frame, grains[turn], dtype=cv2.CV_8U)


def under_equal_noise(paired: PairedValues, results: AlignedResults) -> tuple[PairedValues, list[str]]:
    """The optical flow of two results under equal noise, and a note if that changes it. Prompts are left out if it
    cannot be measured: a clip is gone, RAFT has measured it, or noise hides its motion."""
    places, quiet = {key: i for i, key in enumerate(paired.ids)}, list[Quiet]()
    seeds = Counter[tuple[int, str]]()  # that each side's value of a prompt is the mean of
    for side, noisy in enumerate(reversed(results.samples)):  # whose partners are of this side
        noises = zip(noisy.rows, noisy.partners, noisy.own("noise"), noisy.partner("noise"), strict=True)
        for row, partner, noise, less in noises:
            if row["id"] not in places or not (row[paired.metric] and partner[paired.metric]):
                continue
            seeds[1 - side, row["id"]] += 1
            if noise > less + HEARD and not (
                _mostly_blank(row, paired.metric) or _mostly_blank(partner, paired.metric)
            ):
                quiet.append(Quiet(side, partner, row, float(np.sqrt(noise**2 - less**2))))
    if not quiet or paired.same:
        return paired, []
    estimator = VERSIONS.get(results.base.result.provenance.get("flow", {}).get("name", ""))
    sides, flows = (results.base, results.student), (paired.base.copy(), paired.student.copy())

    def measure(clip: Quiet, part: TaskProgress) -> float | None:
        part.advance(0)
        if not estimator:
            return None
        try:
            return _flow(sides[clip.side].file_of(clip.row), clip.lack, estimator())
        except (OSError, UserError):
            return None

    left = np.ones(len(places), bool)
    for clip, flow in zip(quiet, in_parallel(quiet, measure), strict=True):
        place = places[clip.row["id"]]
        if flow is None:
            left[place] = False
        else:
            plain, beside = (float(row[paired.metric]) for row in (clip.row, clip.partner))
            equal = flow if clip.lack > CLEAR else sorted((plain, beside, flow))[1]
            flows[clip.side][place] += (equal - plain) / seeds[clip.side, clip.row["id"]]
    ids = tuple(key for key, place in places.items() if left[place])
    again = len({clip.row["id"] for clip in quiet} & {*ids})
    note = f"noise counts as motion: for {again} of the pairs, noise was made equal before the flow was compared"
    note += f", and {len(left) - len(ids)} were left out" if len(ids) < len(left) else ""
    return replace(paired, ids=ids, base=flows[0][left], student=flows[1][left]), [note]


def _mostly_blank(row: Row, metric: str) -> bool:
    """Whether most of a clip's flow is RAFT's guess on blank frames. Noise cannot excuse that, so the pair stays in."""
    corrected = without_blank_frames(row, metric)
    return corrected is not None and corrected < float(row[metric]) / 2


def _flow(path: Path, noise: float, estimator: FlowEstimator) -> float:
    """The mean flow of a clip with so much more noise. Raises OSError or UserError if it cannot be measured."""
    scores = cache.ScoreCache({"flow": estimator.provenance(), "noise": noise})
    place = scores.named([digest(path)], {path: state(path)})
    if row := cache.read(place):
        return float(row["flow"])
    flow = read_through(path, lambda clip: mean_flow(Grainy(clip, noise), estimator), moving=True)
    cache.write(place, {"flow": flow})
    return flow
