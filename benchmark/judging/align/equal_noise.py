"""Compares the motion of two clips at equal noise levels, because estimators of optical flow take noise for motion.

If a clip is noisier than its partner, noise is added to the partner, which is then measured again (added_noise.py).
For example, a grainy student's clip has a flow of 1.5, and the base's clean clip has 1.0. With the same grain added,
the base's clip gets 1.4. The comparison then uses 1.5 against 1.4.

"Noise" here is the grain in a clip's frames, and has nothing to do with seeds. The noisier clip may be either model's.
Only the clips of a grainy model are corrected (grain.py).

Clips are corrected one by one, and each change then goes into its prompt's mean (`_PromptMeans`).
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from statistics import median

import numpy as np

from pdmd.errors import UserError

from ...artefacts.detectors import ItemRow, newly_pure_noise
from ...features.dis import VERSIONS as DIS_BY_VERSION
from ...features.estimators import RAFT
from ...metrics.table import FLOW, SUBJECT_MOTION
from ...results.saved import key_of
from ...results.values import without_blank_frames
from ...samples.frame_format import size_of
from ...scoring.workers import TaskProgress, in_parallel
from ..corrections import Rule
from ..paired_values import PairedValues
from ..scales import FLOW_FLOOR
from .added_noise import measure_with_noise
from .aligned_results import AlignedResults
from .corrected_values import corrected
from .estimators import flow_of
from .grain import STRONG_NOISE, extra_noise, is_grainy_model
from .pair_metrics import ON_PURE_NOISE

#: Noise hardly misleads RAFT. Each grey level adds at most this flow, as a share of the short side (reports/real).
RAFT_FLOW_PER_NOISE = 4e-4
#: A clip needs no correction if even that much would be at most this share of its flow.
NEGLIGIBLE_SHARE = 0.2
BASE, STUDENT = 0, 1  # the two sides, as indices into tuples


def under_equal_noise(paired: PairedValues, results: AlignedResults) -> tuple[PairedValues, list[str]]:
    """Return the paired optical flow as it would be at equal noise levels, and a list of at most one note about it."""
    if paired.same_files:  # equal files have equal noise
        return paired, []
    clips = list(_paired_clips(paired, results))
    flows = _PromptMeans(paired, clips)

    for clip in clips:
        if clip.is_pure_noise:  # it has no motion, so all that it has added to its prompt's mean is taken out
            without_blank = without_blank_frames(clip.row, paired.metric)  # None unless that rule has lowered its flow
            counted_flow = clip.value if without_blank is None else without_blank
            flows.change_one_clip(clip.side, clip.prompt, -counted_flow)
    paired = corrected(paired, flows.applied_to(paired), Rule.PURE_NOISE, ON_PURE_NOISE)

    equalised, left_out = _equalise_flows(flows, clips, results)
    phrases = []
    if equalised:
        phrases.append(f"for {len(equalised)} of the pairs, noise was made equal before the flow was compared")
    if left_out:
        phrases.append(f"the flow of {len(left_out)} of the prompts was left out")
    if not phrases:
        return paired, []
    note = f"grain distorts the motion: {', and '.join(phrases)}"
    remaining = flows.applied_to(paired).of_prompts(set(paired.ids) - left_out)
    return corrected(paired, remaining, Rule.EQUAL_NOISE, note), [note]


def _equalise_flows(flows: _PromptMeans, clips: list[PairedClip], results: AlignedResults) -> tuple[set[str], set[str]]:
    """Measure the partner of each noisier clip with added noise, and put the change into `flows`.

    Returns the prompts that were equalised, and the prompts to leave out. A prompt is left out if a partner cannot be
    measured, and noise may be the reason why the two flows differ. It is also left out if grain may hide that its base
    moves at all.
    """
    pure_noise = {(clip.side, key_of(clip.row)) for clip in clips if clip.is_pure_noise}  # no motion to measure
    noisier = [
        clip for clip in clips if clip.extra_noise and (clip.partner_side, key_of(clip.partner)) not in pure_noise
    ]
    equalised: set[str] = set()
    left_out = {clip.prompt for clip in clips if clip.side == BASE and _may_hide_all_motion(clip, results)}
    for clip, partner_with_noise in _measure_partners(noisier, FLOW, results):
        if partner_with_noise is not None:
            change = _equalised_flow(clip, partner_with_noise) - clip.partner_value
            flows.change_one_clip(clip.partner_side, clip.prompt, change)
            equalised.add(clip.prompt)
        elif _may_differ_by_noise(clip, results):
            left_out.add(clip.prompt)
    return equalised - left_out, left_out


def subjects_under_equal_noise(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the paired motion of the subjects as it would be at equal noise levels.

    Noise hides more of a subject's motion than it adds. For example, a grainy clip has 0.5, and its clean partner 1.0.
    If the same grain hides 30 % of the partner's motion, the partner counts as 0.7. It never falls below the 0.5.
    """
    clips = list(_paired_clips(paired, results))
    noisier_and_slower = [clip for clip in clips if clip.extra_noise and clip.value < clip.partner_value]
    if not noisier_and_slower:
        return paired
    motions = _PromptMeans(paired, clips)
    for clip, partner_with_noise in _measure_partners(noisier_and_slower, SUBJECT_MOTION, results):
        if partner_with_noise is not None:
            # The share is taken of the prompt's mean, because subjects.py may have rescaled the clips' stored values.
            hidden_share = max(0.0, 1 - partner_with_noise / clip.partner_value)
            partner_means = paired.base if clip.partner_side == BASE else paired.student
            hidden_motion = hidden_share * partner_means[paired.ids.index(clip.prompt)]
            motions.change_one_clip(clip.partner_side, clip.prompt, -hidden_motion)
    equalised = motions.applied_to(paired, at_least=np.minimum(paired.base, paired.student))
    note = "noise hides a subject's motion, so noise was made equal before that motion was compared"
    return corrected(paired, equalised, Rule.EQUAL_NOISE, note)


