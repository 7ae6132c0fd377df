"""The table of advice for a student that has not passed. A report shows the first row that applies, as "What to do".

A row has a condition, a sentence, and for a fault of training a link into the manual. Both the condition and the
sentence read `it`, which is a `Failure` (failure.py) or an `Indecision` (indecision.py). A failure's `diagnosis` is a
fixed sentence, such as STILL, "the student moves too little". For example, this row

    Advice(lambda it: it.diagnosis == STILL and it.run.method == "dmd", "{it.diagnosis}: use --method phased", MOTION)

gives "the student moves too little: use --method phased (docs/symptoms.md)". To add advice, add a row, and keep the
rows in the order of their importance.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from ...metrics.common.spec import ALIKE, BURNT, DECAYS, FAR, OFF_PROMPT, STILL, UNFINISHED, UNSTABLE
from .failure import Failure
from .indecision import Indecision


@dataclass(frozen=True)
class Link:
    """A section of docs/symptoms.md, which has further remedies. `is_tested` says whether we have evidence for them."""

    heading: str
    is_tested: bool = True


@dataclass(frozen=True)
class Advice[Record]:
    applies: Callable[[Record], object]
    sentence: str
    link: Link | None = None


def advise[Record](table: Sequence[Advice[Record]], it: Record) -> tuple[str, Link | None]:
    """Return the sentence and the link of the first row that applies. Each table has a row for every case."""
    row = next(row for row in table if row.applies(it))
    sentence = row.sentence.format(it=it)
    if row.link:
        sentence += " (docs/symptoms.md)" if row.link.is_tested else " (untested; docs/symptoms.md)"
    return sentence, row.link


MOTION = Link("The clips have too little motion")
DIVERSITY = Link("All seeds look the same")
BLUR = Link("The samples are blurred, washed out, dark or still noisy")
COLOURS = Link("The colours are burnt or over-saturated", is_tested=False)
FLICKER = Link("The samples flicker, show grain or patterns, or are one flat colour", is_tested=False)
PROMPTS = Link("The student ignores its prompts", is_tested=False)
DECAY = Link("Clips decay as they go on", is_tested=False)
OTHER_FAULTS = Link("Other faults")

BUILT_IN_DIAGNOSES = STILL, ALIKE, UNFINISHED, BURNT, UNSTABLE, OFF_PROMPT, DECAYS, FAR

AFTER_A_FAILURE: Sequence[Advice[Failure]] = (
    # The cause may lie outside the model.
    Advice(lambda it: it.own_advice, "{it.own_advice}"),
    Advice(
        lambda it: it.is_speed, "time both in one benchmark on an idle device (--with-teacher); or lower min_speedup"
    ),
    Advice(lambda it: it.is_unmeasured, "measure {it.title} in the same way for both models, or take out its gate"),
    Advice(lambda it: it.has_too_few_prompts, "compare more prompts"),
    Advice(
        lambda it: it.metric_may_mislead or not it.diagnosis,
        "look at the samples whose {it.title} changed most for the worse: {it.worst_prompts}",
    ),
    # Advice on training would not fit.
    Advice(
        lambda it: it.is_undistilled,
        "{it.diagnosis}: it is an undistilled teacher, so give it more steps, or distil it",
    ),
    Advice(lambda it: it.diagnosis not in BUILT_IN_DIAGNOSES, "{it.diagnosis}"),  # the words of a user's metric
    Advice(
        lambda it: it.is_function, "{it.diagnosis}: check what its function has changed, or the weights that it loads"
    ),
    # Motion. A run of sgts loses it as it trains (reports/paper/length.md), and so does a low shift (shift.md there).
    Advice(
        lambda it: it.diagnosis == STILL and it.run.loses_motion_over_time and it.run.earlier_student,
        "{it.diagnosis}: take {it.run.earlier_student}",
        MOTION,
    ),
    Advice(
        lambda it: it.diagnosis == STILL and it.run.method in ("phased", "trajectory") and it.has_one_step,
        "{it.diagnosis}: give it several steps, with --set steps=4",
        MOTION,
    ),
    Advice(
        lambda it: it.diagnosis == STILL and it.run.method not in ("phased", ""),
        "{it.diagnosis}: use --method phased in place of {it.run.method}",
        MOTION,
    ),
    Advice(
        lambda it: it.diagnosis == STILL and it.run.higher_shift,
        "{it.diagnosis}: train with a higher time shift, which may blur "
        "(--set shift={it.run.higher_shift:g} --set t_shift={it.run.higher_shift:g})",
        MOTION,
    ),
    Advice(
        lambda it: it.diagnosis == STILL,
        "{it.diagnosis}: compare an earlier checkpoint, or a student with more steps",
        MOTION,
    ),
    # Diversity (reports/paper/diversity.md)
    Advice(
        lambda it: it.diagnosis == ALIKE and it.run.has_weight_of_paper,
        "{it.diagnosis}: train with --set weight=normalised",
        DIVERSITY,
    ),
    Advice(
        lambda it: it.diagnosis == ALIKE and it.run.method == "sgts" and it.has_clips,
        "{it.diagnosis}: use --method phased, since sgts tends to lose the fast clips",
        DIVERSITY,
    ),
    Advice(
        lambda it: it.diagnosis == ALIKE and it.run.guidance > 1,
        "{it.diagnosis}: train with a lower guidance than {it.run.guidance:g}",
        DIVERSITY,
    ),
    Advice(
        lambda it: it.diagnosis == ALIKE and it.run.method and it.has_one_step,
        "{it.diagnosis}: give it several steps, with --method phased",
        DIVERSITY,
    ),
    Advice(
        lambda it: it.diagnosis == ALIKE and not it.run.method and it.has_prompts,
        "{it.diagnosis}: train with a lower guidance, which makes the teacher more diverse too",
        DIVERSITY,
    ),
    Advice(lambda it: it.diagnosis == ALIKE, "{it.diagnosis}", DIVERSITY),
    # Blur and noise
    Advice(
        lambda it: it.diagnosis == UNFINISHED and it.run.method == "sgts" and it.has_clips,
        "{it.diagnosis}: train longer if its previews still improve, which costs sgts motion",
        BLUR,
    ),
    Advice(
        lambda it: it.diagnosis == UNFINISHED and it.run.method,
        "{it.diagnosis}: train longer if its previews still improve",
        BLUR,
    ),
    Advice(lambda it: it.diagnosis == UNFINISHED, "{it.diagnosis}: check its steps and shift when sampling", BLUR),
    # Burnt colours
    Advice(
        lambda it: it.diagnosis == BURNT and it.run.earlier_student,
        "{it.diagnosis}: take {it.run.earlier_student}",
        COLOURS,
    ),
    Advice(
        lambda it: it.diagnosis == BURNT and it.run.guidance > 1,
        "{it.diagnosis}: train with a lower guidance than {it.run.guidance:g}",
        COLOURS,
    ),
    Advice(lambda it: it.diagnosis == BURNT and it.run.method, "{it.diagnosis}", COLOURS),
    Advice(
        lambda it: it.diagnosis == BURNT,
        "{it.diagnosis}: sample it without guidance, or take an earlier checkpoint",
        COLOURS,
    ),
    # Flicker, patterns and blank samples
    Advice(
        lambda it: it.diagnosis == UNSTABLE and it.run.earlier_student,
        "{it.diagnosis}: take {it.run.earlier_student}",
        FLICKER,
    ),
    Advice(lambda it: it.diagnosis == UNSTABLE and it.run.method, "{it.diagnosis}: train with half the lr", FLICKER),
    Advice(
        lambda it: it.diagnosis == UNSTABLE,
        "{it.diagnosis}: take an earlier checkpoint, or train with half the lr",
        FLICKER,
    ),
    # The other diagnoses
    Advice(lambda it: it.diagnosis == OFF_PROMPT, "{it.diagnosis}: train on prompts like these", PROMPTS),
    Advice(
        lambda it: it.diagnosis == DECAYS,
        "{it.diagnosis}: make clips no longer than those that it was trained on",
        DECAY,
    ),
    Advice(
        lambda it: it.diagnosis == FAR and it.run.method == "path",
        "{it.diagnosis}: try --method phased in place of path",
        OTHER_FAULTS,
    ),
    Advice(lambda it: it.diagnosis == FAR, "{it.diagnosis}: try a longer training", OTHER_FAULTS),
)

WHILE_UNDECIDED: Sequence[Advice[Indecision]] = (
    # A benchmark in rounds has not reached its last round.
    Advice(
        lambda it: it.is_unfinished and it.stopped_early,
        "continue its benchmark with --until-decided, against this base and with these gates",
    ),
    Advice(
        lambda it: it.is_unfinished,
        "repeat its benchmark against this base and with these gates, which adds seeds",
    ),
    # A larger benchmark would not help.
    Advice(lambda it: it.own_advice, "{it.own_advice}"),
    Advice(lambda it: it.has_other_seed_count, "give both models the same --seeds{it.then_accept}"),
    # More samples would decide. Without --limit, pdmd adds the seeds itself.
    Advice(
        lambda it: it.samples_needed,
        "compare more samples (roughly {it.samples_needed}), with a larger --limit in the benchmark of both models",
    ),
    Advice(lambda it: it.has_prompts and it.was_limited, "for a verdict, leave out --limit{it.then_accept}"),
    Advice(lambda it: it.lacks_prompts, "for a verdict, compare {it.more_prompts}"),
    Advice(
        lambda it: it.advised_seeds and it.is_other_tool,
        "for a verdict, give both sides more seeds, up to {it.advised_seeds} for each prompt",
    ),
    Advice(
        lambda it: it.advised_seeds,
        "repeat the benchmark of both models with --seeds {it.advised_seeds}{it.cost_of_seeds}{it.then_accept}",
    ),
    Advice(lambda it: True, "no affordable number of samples is likely to decide it, so judge the samples by eye"),
)
