"""What to do after a comparison that did not pass. The causes are those of docs/symptoms.md."""

from __future__ import annotations

from ..metric_table import DIS
from .comparison import Comparison
from .gates import FAILED, UNDECIDED
from .words import advice

#: What to try, and the metrics and faults that call for it.
REMEDIES = {
    "the student moves too little: train with a higher guidance, or with --method phased in place of sgts": (
        "optical_flow dynamic_degree still halted dead"
    ),
    "the samples are too much alike: train with a lower guidance, or with --method phased or trajectory": (
        "dinov3_similarity lpips factor_diversity seeds_alike prompts_alike pictures_alike twin repeat"
    ),
    "the samples do not show their prompts: train on prompts like these, with --method sgts or a higher guidance": (
        "fidelity prompt_match content dinov3_likeness stranger words_right camera_followed"
    ),
    "the student looks unfinished: check its steps and shift when sampling; train longer, or with a higher lr": (
        "soft hazy pale dim noisy static imaging_quality"
    ),
    "the samples are burnt: sample the student without guidance; train with a lower guidance": (
        "garish harsh plastic sharpened tinted drifting"
    ),
    "training may have been unstable: take an earlier checkpoint, or train with half the lr and fits=5": (
        "blank blocky seamed flicker unsteady steadiness jerky again cut"
    ),
    'make the missing samples, or accept them with allow = ["missing"] in a gates file': "missing",
}


def next_step(comparison: Comparison) -> str:
    """One line that says what to do about the first failure, or about an undecided verdict. Empty if it passed."""
    if comparison.verdict == UNDECIDED:
        return (
            f"{advice(comparison)}; pdmd prompts {comparison.suite} lists pdmd's own, and --prompts takes yours. The "
            "same seeds on both sides, more seeds for each prompt, or wider margins in --gates also help"
        )
    if comparison.verdict != FAILED:
        return ""
    faults = [count.name for count in comparison.faults if count.status == FAILED]
    unjudged = {outcome.metric for outcome in comparison.outcomes if outcome.bound is None}
    for name in *faults, *(metric for metric in comparison.failed if metric not in unjudged):
        for remedy, symptoms in REMEDIES.items():
            if name.removesuffix(DIS) in symptoms.split():
                return remedy if name == "missing" else f"{remedy} (docs/symptoms.md)"
    return "see the line that says FAILED; docs/compare.md explains each gate"