@dataclass(frozen=True)
class PairedClip:
    """A clip and its partner.

    side, partner_side    which model made each: BASE or STUDENT
    row, partner          their rows of items.csv
    value, partner_value  their stored values of the metric
    noise                 the clip's noise
    is_pure_noise         whether the clip shows nothing but noise, unlike its partner
    extra_noise           the noise that makes the partner as noisy as the clip; 0 if none is needed
    """

    prompt: str
    side: int
    partner_side: int
    row: ItemRow
    partner: ItemRow
    value: float
    partner_value: float
    noise: float
    is_pure_noise: bool
    extra_noise: float


def _paired_clips(paired: PairedValues, results: AlignedResults) -> Iterator[PairedClip]:
    """Yield every clip whose motion is compared. So each pair comes twice, once as seen from either side."""
    prompts, metric = set(paired.ids), paired.metric
    for side, partner_side in (STUDENT, BASE), (BASE, STUDENT):
        samples, judged = results.samples[side], results.ledger.rows(metric)[side]
        pure_noise = newly_pure_noise(samples)
        extra_noises = extra_noise(samples) if is_grainy_model(samples) else np.zeros(len(samples.rows))
        for index, (row, partner) in enumerate(zip(samples.rows, samples.partners, strict=True)):
            has_flows = row["id"] in prompts and row[metric] and partner[metric]
            if not has_flows or key_of(row) not in judged:
                continue
            is_mostly_blank = _mostly_blank(row, metric) or _mostly_blank(partner, metric)
            yield PairedClip(
                prompt=row["id"],
                side=side,
                partner_side=partner_side,
                row=row,
                partner=partner,
                value=float(row[metric]),
                partner_value=float(partner[metric]),
                noise=float(samples.column("noise")[index]),
                is_pure_noise=pure_noise[index],
                extra_noise=0.0 if is_mostly_blank else float(extra_noises[index]),
            )


