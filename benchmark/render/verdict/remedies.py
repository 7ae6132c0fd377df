"""Suggests what to change in training or sampling when a student fails a comparison.

Metrics and artefacts map to a few diagnoses, such as "the student moves too little" (metrics/common/diagnoses.py). Each
diagnosis has a list of remedies, and only those that apply to this student are shown. For example, a student that was
trained with SGTS is not told to use SGTS. docs/symptoms.md links each remedy to its evidence.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import get_args

from pdmd.errors import UserError
from pdmd.plan import DEFAULT_SHIFT, Regression
from pdmd.teachers.sources.model_files import read_student
from pdmd.teachers.sources.run_layout import CHECKPOINTS, STUDENT, best_students

from ...artefacts.faults import FAULTS
from ...metrics.common.diagnoses import ALIKE, BURNT, DECAYS, FAR, OFF_PROMPT, STILL, UNFINISHED, UNSTABLE
from ...metrics.table import gate_spec
from ...results.schema import Result, is_undistilled
from ...results.stored_user_metrics import gate_spec_in
from ...suites import MIXTURE, UNCONDITIONAL

HIGHEST_TRIED_SHIFT = 10.0


@dataclass(frozen=True)
class Training:
    """How a student was trained. None means unknown, as for another program's samples or a run that is not at hand.

    method             such as "phased" or "sgts"
    guidance           the teacher's highest CFG weight
    checkpoints        the number of saved checkpoints
    finished_rollouts  whether the critic learnt from samples that took all steps, instead of stopping at a random step
    shift              the time shift of the student's steps; also None if the teacher's scheduler has fixed the steps
    t_shift            the time shift of the noise levels t in training
    has_paper_weight   whether the student's gradient had the paper's weight, as with --set weight=paper
    best_student       the earlier student that the run's validation prefers to this one
    """

    method: str | None = None
    guidance: float | None = None
    checkpoints: int | None = None
    finished_rollouts: bool = False
    shift: float | None = None
    t_shift: float = 1.0
    has_paper_weight: bool = False
    best_student: Path | None = None


def remedy(name: str, student: Result, most: int | None = None) -> str:
    """Return the diagnosis for the failed metric or artefact `name`, followed by at most `most` things to try.

    Returns "" if the name has no diagnosis.
    """
    # `gate_spec_in` also knows the user's own metrics, and `diagnosis_of` also knows the artefacts.
    diagnosis = gate_spec_in(student, name).diagnosis or diagnosis_of(name)
    if not diagnosis:
        return ""
    if is_undistilled(student):
        return f"{diagnosis}: it is an undistilled teacher, so give it more steps, or distil it"
    candidates = _remedies_by_diagnosis(student, training_of(student)).get(diagnosis)
    if candidates is None:  # the metric's diagnosis is a sentence that has no list of remedies
        return diagnosis
    remedies = [text for text, applies in candidates.items() if applies][:most]
    if not remedies:
        return f"{diagnosis} (docs/symptoms.md)"
    return f"{diagnosis}: {'; or '.join(remedies)} (docs/symptoms.md)"


def diagnosis_of(name: str) -> str:
    """Return the diagnosis for a built-in metric or artefact that failed, or "" if the name has none."""
    if diagnosis := gate_spec(name).diagnosis:
        return diagnosis
    return FAULTS[name].diagnosis if name in FAULTS else ""


def _remedies_by_diagnosis(student: Result, training: Training) -> dict[str, dict[str, bool]]:
    """Return the table {diagnosis: {remedy: whether it applies to this student}}. Remedies are in the order to try."""
    method = training.method
    # A student of pdmd needs no advice on sampling: its folder fixes its steps, and it is sampled without CFG.
    is_by_pdmd = student.made.model.is_student
    has_prompts = student.suite not in (UNCONDITIONAL, MIXTURE)
    has_one_step = student.sampling.steps == 1
    may_be_guided = has_prompts and (training.guidance is None or training.guidance > 1)
    may_have_checkpoints = training.checkpoints is None or training.checkpoints > 1
    # Plain SGTS loses motion as it trains, so an earlier student moves more (reports/paper/length.md).
    is_plain_sgts = method == "sgts" and not training.finished_rollouts
    method_keeps_motion = method in ("phased", "trajectory")
    is_shifted = (training.shift or 1) > 1

    than_now = "" if training.guidance is None else f" than {training.guidance:g}"
    how_to_set_fits = " (--set fits=N)" if method else ", if it has a critic"
    use_sgts = "use --method sgts" if method else "use --method sgts if you used another"
    # On images, Phased DMD kept more diversity than SGTS only with that weight (reports/paper/diversity-of-images.md).
    # On clips it led with either weight, because SGTS had lost the fast clips (reports/paper/diversity.md).
    its_lead = "kept more diverse images in our study only with weight=paper"
    has_clips = student.made.media.frames != 1
    is_paper_sgts = method == "sgts" and training.has_paper_weight
    is_other_sgts = method == "sgts" and not training.has_paper_weight
    return {
        STILL: {
            f"take the earlier student {training.best_student}": is_plain_sgts and training.best_student is not None,
            f"use --method phased or trajectory in place of {method or 'another method'}": not method_keeps_motion,
            "keep sgts, and stop training earlier": is_plain_sgts and training.best_student is None,
            "keep sgts, and add --set fake_samples=finished": is_plain_sgts,
            "give it several steps, with --set steps=4": method_keeps_motion and has_one_step,
            **_shift_remedies(training, student.sampling.steps),
            f"train with a higher guidance{than_now}": has_prompts and method_keeps_motion,
            "if you already use one of these two, train with a higher guidance": has_prompts and method is None,
        },
        ALIKE: {
            "use --method phased in place of sgts, which lost more diversity with weight=paper": is_paper_sgts,
            "use --method phased, since sgts tends to lose the fast clips": is_other_sgts and has_clips,
            f"train with a lower guidance{than_now}": may_be_guided,
            "give it several steps, with --method phased": has_one_step,
            f"try --method phased in place of sgts, although it {its_lead}": is_other_sgts and not has_clips,
            f"if you used sgts, try --method phased, which {its_lead}": method is None,
        },
        OFF_PROMPT: {
            "train on prompts like these": has_prompts,
            use_sgts: has_prompts and method != "sgts",
        },
        UNFINISHED: {
            "check its steps and shift when sampling": not is_by_pdmd,
            "train longer, or with a higher lr": True,
            "if it is blurred, train with a lower shift and t_shift": method == "phased" and is_shifted,
        },
        BURNT: {
            "sample the student without guidance": not is_by_pdmd and student.sampling.guidance != 1,
            "take an earlier checkpoint": may_have_checkpoints,
            f"train with a lower guidance{than_now}": may_be_guided,
        },
        UNSTABLE: {
            "take an earlier checkpoint": may_have_checkpoints,
            "train with half the lr": True,
            f"with more critic updates{how_to_set_fits}": method not in get_args(Regression),
        },
        DECAYS: {
            "to mend that, train the student on full-length clips": not is_by_pdmd,
            "use it only for shorter clips, if you cannot train it": not is_by_pdmd,
            "make clips no longer than those that it was trained on": is_by_pdmd,
            "take an earlier checkpoint": is_by_pdmd and may_have_checkpoints,
        },
        FAR: {"train longer": True, "take another checkpoint": may_have_checkpoints},
    }


def _shift_remedies(training: Training, steps: int | None) -> dict[str, bool]:
    """Return the remedies for a Phased DMD student whose time shift may be too low, and whether each applies.

    Phased DMD loses motion if `shift` or `t_shift` is too low for the latents (reports/paper/shift.md). The advice
    gives both settings one value: twice the lower of the two, up to HIGHEST_TRIED_SHIFT. If DEFAULT_SHIFT or the higher
    setting is larger still, that is advised instead. So a run with 4 and 4 is told 8, and a run with 7 and 1 is told 7.
    """
    if training.method != "phased" or training.shift is None or steps == 1:
        return {}
    lower, higher = sorted([training.shift, training.t_shift])
    shift = max(DEFAULT_SHIFT, min(2 * lower, HIGHEST_TRIED_SHIFT), higher)
    options = f"--set shift={shift:g} --set t_shift={shift:g}"
    return {
        f"train with a higher time shift, which may blur ({options})": shift > lower,
        "use --method trajectory, which depends less on the shift": True,
    }


def training_of(student: Result) -> Training:
    """Read how a result's student was trained from the run folder that contains the student.

    The fields keep their defaults if the model is not a pdmd student, or if its run folder cannot be read from the
    working folder.
    """
    model = student.made.model
    if not model.is_student:
        return Training()
    from pdmd.run_record.run_config import read_config  # slow to import, and most comparisons have no run

    folder = Path(str(model.path))
    try:
        config, _ = read_config(folder.parent, check_plan=False)
        recorded_guidance = read_student(folder).teacher.get("guidance")
    except UserError:
        return Training()
    weights = recorded_guidance if isinstance(recorded_guidance, list) else [recorded_guidance]
    better_students = best_students(folder.parent) if folder.name == STUDENT else []
    return Training(
        method=config.method,
        guidance=max((weight for weight in weights if isinstance(weight, int | float)), default=None),
        checkpoints=len(list((folder.parent / CHECKPOINTS).glob("step-*"))),
        finished_rollouts=config.fake_samples == "finished",
        shift=None if config.grid else config.shift,
        t_shift=config.t_shift,
        has_paper_weight=config.weight in (None, "paper"),  # a plan's own weight is the paper's
        best_student=better_students[0] if better_students else None,
    )
