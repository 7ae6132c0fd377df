"""Suggests what to change in training or sampling when a student fails a comparison with its base model.

Each metric and each artefact has a diagnosis, and each diagnosis has a function here that lists its remedies, in the
order to try. Only those that fit the student are listed. So a failure in optical flow may give:

    the student moves too little: use --method phased or trajectory in place of dmd (docs/symptoms.md)

docs/start.md describes the methods that the remedies name, and docs/symptoms.md has the evidence, if there is any.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import get_args

from pdmd.errors import UserError
from pdmd.plan import DEFAULT_SHIFT, Regression
from pdmd.teachers.sources.model_files import read_student
from pdmd.teachers.sources.run_layout import CHECKPOINT_NAME, CHECKPOINTS, STUDENT, best_students

from ...artefacts.faults import FAULTS
from ...metrics.common.spec import ALIKE, BURNT, DECAYS, FAR, OFF_PROMPT, STILL, UNFINISHED, UNSTABLE
from ...metrics.table import gate_spec
from ...results.schema import Result, is_undistilled
from ...results.stored_user_metrics import user_metrics_of
from ...suites import MIXTURE, UNCONDITIONAL

HIGHEST_TRIED_SHIFT = 10.0
#: A checkpoint is worth trying if it has at most this share of the newest checkpoint's updates.
EARLIER_SHARE = 0.9
#: We have no evidence for any remedy of these diagnoses, so the advice says that once, at its end.
UNTESTED = BURNT, UNSTABLE, DECAYS


def remedy(name: str, result: Result, most: int | None = None) -> str:
    """Return the diagnosis for the metric or artefact `name`, in which the student's `result` has failed, followed by
    at most `most` things to try. Returns "" if the name has no diagnosis."""
    user_spec = user_metrics_of(result).get(name)
    diagnosis = user_spec.diagnosis if user_spec else diagnosis_of(name)
    if not diagnosis:
        return ""
    if is_undistilled(result):
        return f"{diagnosis}: it is an undistilled teacher, so give it more steps, or distil it"
    if diagnosis not in REMEDIES:
        return diagnosis
    remedies = list(REMEDIES[diagnosis](_student_of(result)))[:most]
    if not remedies:
        return f"{diagnosis} (docs/symptoms.md)"
    source = "untested; docs/symptoms.md" if diagnosis in UNTESTED else "docs/symptoms.md"
    return f"{diagnosis}: {'; or '.join(remedies)} ({source})"


def diagnosis_of(name: str) -> str:
    """Return the diagnosis for a built-in metric or artefact that failed, or "" if the name has none."""
    if diagnosis := gate_spec(name).diagnosis:
        return diagnosis
    return FAULTS[name].diagnosis if name in FAULTS else ""


@dataclass(frozen=True)
class Student:
    """What is known about a student. Its result says how it was sampled:

    is_by_pdmd         whether pdmd trained it. pdmd then also samples it with the right steps, and without CFG
    has_prompts        False for an unconditional model
    has_clips          False if it makes images
    has_one_step       whether it was sampled with a single step
    may_use_cfg        False if it is known to have been sampled without CFG

    The folder of its training run says the rest. The defaults stand for a run that is not at hand:

    method             such as "phased" or "sgts"
    guidance           the teacher's highest CFG weight in training
    has_checkpoints    False if the run is known to have kept no clearly earlier student
    best_student       the earlier student that the run's validation prefers to this one
    finished_rollouts  whether the critic learnt from samples that took all steps, instead of stopping at a random step
    has_paper_weight   whether the gradient was weighted as in the Phased DMD paper (--set weight=paper)
    shift              the time shift of the student's steps; also None if the teacher's scheduler has fixed the steps
    t_shift            the time shift of the noise levels t in training
    """

    is_by_pdmd: bool
    has_prompts: bool
    has_clips: bool
    has_one_step: bool
    may_use_cfg: bool
    method: str | None = None
    guidance: float | None = None
    has_checkpoints: bool = True
    best_student: Path | None = None
    finished_rollouts: bool = False
    has_paper_weight: bool = False
    shift: float | None = None
    t_shift: float = 1.0

    @property
    def can_lower_guidance(self) -> bool:
        return self.has_prompts and (self.guidance is None or self.guidance > 1)

    @property
    def take_earlier(self) -> str:
        return f"take the earlier student {self.best_student}" if self.best_student else "take an earlier checkpoint"

    @property
    def than_its_guidance(self) -> str:
        """The end of "train with a lower guidance than 5"; empty if the guidance is not known."""
        return "" if self.guidance is None else f" than {self.guidance:g}"


# The remedies for each diagnosis.


def _for_little_motion(student: Student) -> Iterator[str]:
    if student.method == "sgts" and not student.finished_rollouts:
        # Such a run loses motion as it trains, so an earlier student moves more (reports/paper/length.md).
        if student.has_checkpoints:
            yield student.take_earlier
        yield "use --method phased or trajectory in place of sgts"
        yield "keep sgts, with a third of the lr and of the updates"
        yield "keep sgts, and add --set fake_samples=finished"
    elif student.method in ("phased", "trajectory") and student.has_one_step:
        yield "give it several steps, with --set steps=4"
    elif student.method == "phased":
        if student.shift is not None:
            yield from _for_low_shift(student.shift, student.t_shift)
    elif student.method in ("trajectory", "path"):  # both moved less than `phased` (reports/lora/README.md)
        yield f"use --method phased in place of {student.method}"
    else:
        yield f"use --method phased or trajectory in place of {student.method or 'another method'}"
    if student.method is None and student.has_prompts:
        # Guidance changes the teacher's motion too, so it only helps if the base is not this student's teacher.
        yield "if its teacher moves too little as well, train with another guidance"


def _for_low_shift(shift: float, t_shift: float) -> Iterator[str]:
    """Phased DMD loses motion if either time shift is too low (reports/paper/shift.md).

    The advice gives both one value, usually twice the lower: 4 and 4 become 8. It lowers neither: 7 and 1 become 7.
    """
    lower, higher = sorted([shift, t_shift])
    advised = max(DEFAULT_SHIFT, min(2 * lower, HIGHEST_TRIED_SHIFT), higher)
    if advised > lower:
        yield f"train with a higher time shift, which may blur (--set shift={advised:g} --set t_shift={advised:g})"
        # With a shift that is high enough, `trajectory` moves no more than `phased` (reports/lora/README.md).
        yield "use --method trajectory if the higher shift helps but blurs"


def _for_alike_samples(student: Student) -> Iterator[str]:
    # On clips, Phased DMD kept more diversity than SGTS (reports/paper/diversity.md). On images it did so only with the
    # paper's weight (reports/paper/diversity-of-images.md), so without that weight the change of method comes last.
    is_sgts = student.method == "sgts"
    if student.has_paper_weight and student.method not in get_args(Regression):  # only a critic's gradient has a weight
        yield "train with --set weight=normalised"
    if is_sgts and student.has_paper_weight:
        yield "use --method phased in place of sgts, which lost more diversity with weight=paper"
    elif is_sgts and student.has_clips:
        yield "use --method phased, since sgts tends to lose the fast clips"
    if student.can_lower_guidance:
        yield f"train with a lower guidance{student.than_its_guidance}, which makes the teacher more diverse too"
    if student.has_one_step:
        yield "give it several steps, with --method phased"
    reservation = "kept more diverse images in our study only with weight=paper"
    if is_sgts and not student.has_paper_weight and not student.has_clips:
        yield f"try --method phased in place of sgts, although it {reservation}"
    if student.method is None:
        yield f"if you used sgts, try --method phased, which {reservation}"


def _for_ignored_prompts(student: Student) -> Iterator[str]:
    if not student.has_prompts:
        return
    yield "train on prompts like these (untested)"
    if student.method != "sgts" and not student.has_clips:  # on clips, SGTS hardly leads, and it loses motion
        yield "use --method sgts" if student.method else "use --method sgts if you used another"


def _for_unfinished_look(student: Student) -> Iterator[str]:
    if not student.is_by_pdmd:
        yield "check its steps and shift when sampling"
    loses_motion = student.method == "sgts" and student.has_clips
    yield "train longer if its previews still improve" + (", which costs sgts motion" if loses_motion else "")
    if student.method == "phased" and student.shift is not None and student.shift > 1:
        cost = ", which costs motion" if student.has_clips else ""
        yield f"if it is blurred, train with a lower shift and t_shift{cost}"


def _for_burnt_samples(student: Student) -> Iterator[str]:
    if student.may_use_cfg and not student.is_by_pdmd:
        yield "sample the student without guidance"
    if student.has_checkpoints:
        yield student.take_earlier
    if student.can_lower_guidance:
        yield f"train with a lower guidance{student.than_its_guidance}"


def _for_unstable_training(student: Student) -> Iterator[str]:
    if student.has_checkpoints:
        yield student.take_earlier
    yield "train with half the lr"
    if student.method is None:
        yield "with more critic updates, if it has a critic"
    elif student.method not in get_args(Regression):  # the methods without a critic
        yield "with more critic updates (--set fits=N)"


def _for_decaying_clips(student: Student) -> Iterator[str]:
    if student.is_by_pdmd:
        yield "make clips no longer than those that it was trained on"
        if student.has_checkpoints:
            yield student.take_earlier
    else:
        yield "to mend that, train the student on full-length clips"
        yield "use it only for shorter clips, if you cannot train it"


def _for_distance_to_teacher(student: Student) -> Iterator[str]:
    if student.method == "path":
        yield "try --method phased in place of path"
    yield "train longer (untested)"
    if student.has_checkpoints:
        yield f"{student.take_earlier} (untested)"


#: Each key is the text of a diagnosis, such as "the student moves too little". A user's metric may have another.
REMEDIES = {
    STILL: _for_little_motion,
    ALIKE: _for_alike_samples,
    OFF_PROMPT: _for_ignored_prompts,
    UNFINISHED: _for_unfinished_look,
    BURNT: _for_burnt_samples,
    UNSTABLE: _for_unstable_training,
    DECAYS: _for_decaying_clips,
    FAR: _for_distance_to_teacher,
}


# What is known about the student.


def _student_of(result: Result) -> Student:
    student = Student(
        is_by_pdmd=result.made.model.is_student,
        has_prompts=result.suite not in (UNCONDITIONAL, MIXTURE),
        has_clips=result.made.media.frames != 1,
        has_one_step=result.sampling.steps == 1,
        may_use_cfg=result.sampling.guidance != 1,
    )
    return _with_training(student, Path(str(result.made.model.path))) if student.is_by_pdmd else student


def _with_training(student: Student, folder: Path) -> Student:
    """Add how the student in `folder` was trained, if the run around that folder can be read from here."""
    from pdmd.config.run_record.run_config import read_config  # slow to import, and most comparisons have no run

    run = folder.parent
    try:
        config, _ = read_config(run, check_plan=False)
        guidance = read_student(folder).teacher.get("guidance")
        last_phase_start = sum(config.stage_lengths[:-1])
    except UserError:
        return student
    cfg_weights = guidance if isinstance(guidance, list) else [guidance]
    better_students = best_students(run) if folder.name == STUDENT else []  # STUDENT is the run's final student
    return replace(
        student,
        method=config.method,
        guidance=max((weight for weight in cfg_weights if isinstance(weight, int | float)), default=None),
        has_checkpoints=bool(better_students) or _has_earlier_checkpoint(run, last_phase_start),
        best_student=better_students[0] if better_students else None,
        finished_rollouts=config.fake_samples == "finished",
        has_paper_weight=config.weight in (None, "paper"),  # the paper's weight is the default
        shift=None if config.grid else config.shift,
        t_shift=config.t_shift,
    )


def _has_earlier_checkpoint(run: Path, last_phase_start: int) -> bool:
    """Return whether a run has kept a checkpoint that may differ from its last. Those of updates 350 and 360 do not.

    Only the checkpoints after the update `last_phase_start` count, since earlier ones have not trained all their steps.
    """
    paths = [path for path in (run / CHECKPOINTS).glob("step-*") if CHECKPOINT_NAME.fullmatch(path.name)]
    steps = [int(path.stem.removeprefix("step-")) for path in paths]
    return any(last_phase_start < step <= EARLIER_SHARE * max(steps) for step in steps)