def _measure_partners(
    clips: list[PairedClip], metric: str, results: AlignedResults
) -> list[tuple[PairedClip, float | None]]:
    """Return each clip with its partner's value under the extra noise.

    The value is None if RAFT has measured the results, if the partner's file is gone, or if the noise hides the motion.
    """
    dis_class = DIS_BY_VERSION.get(results.base.result.measured.flow_name)  # None for RAFT, which needs its network
    if not (dis_class and clips):
        return [(clip, None) for clip in clips]

    def measure(clip: PairedClip, progress: TaskProgress) -> float | None:
        progress.advance(0)  # only to raise if the work has been stopped, as by Ctrl-C
        saved = results.base if clip.partner_side == BASE else results.student
        try:
            path = saved.file_of(clip.partner)
            return measure_with_noise(metric, path, size_of(clip.partner), clip.extra_noise, dis_class())
        except OSError, UserError:
            return None

    return list(zip(clips, in_parallel(clips, measure), strict=True))


class _PromptMeans:
    """Each prompt's mean over its clips, on both sides, while single clips are being corrected."""

    def __init__(self, paired: PairedValues, clips: list[PairedClip]) -> None:
        self.ids, self.means = paired.ids, (paired.base.copy(), paired.student.copy())
        self.clip_counts = Counter((clip.side, clip.prompt) for clip in clips)

    def change_one_clip(self, side: int, prompt: str, change: float) -> None:
        self.means[side][self.ids.index(prompt)] += change / self.clip_counts[side, prompt]

    def applied_to(self, paired: PairedValues, at_least: float | np.ndarray = 0.0) -> PairedValues:
        """Return `paired` with the corrected means, raised to `at_least`.

        A mean can have become negative, since it excludes blank frames, whereas a change is that of the whole clip.
        """
        base, student = np.maximum(self.means, at_least)
        return replace(paired, base=base, student=student)


def _equalised_flow(clip: PairedClip, partner_with_noise: float) -> float:
    """Return the partner's flow to compare with that of the noisier `clip`.

    With strong noise, this is the new measurement, `partner_with_noise`.

    Video compression alters weak noise, so added noise only roughly imitates it. The new measurement may then bring the
    two flows closer together, but never further apart. So the result is the value between the old and the new
    measurement that is closest to the clip's. For example, a partner with 1.0 before and 1.5 after counts as 1.2
    against a flow of 1.2, and as 1.5 against a flow of 2.0.
    """
    if clip.extra_noise > STRONG_NOISE:
        return partner_with_noise
    return median((clip.partner_value, clip.value, partner_with_noise))


def _may_hide_all_motion(clip: PairedClip, results: AlignedResults) -> bool:
    """Return whether a clip has strong grain, and DIS finds no motion in it. It may move all the same."""
    return clip.noise > STRONG_NOISE and clip.value <= FLOW_FLOOR and flow_of(results.base) != RAFT


def _may_differ_by_noise(clip: PairedClip, results: AlignedResults) -> bool:
    """Return whether a clip's extra noise may be the reason why its flow differs from its partner's.

    With DIS, any noise can add flow, and strong noise can hide all of it. With RAFT, noise only adds a little flow,
    which is no reason to doubt a clip that moves.
    """
    has_more_flow = clip.value >= clip.partner_value
    if flow_of(results.base) != RAFT:
        return has_more_flow or _may_hide_all_motion(clip, results)
    most_from_noise = RAFT_FLOW_PER_NOISE * clip.extra_noise * min(size_of(clip.row))
    return has_more_flow and most_from_noise > NEGLIGIBLE_SHARE * clip.value


def _mostly_blank(row: ItemRow, metric: str) -> bool:
    """Return whether most of a clip's flow comes from blank frames, in which RAFT reports motion that is not there.

    Noise cannot explain that flow, so no noise is added to such a pair.
    """
    without_blank = without_blank_frames(row, metric)
    return without_blank is not None and without_blank < float(row[metric]) / 2
