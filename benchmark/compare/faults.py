"""Counts of visible faults: "5 of 20 clips stand still" is certain, however wide the interval of a mean is.

The base may have faults, too. So a count fails if it is certain that the student has more of them. With few prompts
nothing is certain: then a fault of most samples is undecided, and named. A further fault is a further row of FAULTS. If
it needs a new sign, see scores/signs.py.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

import numpy as np
from scipy import special

from pdmd.errors import check_known

from ..media.file_names import listed
from ..metrics import by_cosines
from ..paired_tests import UNDECIDED
from .aligned_results import AlignedResults, Samples, looks
from .gates import FAILED, PASSED, Gates

MISSING = "missing"  # the count of missing_samples.py
ALLOWED = 0.05  # of the samples: by this share, the student may have a fault more often than the base
ROUNDING = 1e-9
FACTS = 0.8  # of the chance of a false alarm, for faults that a sample shows by itself; the rest is for pairs
MOST = 0.5  # of the samples: a fault that is more frequent by this share is named, even with few prompts
NAMED = 0.25  # the headline names a rise that has this chance or less if both sides are equally faulty
NAMED_PAIRS = 0.07  # the same for faults beside a partner: four prompts against none,
NAMED_SHARE, SHARE = 0.13, 1 / 6  # or three, if that many samples have it
SAME_LOOK = 0.97  # correlation of thumbnails that show the same
OTHER_LOOK = 0.9  # correlation of thumbnails below which they may show different things
VIVID = 55  # `hues` of a film with very strong colours


@dataclass(frozen=True)
class Fault:
    """What anybody may see in a sample. `says` completes "5 of 20 clips", `find` tells which samples have it (n,)."""

    says: str
    find: Callable[[Samples], np.ndarray]
    paired: bool = False  # whether a sample shows it only beside its partner, which may happen to two sound ones too
    student_alone: bool = False  # whether only the student can have such samples
    sure: bool = False  # whether no sound sample looks like this: then most samples need no further proof
    since: str = ""  # a column that older results lack. Without it in both results, nobody knows


@dataclass(frozen=True)
class FaultCount:
    """How many samples of the base and of the student have a fault, of `of` each, and the prompts of the student's.
    `what` they are: clips or images. `p` is the one-sided chance of so many more in the student if both are equally
    faulty. A headline names what is `notable`."""

    name: str
    what: str
    says: str
    of: int
    base: int
    student: int
    prompts: tuple[str, ...]
    p: float
    notable: bool
    status: str

    def __str__(self) -> str:
        return f"{self.student} of {self.of} {self.what} {self.says}"

    @property
    def brief(self) -> str:
        """The count for a headline, beside that of the base if the base has such samples too."""
        return f"{self} (base: {self.base})" if self.base else str(self)

    @property
    def text(self) -> str:
        """The count beside that of the base, with the first prompts."""
        return f"{self} (base: {self.base}): {listed(self.prompts)}"


def static(a: Samples) -> np.ndarray:
    return a.own("noise") > 25


def unsteady(a: Samples) -> np.ndarray:
    """Samples that go back and forth more than their partners, and more than quick motion does, and neither noise,
    flicker, cuts nor changing light explain it."""
    plain = (a.own("noise") < 2) & (a.own("flicker") < 0.01) & (a.own("cuts") == 0) & ~(a.own("drift") > 0.1)
    return plain & (a.own("unrest") > np.maximum(0.9, a.partner("unrest") + 0.25))


def soft(a: Samples) -> np.ndarray:
    """Samples without a sharp edge that are softer than their partners."""
    softer = (a.own("softness") > a.partner("softness") + 0.12) & (a.own("fineness") > a.partner("fineness") + 0.05)
    return softer & (a.partner("noise") < 2) & ~(a.own("sudden") > 0.6)


def hard(a: Samples) -> np.ndarray:
    """Samples with harder edges than their partners, unless the partners are blurred."""
    own, partner = a.own("sudden"), a.partner("sudden")
    return (own > partner + 0.25) & (own + partner > 1.95)


def plastic(a: Samples) -> np.ndarray:
    """Samples with hard edges, but without more small detail or noise. A title has hard edges, and is small detail."""
    smooth = a.own("noise") < np.maximum(0.15, 0.9 * a.partner("noise"))
    return hard(a) & smooth & (a.own("softness") > a.partner("softness") - 0.2)


def sharpened(a: Samples) -> np.ndarray:
    """Samples with hard edges, more small detail and more noise, but not so much that they are only noisy."""
    noisier = (a.own("noise") > 1.5 * a.partner("noise") + 0.1) & (a.own("noise") < 3)
    return hard(a) & noisier & (a.own("softness") < a.partner("softness") - 0.25)


def garish(a: Samples) -> np.ndarray:
    """Samples with stronger colours than their partners and most films, of which more are clipped. Colour alone is no
    fault."""
    strong = a.own("hues") > np.maximum(VIVID, 1.45 * a.partner("hues"))
    return strong & (a.own("burnt") > a.partner("burnt") + 0.07)


def hazy(a: Samples) -> np.ndarray:
    """Samples without the dark tones of their partners, and with less contrast."""
    own, partner = (side("light") - side("dark") for side in (a.own, a.partner))
    return (own < 0.65 * partner) & (a.own("dark") > a.partner("dark") + 30)


def dim(a: Samples) -> np.ndarray:
    return a.own("light") < 0.6 * a.partner("light")


def tinted(a: Samples) -> np.ndarray:
    """Samples in which grey is green or purple. Daylight and lamps only make it blue or orange."""
    return (abs(a.own("green") - a.partner("green")) > 0.45) & (abs(a.own("green")) > 0.35)


def pale(a: Samples) -> np.ndarray:
    """Samples with less than half of their partners' colour, or a quarter if those are garish."""
    half = (2 * a.own("colour") < a.partner("colour")) & (2 * a.own("hues") < a.partner("hues"))
    half &= a.partner("hues") < VIVID
    return (half | (4 * a.own("colour") < a.partner("colour"))) & (a.partner("colour") > 20) & ~dim(a)


