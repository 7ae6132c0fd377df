"""The table of faults: everything that pdmd can find wrong with a sample, with the words and the advice for it.

pdmd looks for faults in two ways, and some rows of the table serve both:

- By counting. It counts the student's samples that have a fault, as in "5 of 20 clips flicker", and compares that count
  with the base's, which is usually the teacher. The user's "gates file" has the rules of a comparison. It can forbid a
  fault, so that a higher count fails the comparison, or allow it.
- In one pair. It compares a new sample with its reference from the same seed (same_sample.py). There the user can
  accept a fault with --allow.

For example, the row "flicker" says how to find it (the statistic `flicker` is above 0.01), how to say it ("5 of 20
clips flicker"), and what it shows (the student is UNSTABLE). A sample's "partner" is the other model's sample for its
prompt.

To add a count, write its detector in detectors.py, and add a row to FAULTS and TITLES. Gates files, the verdict and
every report take it from there. Code tells faults apart by their rows, and never by their words.
"""

from dataclasses import dataclass

import numpy as np

from ..metrics.common.spec import ALIKE, BURNT, DECAYS, OFF_PROMPT, STILL, UNFINISHED, UNSTABLE
from ..metrics.quality.to_base import PAIR_METRICS
from ..samples.black import is_black
from . import detectors as find
from .detectors import Detector, Samples, above, below

#: Faults that other code refers to by name, because a rule in judging/ takes part in counting them.
MISSING, DAMAGED, WRONG_START, DRIFTING, INFLATED = "missing", "damaged", "wrong_start", "drifting", "inflated"
SWAPPED_COLOURS = "swapped_colours"
#: Artefacts that other code refers to by name. STATIC is pure noise, like the static of a television.
REPEAT = "repeat"
BLANK, STATIC, SOFT, NOISY, BRIGHT, STILL_START = "blank", "static", "soft", "noisy", "bright", "still_start"
#: A sample with one of these artefacts is ruined. A blank picture or pure noise hides all other artefacts, and a
#: clip that stands still hides the artefacts of motion.
TOTAL_FAILURES = BLANK, STATIC, "still"
#: Faults of one pair that other code refers to by name.
SIZE, LENGTH, SCENE, MIRRORED, SHIFTED, UNREADABLE = "size", "length", "scene", "mirrored", "shifted", "unreadable"
REDRAWN = "redrawn"  # replaces a pair's other faults if they only come from objects that were drawn differently
#: Nobody can see these artefacts in a clip that only drifts slowly.
MOTION_ARTEFACTS = "still", "halted", STILL_START, "dead", "again", "jerky"

ENGINE_ADVICE = "look at the decoder, the cache and the precision"
FORMAT_ADVICE = "check the size, the number of frames and the frame rate"


@dataclass(frozen=True)
class Fault:
    """Something that can be wrong with a sample. `name` is its key in FAULTS.

    These fields describe a fault that is counted among a model's samples:

    description       completes the sentence "5 of 20 clips ..."; empty for a fault that is not counted
    diagnosis         what the fault says about a student (metrics/common/spec.py), from which the advice follows
    detector          finds the fault in the samples' statistics; without a detector, a rule in judging/ counts it
    advice            what to do, for a fault without a diagnosis. If the count is undecided, reports give this advice
                      instead of suggesting more prompts, which would not help
    opt_in            the count only decides the verdict if the gates file names it in `forbid`. That way, a count that
                      is new in pdmd does not change the verdicts of an older gates file
    is_root_cause     the fault brings about other failures, so its advice comes first
    is_catch_all      the fault is only named if no detector has a better name for the same samples
    is_suspicion      the count cannot fail a comparison, but it can leave the verdict undecided
    is_from_training  the fault comes from training, so the advice never blames a cache or a kernel

    These fields describe a fault that same_sample.py or same_seed/ finds in one pair:

    cause             the fault's second name, which the JSON of a pair and --allow use. It is coarser than `name`: the
                      faults "still" and "halted" both have the cause "freeze". It is unrelated to `is_root_cause`
    has_synonym       `name` and `cause` mean the same, such as "soft" and "blur", so either works in a gates file and
                      in --allow
    rank              the faults of a pair are listed by rank, lowest first. A wrong size has rank 0, since it brings
                      about other faults. With None, `same_sample.rank_of` chooses the rank
    pair_advice       what to do about such a pair
    is_damage         the line about the pair calls it "damaged"
    may_be_intended   the advice also says how to accept the fault
    can_be_allowed    --allow takes the fault's cause
    """

    name: str
    description: str = ""
    diagnosis: str = ""
    detector: Detector | None = None
    advice: str = ""
    opt_in: bool = False
    is_root_cause: bool = False
    is_catch_all: bool = False
    is_suspicion: bool = False
    is_from_training: bool = False
    cause: str = ""
    has_synonym: bool = False
    rank: int | None = None
    pair_advice: str = ENGINE_ADVICE
    is_damage: bool = True
    may_be_intended: bool = True
    can_be_allowed: bool = True


