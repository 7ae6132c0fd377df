"""Compare the optical flow of two clips at equal noise levels, because noise is measured as flow too.

If one clip of a pair is noisier, noise is added to the other clip and its flow is measured again. Compression alters
weak noise, so for weak noise only the part of a difference that noise cannot explain counts.
"""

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
from pdmd.media import Frames, Size, read_through

from ...artefacts.detectors import ItemRow, newly_static
from ...features.dis import VERSIONS, halved
from ...features.estimators import FlowEstimator
from ...results.saved import key_of
from ...results.values import without_blank_frames
from ...samples.frame_format import size_of
from ...scoring import cache
from ...scoring.flow_pass import mean_flow
from ...scoring.workers import TaskProgress, in_parallel
from ..paired_tests import PairedValues
from .aligned_results import AlignedResults

#: Noise is in grey levels (SD). A larger difference than this changes the flow; clean films differ by up to 0.8.
NOISE_TOLERANCE = 1
#: The most noise in DIS's downscaled frames. At 8 to 10, DIS misses up to four fifths of the motion.
MAX_NOISE = 5
#: Compression leaves noise above this level nearly unchanged.
STRONG_NOISE = 4
#: This many noise images are used in rotation, so that consecutive frames never share their noise.
NOISE_IMAGES = 3


@dataclass(frozen=True)
class CleanerClip:
    """A clip with less noise than its partner. `row` and `partner` are rows of items.csv, and `side` is 0 for the base
    and 1 for the student. `noise_to_add` is in grey levels (SD)."""

    side: int
    row: ItemRow
    partner: ItemRow
    noise_to_add: float


class NoisyFrames:
    """A clip's frames with added `noise`, in grey levels (SD), the same for red, green and blue. Iterating raises
    UserError if the noise is too strong for DIS to see the motion."""

    def __init__(self, frames: Frames, noise: float) -> None:
        self.frames, self.noise = frames, noise

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        rng, grains = np.random.default_rng(0), list[np.ndarray]()
        for turn, frame in zip(cycle(range(NOISE_IMAGES)), self.frames, strict=False):
            if len(grains) < NOISE_IMAGES:
                grain = rng.normal(0, self.noise, frame.shape[:2]).astype(np.float32)
                if halved(grain).std() > MAX_NOISE:
                    raise UserError("noise hides the motion")
                grains.append(cv2.merge([grain.round().astype(np.int16)] * 3))
            yield cv2.add(frame, grains[turn], dtype=cv2.CV_8U)


def under_equal_noise(paired: PairedValues, results: AlignedResults) -> tuple[PairedValues, list[str]]:
    """The optical flow of two results at equal noise levels, and a note if any flow was measured again. That is
    impossible if a clip is gone, RAFT measured the flow, or noise hides the motion. The prompt is then left out, unless
    the noisier clip has less flow even so. A clip of pure noise counts as still."""
    positions, cleaner_clips = {key: i for i, key in enumerate(paired.ids)}, list[CleanerClip]()
    seeds = Counter[tuple[int, str]]()  # how many samples each side's value of a prompt averages
    pure_noise = list[tuple[int, ItemRow]]()  # these clips show no motion, whatever their flow
    for side, noisy in enumerate(reversed(results.samples)):  # `noisy` is the other side
        noises = zip(noisy.rows, noisy.partners, noisy.own("noise"), noisy.partner("noise"), strict=True)
        for (row, partner, noise, partner_noise), is_static in zip(noises, newly_static(noisy), strict=True):
            if row["id"] not in positions or not (row[paired.metric] and partner[paired.metric]):
                continue
            if key_of(row) in results.ruined_in_base:
                continue
            seeds[1 - side, row["id"]] += 1
            if is_static:
                pure_noise.append((1 - side, row))
            elif partner_noise < noise - NOISE_TOLERANCE and not (
                _mostly_blank(row, paired.metric) or _mostly_blank(partner, paired.metric)
            ):
                cleaner_clips.append(CleanerClip(side, partner, row, float(np.sqrt(noise**2 - partner_noise**2))))
    counted_as_still = {(side, key_of(row)) for side, row in pure_noise}
    cleaner_clips = [clip for clip in cleaner_clips if (clip.side, key_of(clip.row)) not in counted_as_still]
    if not (cleaner_clips or pure_noise) or paired.same:
        return paired, []
    estimator = VERSIONS.get(results.base.result.provenance.get("flow", {}).get("name", ""))
    sides, flows = (results.base, results.student), (paired.base.copy(), paired.student.copy())

    def flow_with_noise(clip: CleanerClip, progress: TaskProgress) -> float | None:
        progress.advance(0)
        if not estimator:
            return None
        try:
            return _flow(sides[clip.side].file_of(clip.row), size_of(clip.row), clip.noise_to_add, estimator())
        except (OSError, UserError):
            return None

    for side, row in pure_noise:
        stated = without_blank_frames(row, paired.metric)
        flow = float(row[paired.metric]) if stated is None else stated
        flows[side][positions[row["id"]]] -= flow / seeds[side, row["id"]]
    measurable = np.ones(len(positions), bool)
    for clip, noisy_flow in zip(cleaner_clips, in_parallel(cleaner_clips, flow_with_noise), strict=True):
        position = positions[clip.row["id"]]
        original_flow, partner_flow = (float(row[paired.metric]) for row in (clip.row, clip.partner))
        if noisy_flow is None:
            measurable[position] &= partner_flow < original_flow
        else:
            median = sorted((original_flow, partner_flow, noisy_flow))[1]
            equalised = noisy_flow if clip.noise_to_add > STRONG_NOISE else median
            flows[clip.side][position] += (equalised - original_flow) / seeds[clip.side, clip.row["id"]]
    ids = tuple(key for key, position in positions.items() if measurable[position])
    remeasured = len({clip.row["id"] for clip in cleaner_clips} & {*ids})
    note = f"noise counts as motion: for {remeasured} of the pairs, noise was made equal before the flow was compared"
    note += f", and {len(measurable) - len(ids)} were left out" if len(ids) < len(measurable) else ""
    notes = [note] if cleaner_clips else []
    base, student = np.maximum(flows, 0.0)[:, measurable]  # a prompt's value may lack the flow of blank frames
    return replace(paired, ids=ids, base=base, student=student), notes


def _mostly_blank(row: ItemRow, metric: str) -> bool:
    """Whether most of a clip's flow is RAFT's guess on blank frames. Noise cannot explain that, so the pair stays
    in."""
    corrected = without_blank_frames(row, metric)
    return corrected is not None and corrected < float(row[metric]) / 2


def _flow(path: Path, size: Size, noise: float, estimator: FlowEstimator) -> float:
    """The mean flow of a clip with added `noise`. Raises OSError or UserError if it cannot be measured."""
    scores = cache.ScoreCache({"flow": estimator.provenance(), "noise": noise})
    cache_file = scores.named([digest(path), size], {path: state(path)})
    if row := cache.read(cache_file):
        return float(row["flow"])
    flow = read_through(path, lambda clip: mean_flow(NoisyFrames(clip, noise), estimator), moving=True, size=size)
    cache.write(cache_file, {"flow": flow})
    return flow
