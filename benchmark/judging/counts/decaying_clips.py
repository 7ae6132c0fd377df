"""Counts the student's clips that decay: they change colour or lose detail as they go on.

Autoregressive video models often do, as in "12 of 20 clips darken after about 2 seconds". Each result has stored curves
of every clip's colour and detail over time, for the two kinds of decay: COLOUR (a change of colour or
brightness) and FADING (a loss of detail). The count's name in a gates file is DRIFTING.

Good clips change too, so a clip only counts if it decays clearly more than its partner. The difference, divided by the
limit for that kind of decay, is the clip's `excess`. A clip decays if its excess is above 1.

`decaying` finds such clips, and `check_decay` fails the student if they are the majority.
"""

from dataclasses import dataclass, replace
from itertools import compress

import numpy as np

from ...artefacts.decay import COLOUR, DECAYS, FADING, TIMES, Decay, colour_changes
from ...artefacts.detectors import ItemRow, Samples, blank, pure_noise, still
from ...artefacts.faults import DRIFTING, SOFT
from ...metrics.table import FLOW
from ...samples.frame_format import format_of
from ..align.aligned_results import AlignedResults
from ..checks import PASSED
from ..evidence import Check, count_check
from ..gate_files import Gates
from .majority import count_against_reference, decide_majority
from .prominence import HEADLINE_PROMPTS, HEADLINE_RISE

#: A clip that moves more than its partner shows more new things, so its limits grow by a factor, its "allowance". That
#: is the ratio of the two optical flows to the power MOTION_POWER: twice the flow gives 1.4. It is at most
#: MAX_ALLOWANCE, since decay causes optical flow too.
MOTION_POWER, MAX_ALLOWANCE = 0.5, 2.0
#: This share of the frame's short side is added to both flows, so that nearly still clips get a ratio near 1.
SLOW_FLOW_SHARE = 0.004
#: An excess above this is gross. The comparison's headline mentions such clips even if they are a minority, provided
#: that the base has none.
GROSS_EXCESS = 2
#: The student must have this many times as many decaying clips as the base, since cuts and fades occur in both.
MIN_LEAD_FACTOR = 3


@dataclass(frozen=True)
class Decaying:
    """How a model's clips decay.

    kind         the kind of decay that the most clips have
    description  words that complete "5 of 20 clips ...", such as "lose their detail"
    excess       the excess of each clip (n,); 0 for a clip within the limits
    onset        the share of a clip after which the decay typically sets in
    """

    kind: Decay
    description: str
    excess: np.ndarray
    onset: float


def has_decay_curves(results: AlignedResults) -> bool:
    return all(side.has(COLOUR.column) for side in results.samples)


def decaying(student: Samples) -> Decaying | None:
    """Return how these clips decay against their partners, or None if no clip does. It works for the base's too."""
    allowance = _motion_allowance(student)
    curves = {}  # by kind: each clip's excess over time (n, times)
    final_excess = {}  # by kind: the mean of the later part of each curve (n,)
    for kind in DECAYS:
        by_clip = [kind.excess(row, partner) for row, partner in zip(student.rows, student.partners, strict=True)]
        curves[kind] = np.array(by_clip) / allowance[:, None]
        final_excess[kind] = kind.at_the_end(curves[kind])
    excess = np.max(list(final_excess.values()), axis=0)
    if not (excess > 1).any():
        return None

    has_kind = {kind: final_excess[kind] > 1 for kind in DECAYS}
    main_kind = max(DECAYS, key=lambda kind: int(has_kind[kind].sum()))
    decaying_curves = curves[main_kind][has_kind[main_kind]]
    first_times_over_limit = TIMES[(decaying_curves > 1).argmax(axis=1)]  # as shares of a clip
    return Decaying(
        kind=main_kind,
        description=_in_words(student, has_kind[COLOUR], has_kind[FADING]),
        excess=np.where(excess > 1, excess, 0),
        onset=float(np.median(first_times_over_limit)),
    )


