"""Counts the student's clips that decay clearly more than their partners (artefacts/decay.py)."""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import compress

import numpy as np

from ..artefacts.decay import COLOUR, DECAYS, FADING, TIMES, Decay, colour_changes
from ..artefacts.detectors import ItemRow, Samples, blank, static, still
from ..artefacts.faults import DRIFTING, SOFT
from ..metrics.table import FLOW
from ..samples.frame_format import format_of
from .align.aligned_results import AlignedResults
from .artefact_counts import HEADLINE_PROMPTS, HEADLINE_RISE, count_artefacts, count_of
from .checks import FAILED, PASSED, Check
from .gate_files import Gates
from .gates import decide_majority

#: A clip that moves more shows more new things. So its limits grow with this power of the ratio of the two flows, up to
#: a factor of MAX_ALLOWANCE, since decay has optical flow too. SLOW, a share of the short side, is added to both flows.
MOTION_POWER, MAX_ALLOWANCE, SLOW = 0.5, 2.0, 0.004
GROSS = 2  # times the limit: the headline names a minority of such clips, if the base has none
MIN_LEAD = 3  # times as many of the student's clips as of the base's must decay, since cuts and fades occur in both


@dataclass(frozen=True)
class Decaying:
    """The `kind` of decay that most of the student's decaying clips have, what a count `says` of them, the `excess`
    of each clip (n,), which is 0 within the limits, and the share of a clip after which it typically sets in."""

    kind: Decay
    says: str
    excess: np.ndarray
    onset: float


def has_decay_curves(results: AlignedResults) -> bool:
    return all(side.has(COLOUR.column) for side in results.samples)


def decaying(student: Samples) -> Decaying | None:
    """None if no clip decays."""
    allowance = _allowance(student)
    curves, ends = {}, {}
    for kind in DECAYS:
        curves[kind] = np.array(list(map(kind.excess, student.rows, student.partners))) / allowance[:, None]
        ends[kind] = kind.at_the_end(curves[kind])
    excess = np.max(list(ends.values()), axis=0)
    if not (excess > 1).any():
        return None
    counts = {kind: int((ends[kind] > 1).sum()) for kind in DECAYS}
    kind = max(DECAYS, key=counts.__getitem__)
    onset = np.median(TIMES[(curves[kind][ends[kind] > 1] > 1).argmax(axis=1)])
    return Decaying(
        kind, _in_words(student, ends[COLOUR] > 1, ends[FADING] > 1), np.where(excess > 1, excess, 0), float(onset)
    )


def _in_words(student: Samples, discolours: np.ndarray, fades: np.ndarray) -> str:
    """What is true of every decaying clip, from which clips have each kind of decay, bool (n,)."""
    either = f"{FADING.says} or {COLOUR.says}"
    if (fades & ~discolours).any():
        return either if (discolours & ~fades).any() else FADING.says
    ways = colour_changes(list(compress(student.rows, discolours)))
    if (fades == discolours).all():
        return " and ".join([*ways[:1], FADING.says])
    return " and ".join(ways[:2]) or (either if fades.any() else COLOUR.says)


def check_artefacts(results: AlignedResults, gates: Gates) -> tuple[Check, ...]:
    """The counts of all artefacts. Decay takes the place of the detector of colour casts, unless only that fails: it
    sees little, but that little is so rare in sound clips that a minority can prove it."""
    if not has_decay_curves(results):
        return tuple(count.as_check() for count in count_artefacts(results, gates))
    decay = decaying(results.samples[1])
    counts = count_artefacts(results, gates, decay.excess > 0 if decay else np.zeros(1, bool))
    checks = tuple(count.as_check() for count in counts)
    of_decay = _check_decay(decay, results, gates) if decay else None
    cast_fails = any(check.name == DRIFTING and check.status == FAILED for check in checks)
    if of_decay is None or (cast_fails and of_decay.status != FAILED):
        return checks
    return of_decay, *(check for check in checks if check.name != DRIFTING)


def _check_decay(decay: Decaying, results: AlignedResults, gates: Gates) -> Check | None:
    """None unless most clips decay, or many decay grossly. Sound models have a few decaying clips too."""
    student = results.samples[1]
    base = Samples(student.partners, student.rows)
    in_base = decaying(base)
    base_excess = in_base.excess if in_base else np.zeros(1)
    base_count = int(np.count_nonzero(base_excess))
    cannot_decay = _is_ruined(student) & ~_is_ruined(base)  # such clips must not excuse the others
    is_damaged = (decay.excess > 0) | cannot_decay
    if np.count_nonzero(decay.excess) < 2 or is_damaged.sum() < MIN_LEAD * base_count:
        return None
    status = decide_majority(is_damaged, gates)
    is_gross = decay.excess > GROSS
    is_frequent = is_gross.sum() >= HEADLINE_PROMPTS and is_gross.mean() >= HEADLINE_RISE
    if status == PASSED and (not is_frequent or (base_excess > GROSS).any()):
        return None
    length, unit = duration_of(student.rows[int(decay.excess.argmax())])
    time = round(decay.onset * length) or round(decay.onset * length, 1) or 0.1
    says = f"{decay.says} after about {time} {unit}{'s' * (time != 1)}"
    count = replace(count_of(DRIFTING, says, decay.excess, results, status, notable=True), base=base_count)
    is_allowed_blur = decay.kind == FADING and gates.allows(SOFT)
    return count.as_check().allowed() if is_allowed_blur else count.as_check()


def duration_of(row: ItemRow) -> tuple[float, str]:
    """A clip's length and its unit: "second", or "frame" if it states no frame rate."""
    stated = format_of(row)
    return (int(row["frames"]) / stated.fps, "second") if stated and stated.fps else (int(row["frames"]), "frame")


def _allowance(student: Samples) -> np.ndarray:
    slow = SLOW * np.minimum(student.own("height"), student.own("width"))
    more_motion = np.nan_to_num((student.own(FLOW) + slow) / (student.partner(FLOW) + slow), nan=1.0)
    return np.minimum(np.maximum(more_motion, 1) ** MOTION_POWER, MAX_ALLOWANCE)


def _is_ruined(samples: Samples) -> np.ndarray:
    return blank(samples) | static(samples) | still(samples)