_ROWS = (
    # Artefacts, the most serious first. The first four arguments are `name`, `description`, `diagnosis` and `detector`.
    Fault(BLANK, "show nothing", UNSTABLE, Detector(find.blank, unambiguous=True, rare=True), cause=SCENE, rank=1),
    Fault(
        STATIC,
        "are pure noise",
        UNFINISHED,
        Detector(find.pure_noise, unambiguous=True, rare=True),
        cause=SCENE,
        rank=1,
    ),
    Fault("twin", "look like another prompt's", ALIKE, Detector(find.twins, in_twos=True)),
    Fault(
        "stranger",
        "show what the base shows for another prompt",
        OFF_PROMPT,
        Detector(find.strangers, in_twos=True, in_base=find.twins),
    ),
    Fault(REPEAT, "look like another seed's", ALIKE, Detector(find.repeats)),
    Fault("still", "stand still", STILL, Detector(find.still, rare=True), cause="freeze"),
    Fault("halted", "stop before the end", STILL, Detector(find.halted), cause="freeze"),
    Fault(
        STILL_START,
        "stand still at the start",
        STILL,
        Detector(find.still_start, compares_partners=True, needs="still_lead"),
        opt_in=True,
        cause="freeze",
    ),
    Fault("dead", "look like a still picture that slides or zooms", STILL, Detector(find.dead)),
    Fault(
        "again", "run backward or start again", UNSTABLE, Detector(below("again", 0.25), needs="again"), cause="order"
    ),
    Fault("jerky", "repeat frames", UNSTABLE, Detector(above("repeated", 0.3)), cause="freeze"),
    Fault("cut", "jump to another scene", UNSTABLE, Detector(above("cuts", 0)), cause="jump"),
    Fault("flicker", "flicker", UNSTABLE, Detector(above("flicker", 0.01)), cause="jump"),
    Fault("unsteady", "shake or boil", UNSTABLE, Detector(find.unsteady, compares_partners=True)),
    Fault(
        DRIFTING,
        "decay in colour over time",
        DECAYS,
        Detector(above("drift", 0.7), needs="drift"),
        is_from_training=True,
    ),
    Fault(
        NOISY, "are noisy", UNFINISHED, Detector(find.noisy, compares_partners=True), cause="noise", has_synonym=True
    ),
    Fault(SOFT, "are blurred", UNFINISHED, Detector(find.soft, compares_partners=True), cause="blur", has_synonym=True),
    Fault(
        "blocky",
        "show a grid of blocks",
        UNSTABLE,
        Detector(above("grid", 2), rare=True, needs="grid"),
        cause="pattern",
    ),
    Fault(
        "seamed",
        "have a straight line across the picture",
        UNSTABLE,
        Detector(find.seamed, compares_partners=True, needs="line"),
        cause="pattern",
    ),
    Fault(
        "plastic",
        "look like plastic: smooth, with hard edges",
        BURNT,
        Detector(find.plastic, compares_partners=True, needs="sudden"),
    ),
    Fault(
        "sharpened", "are sharpened too much", BURNT, Detector(find.sharpened, compares_partners=True, needs="sudden")
    ),
    Fault(
        "harsh",
        "have too much contrast: black and white areas",
        BURNT,
        Detector(find.harsh, compares_partners=True, needs="lost"),
        cause="contrast",
    ),
    Fault(
        "garish",
        "have burnt, garish colours",
        BURNT,
        Detector(find.garish, compares_partners=True, needs="hues"),
        cause="colour",
    ),
    Fault("hazy", "are hazy", UNFINISHED, Detector(find.hazy, compares_partners=True, needs="dark"), cause="contrast"),
    Fault(
        "dim", "are too dark", UNFINISHED, Detector(find.dim, compares_partners=True, needs="light"), cause="brightness"
    ),
    Fault(
        BRIGHT,
        "are too bright",
        BURNT,
        Detector(find.bright, compares_partners=True, needs="light"),
        opt_in=True,
        cause="brightness",
    ),
    Fault(
        "tinted",
        "have a green or purple tint",
        BURNT,
        Detector(find.tinted, compares_partners=True, needs="green"),
        cause="colour",
    ),
    Fault("pale", "have lost their colour", UNFINISHED, Detector(find.pale, compares_partners=True), cause="colour"),
    # Faults that a rule in judging/ counts against a reference
    Fault(
        WRONG_START,
        "do not start from their input image",
        advice="check how the input image reaches the model: its resizing, its encoding and its mask",
        opt_in=True,
        is_root_cause=True,
    ),
    Fault(
        SWAPPED_COLOURS,
        "have swapped or inverted colours",
        advice="check how the frames are written, since OpenCV expects BGR where most libraries expect RGB",
        is_root_cause=True,
    ),
    Fault(
        DAMAGED, "are damaged", advice="add --same-seed to see how each pair differs", opt_in=True, is_catch_all=True
    ),
    Fault(
        INFLATED,
        "have suspiciously high values",
        advice="look at the page, since blotches multiply the sharpness and boiling multiplies the flow; if the "
        f'samples look good, write allow = ["{INFLATED}"] in a gates file (docs/gates.md)',
        opt_in=True,
        is_suspicion=True,
    ),
    Fault(
        MISSING,
        "are missing",
        advice='make what is missing, or accept that with allow = ["missing"] at the top of a file for --gates',
        is_root_cause=True,
        cause=MISSING,
        pair_advice="make the sample again, or add --allow missing",
        is_damage=False,
        may_be_intended=False,
    ),
    # Faults of one pair only
    Fault(SIZE, cause=SIZE, rank=0, pair_advice=FORMAT_ADVICE, is_damage=False),
    Fault(LENGTH, cause=LENGTH, rank=0, pair_advice=FORMAT_ADVICE, is_damage=False),
    Fault(
        SCENE,
        cause=SCENE,
        rank=1,
        pair_advice="check the seed, the prompt, the sampler, and the device that draws the noise",
        is_damage=False,
        may_be_intended=False,
    ),
    Fault(MIRRORED, cause="geometry", rank=2),
    Fault("upside_down", cause="geometry", rank=2),
    Fault(SHIFTED, cause="geometry", rank=2),
    Fault(
        REDRAWN,
        pair_advice="look at both samples, and update the reference if the new one is as good",
        is_damage=False,
        may_be_intended=False,
    ),
    Fault("brightness", cause="brightness"),
    Fault("contrast", cause="contrast"),
    Fault("colour", cause="colour"),
    Fault("region", cause="region"),
    Fault("warp", cause="warp"),
    Fault("shading", cause="shading"),
    Fault("freeze", cause="freeze"),
    Fault("order", cause="order", rank=5),
    Fault("jump", cause="jump", rank=5),
    Fault("speed", cause="speed", rank=5),
    Fault(
        UNREADABLE,
        cause=UNREADABLE,
        pair_advice="make the sample again",
        is_damage=False,
        may_be_intended=False,
        can_be_allowed=False,
    ),
    *(  # a pair whose PSNR, SSIM or LPIPS is beyond the user's limit
        Fault(
            metric,
            cause=metric,
            pair_advice=f"{ENGINE_ADVICE}; or change the limit in --gates",
            is_damage=False,
            may_be_intended=False,
            can_be_allowed=False,
        )
        for metric in PAIR_METRICS
    ),
)
FAULTS = {fault.name: fault for fault in _ROWS}
#: What reports call each count. The keys appear only in gates files and in the JSON.
TITLES = {
    BLANK: "blank samples",
    STATIC: "pure noise",
    "twin": "duplicates across prompts",
    "stranger": "swapped prompts",
    "repeat": "duplicates across seeds",
    "still": "frozen clips",
    "halted": "early freezes",
    STILL_START: "late starts",
    "dead": "sliding stills",
    "again": "reversals or loops",
    "jerky": "repeated frames",
    "cut": "scene cuts",
    "flicker": "flicker",
    "unsteady": "shaking or boiling",
    DRIFTING: "decay over time",
    NOISY: "grain",
    SOFT: "blur",
    "blocky": "blockiness",
    "seamed": "seams",
    "plastic": "plastic look",
    "sharpened": "oversharpening",
    "harsh": "harsh contrast",
    "garish": "burnt colours",
    "hazy": "haze",
    "dim": "underexposure",
    BRIGHT: "overexposure",
    "tinted": "colour tint",
    "pale": "faded colours",
    WRONG_START: "wrong first frames",
    SWAPPED_COLOURS: "swapped colours",
    DAMAGED: "damaged samples",
    INFLATED: "suspicious gains",
    MISSING: "missing samples",
}