def twins(a: Samples) -> np.ndarray:
    own, prompts = looks(a.rows), places(a)
    return by_cosines(
        own, own, lambda i, cosines: np.where(prompts[i][:, None] == prompts, -1, cosines).max(axis=1) > SAME_LOOK
    )


def repeats(a: Samples) -> np.ndarray:
    own, prompts, odd = looks(a.rows), places(a), np.zeros(len(a.rows), bool)
    order = np.argsort(prompts)
    for same in np.split(order, np.flatnonzero(np.diff(prompts[order])) + 1):
        odd[same] = (own[same] @ own[same].T - 2 * np.eye(len(same))).max(axis=1) > SAME_LOOK
    return odd


def strangers(a: Samples) -> np.ndarray:
    """Samples that look like the other result's for another prompt, and not like those for their own."""
    prompts = places(a)

    def judge(i: np.ndarray, cosines: np.ndarray) -> np.ndarray:
        same = prompts[i][:, None] == prompts
        elsewhere, there = (np.where(count, cosines, -1).max(axis=1) for count in (~same, same))
        return (elsewhere > SAME_LOOK) & (there < OTHER_LOOK)

    return by_cosines(looks(a.rows), looks(a.partners), judge)


def places(a: Samples) -> np.ndarray:
    """The place of each sample's prompt among all prompts in alphabetical order (n,)."""
    return np.unique(a.prompts, return_inverse=True)[1]


# fmt: off
#: What a careful viewer would notice, by name: what matters most comes first. Most columns are those of
#: scores/signs.py and scores/frame_signs.py.
FAULTS = {
    "blank": Fault("show nothing", lambda a: (np.abs(looks(a.rows)).max(axis=1) == 0) & ~static(a), sure=True),
    "static": Fault("are pure noise", static, sure=True),
    "twin": Fault("look like another prompt's", twins),
    "stranger": Fault("show what the base shows for another prompt", strangers, student_alone=True),
    "repeat": Fault("look like another seed's", repeats),
    "still": Fault("stand still", lambda a: a.own("stopped") > 0.9),
    "halted": Fault("stop before the end", lambda a: (a.own("stopped") > 0.2) & (a.own("stopped") <= 0.9)),
    "dead": Fault("show a still scene: only the camera moves",
                   lambda a: (a.own("own_change") < 0.35) & (a.own("stopped") <= 0.9)),
    "again": Fault("run backward or start again", lambda a: a.own("again") < 0.25, since="again"),
    "jerky": Fault("repeat frames", lambda a: a.own("repeated") > 0.3),
    "cut": Fault("jump to another scene", lambda a: a.own("cuts") > 0),
    "flicker": Fault("flicker", lambda a: a.own("flicker") > 0.01),
    "unsteady": Fault("shake or boil", unsteady, paired=True),
    "drifting": Fault("change their colours on the way", lambda a: a.own("drift") > 0.7, since="drift"),
    "noisy": Fault("are noisy", lambda a: a.own("noise") > np.maximum(2, 2 * a.partner("noise")), paired=True),
    "soft": Fault("are blurred", soft, paired=True),
    "blocky": Fault("show a grid of blocks", lambda a: a.own("grid") > 2, since="grid"),
    "seamed": Fault("have a straight line across the picture",
                     lambda a: (a.own("line") > np.maximum(0.65, a.partner("line") + 0.2)) & (a.own("grid") <= 2),
                     paired=True, since="line"),
    "plastic": Fault("look like plastic: smooth, with hard edges", plastic, paired=True, since="sudden"),
    "sharpened": Fault("are sharpened too much", sharpened, paired=True, since="sudden"),
    "harsh": Fault("have too much contrast: black and white areas", lambda a: a.own("lost") > a.partner("lost") + 0.2,
                    paired=True, since="lost"),
    "garish": Fault("have burnt, garish colours", garish, paired=True, since="hues"),
    "hazy": Fault("are hazy", hazy, paired=True, since="dark"),
    "dim": Fault("are too dark", dim, paired=True, since="light"),
    "tinted": Fault("have a green or purple tint", tinted, paired=True, since="green"),
    "pale": Fault("have lost their colour", pale, paired=True),
}
# fmt: on