def _motion_allowance(student: Samples) -> np.ndarray:
    """Return the factor (n,) by which each clip's limits grow because the clip moves more than its partner."""
    slow = SLOW_FLOW_SHARE * np.minimum(student.column("height"), student.column("width"))
    more_motion = np.nan_to_num((student.column(FLOW) + slow) / (student.partner_column(FLOW) + slow), nan=1.0)
    return np.minimum(np.maximum(more_motion, 1) ** MOTION_POWER, MAX_ALLOWANCE)


def check_decay(decay: Decaying, results: AlignedResults, gates: Gates) -> Check | None:
    """Return the check of the student's decay, or None if it is not worth showing, since good models decay at times."""
    student = results.student_samples
    base = Samples(rows=student.partners, partners=student.rows)  # the base's clips, in the order of the student's

    # The student needs at least two decaying clips, and clearly more than the base.
    base_decay = decaying(base)
    base_excess = base_decay.excess if base_decay else np.zeros(len(base.rows))
    base_count = int(np.count_nonzero(base_excess))
    # A ruined clip cannot decay. It counts as damaged too, or it would keep the decaying clips from being a majority.
    is_damaged = (decay.excess > 0) | (_is_ruined(student) & ~_is_ruined(base))
    if np.count_nonzero(decay.excess) < 2 or is_damaged.sum() < MIN_LEAD_FACTOR * base_count:
        return None

    # A majority fails. A minority passes, and is only shown if many of its clips decay grossly.
    status = decide_majority(is_damaged, gates)
    is_gross = decay.excess > GROSS_EXCESS
    many_are_gross = is_gross.sum() >= HEADLINE_PROMPTS and is_gross.mean() >= HEADLINE_RISE
    is_worth_a_headline = many_are_gross and not (base_excess > GROSS_EXCESS).any()
    if status == PASSED and not is_worth_a_headline:
        return None

    description = f"{decay.description} after about {_onset_in_words(decay, student)}"
    count = count_against_reference(DRIFTING, description, decay.excess, results, status, notable=True)
    check = count_check(replace(count, base=base_count))
    is_allowed_blur = decay.kind == FADING and gates.allows(SOFT)  # allowing soft samples allows this decay too
    return check.allowed() if is_allowed_blur else check


def _is_ruined(samples: Samples) -> np.ndarray:
    """Return which clips are blank, pure noise or frozen, bool (n,)."""
    return blank(samples) | pure_noise(samples) | still(samples)


# The decay in words


def _in_words(student: Samples, discolours: np.ndarray, fades: np.ndarray) -> str:
    """Return a description that is true of every decaying clip, such as "darken and lose their detail".

    `discolours` and `fades`, bool (n,), say which clips change colour and which lose detail.
    """
    either = f"{FADING.description} or {COLOUR.description}"
    some_only_fade = (fades & ~discolours).any()
    some_only_discolour = (discolours & ~fades).any()
    if some_only_fade:
        return either if some_only_discolour else FADING.description

    # Every decaying clip changes colour, so name the changes that they all share.
    shared_changes = colour_changes(list(compress(student.rows, discolours)))  # such as ["darken"]
    if not some_only_discolour:  # every clip also loses detail
        return " and ".join([*shared_changes[:1], FADING.description])
    if shared_changes:
        return " and ".join(shared_changes[:2])
    return either if fades.any() else COLOUR.description


def _onset_in_words(decay: Decaying, student: Samples) -> str:
    """Return the typical onset as a time in the worst clip, such as "2 seconds", "0.3 seconds" or "12 frames"."""
    length, unit = duration_of(student.rows[int(decay.excess.argmax())])
    onset = decay.onset * length
    time = round(onset) if onset >= 1 else max(round(onset, 1), 0.1)
    return f"1 {unit}" if time == 1 else f"{time} {unit}s"


def duration_of(row: ItemRow) -> tuple[float, str]:
    """Return a clip's length and its unit, which is "second", or "frame" if the clip states no frame rate."""
    clip_format = format_of(row)
    if clip_format and clip_format.fps:
        return int(row["frames"]) / clip_format.fps, "second"
    return int(row["frames"]), "frame"