def detectors() -> dict[str, Detector]:
    """Return the detector of each artefact, by the artefact's name."""
    return {name: fault.detector for name, fault in FAULTS.items() if fault.detector}


def names_of_counts() -> dict[str, str]:
    """Map every name that a gates file may use for a count to that count's name in FAULTS, such as "blur" to "soft"."""
    names = {name: name for name, fault in FAULTS.items() if fault.description}
    synonyms = {fault.cause: fault.name for fault in FAULTS.values() if fault.has_synonym}
    return names | synonyms


def names_of_causes() -> dict[str, str]:
    """Map every name that --allow takes to the cause that it allows in a pair, such as "soft" to "blur"."""
    names = {fault.cause: fault.cause for fault in FAULTS.values() if fault.cause and fault.can_be_allowed}
    synonyms = {fault.name: fault.cause for fault in FAULTS.values() if fault.has_synonym}
    return names | synonyms


def find_artefacts(samples: Samples, student: bool = True) -> dict[str, np.ndarray]:
    """Run all detectors, and return which samples have each artefact, bool (n,), by the artefact's name.

    `student` is False for the base's samples.
    """
    detected = _run_detectors(samples, student)
    if student:  # a duplicate is not also counted as a swapped prompt
        detected["stranger"] &= ~detected["twin"]

    # `nearly_still` says that a clip and its partner both move too slowly for anybody to see. Nobody would see their
    # artefacts of motion either, so these are dropped. The exception is a pair in which both clips are really frozen.
    both_still = detected["still"] & (samples.partner_column("stopped") > find.STANDS_STILL)
    would_be_visible = ~samples.nearly_still | both_still
    for name in MOTION_ARTEFACTS:
        detected[name] &= would_be_visible

    # A sample that is blank or pure noise has no other artefact. Only those two have `unambiguous` detectors.
    shows_nothing = detected[BLANK] | detected[STATIC]
    for name, detector in detectors().items():
        if not detector.unambiguous:
            detected[name] = detected[name] & ~shows_nothing
    return detected


def _run_detectors(samples: Samples, student: bool) -> dict[str, np.ndarray]:
    """Return what each detector finds on its own, bool (n,) by name.

    A detector that compares a sample with its partner reports nothing if that partner is a black picture.
    """
    has_black_partner = np.array([is_black(partner) for partner in samples.partners], bool)
    detected = {}
    for name, detector in detectors().items():
        if detector.in_base and not student:
            detected[name] = detector.in_base(samples)
        else:
            detected[name] = detector.find(samples)
        if detector.compares_partners:
            detected[name] &= ~has_black_partner
    return detected