def faulty(a: Samples, student: bool = True) -> dict[str, np.ndarray]:
    """Which samples of the `student`, or else of the base, have a fault (n,), by its name. One that shows nothing, or
    pure noise, has no other fault."""
    none = np.zeros(len(a.rows), bool)
    found = {name: fault.find(a) if student or not fault.student_alone else none for name, fault in FAULTS.items()}
    lost, found["stranger"] = found["blank"] | found["static"], found["stranger"] & ~found["twin"]
    return {name: has if FAULTS[name].sure else has & ~lost for name, has in found.items()}


def count_faults(results: AlignedResults, gates: Gates) -> tuple[FaultCount, ...]:
    """The counts of all faults that any sample has, judged together at the gates' level.

    There are none if a result lacks the signs: an older one, or one of the embedded world. Raises UserError if the
    gates allow a fault that does not exist.
    """
    for name in gates.allow or ():
        check_known(f"gates {gates.source}: allow names no fault {name!r}", name, [*FAULTS, MISSING])
    base, student = results.samples
    if not all(any(row.get("look") for row in samples.rows) for samples in (base, student)):
        return ()
    in_base, in_student = faulty(base, student=False), faulty(student)
    for name, fault in FAULTS.items():
        known = not fault.since or not any(np.isnan(side.own(fault.since)).all() for side in (base, student))
        in_base[name] &= known
        in_student[name] &= known
    seen = [name for name in FAULTS if in_base[name].any() or in_student[name].any()]
    sides = (places(base), in_base), (places(student), in_student)

    def differing(name: str) -> tuple[int, int]:
        """For how many prompts a larger share of the student's samples has a fault, and for how many of the base's."""
        before, after = (np.bincount(prompts, found[name]) / np.bincount(prompts) for prompts, found in sides)
        return int((after > before).sum()), int((after < before).sum())

    discordant = {name: differing(name) for name in seen}
    certain = set[str]()
    for paired, share in ((False, FACTS), (True, 1 - FACTS)):
        family = {name: prompts for name, prompts in discordant.items() if FAULTS[name].paired == paired}
        certain |= certainly_more(family, share * gates.share * (1 - gates.level))
    allowed = FAULTS if gates.allow is None else gates.allow
    moving = any(row["frames"] != "1" for row in (*base.rows, *student.rows))
    counts = []
    for name in seen:
        p, more = chance(*discordant[name]), in_student[name].mean() - in_base[name].mean()
        many, most = more > ALLOWED - ROUNDING, more > MOST
        enough = (NAMED_SHARE if more > SHARE - ROUNDING else NAMED_PAIRS) if FAULTS[name].paired else NAMED
        if FAULTS[name].paired and p > enough and not most:
            continue  # some pairs differ in this way by chance alone
        shown = name in certain or (most and FAULTS[name].sure)
        status = FAILED if many and shown else UNDECIDED if most else PASSED
        counts.append(
            FaultCount(
                name=name,
                what="clips" if moving else "images",
                says=FAULTS[name].says,
                of=len(student.rows),
                base=int(in_base[name].sum()),
                student=int(in_student[name].sum()),
                prompts=tuple(dict.fromkeys(student.prompts[in_student[name]].tolist())),
                p=p,
                notable=bool(most or (many and p <= enough)),
                status=PASSED if name in allowed else status,
            )
        )
    return tuple(counts)


def chance(worse: int, better: int) -> float:
    """The one-sided sign test: the chance of so many worse ones if each of them is like the flip of a coin."""
    return float(special.bdtr(better, worse + better, 0.5))


def certainly_more(discordant: Mapping[str, tuple[int, int]], alpha: float) -> set[str]:
    """The counts that rose, with a chance of at most `alpha` that any of them is a false alarm.

    It is Bonferroni's correction by Tarone (Biometrics 46:515, 1990): a count with so few differences that it can never
    be certain does not make the others less so.
    """
    tests = next(k for k in range(1, 99) if sum(0.5 ** sum(pair) <= alpha / k for pair in discordant.values()) <= k)
    return {name for name, pair in discordant.items() if chance(*pair) <= alpha / tests}
