"""Gathers what the table of advice (advice.py) needs to know about a student that has failed.

A failed gate or count usually has a "diagnosis", which is a sentence such as "the student moves too little". If pdmd
has trained the student, and its run is still at hand, the advice can also name that run's settings.
"""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import get_args

from pdmd.errors import UserError, listed
from pdmd.plan import DEFAULT_SHIFT, Regression
from pdmd.teachers.sources.model_files import read_student
from pdmd.teachers.sources.model_source import FUNCTION
from pdmd.teachers.sources.run_layout import CHECKPOINT_NAME, CHECKPOINTS, STUDENT, best_students

from ...artefacts.faults import FAULTS
from ...judging.comparison import Comparison
from ...judging.evidence import Check
from ...metrics.table import gate_spec
from ...results.schema import Result, is_undistilled
from ...results.stored_user_metrics import user_metrics_of
from .causes import change_of, check_title
from .losses import by_loss

HIGHEST_TRIED_SHIFT = 10.0
#: A checkpoint is worth trying if it has at most this share of the newest checkpoint's updates.
EARLIER_SHARE = 0.9


@dataclass(frozen=True)
class TrainingRun:
    """How pdmd has trained a student. The defaults stand for a student whose run is not at hand.

    guidance                the teacher's highest CFG scale in training, or 1 without guidance
    earlier_student         words for an earlier student that the run has kept, such as "an earlier checkpoint"
    higher_shift            the next time shift to try, or 0 if there is none
    has_weight_of_paper     the setting `weight` has the paper's value, so "normalised" is still worth trying
    loses_motion_over_time  the longer such a run trains, the less its student moves (reports/paper/length.md)
    """

    method: str = ""
    guidance: float = 1
    earlier_student: str = ""
    higher_shift: float = 0
    has_weight_of_paper: bool = False
    loses_motion_over_time: bool = False


@dataclass(frozen=True)
class Failure:
    """One failed check, and the student that has failed it.

    diagnosis            what the check says about the student; empty if that is not known
    is_function          the model is a user's Python function
    own_advice           advice that comes with the fault itself, as for swapped colours or wrongly paired files

    Only a failed gate sets the other fields:

    title                the gate's name in a sentence, such as "optical flow"
    worst_prompts        the ids of the prompts with the greatest loss, as text
    is_speed             it is the gate on the speed
    is_unmeasured        the gate has no values to compare
    has_too_few_prompts  a non-inferior gate has failed without any interval, so no loss is known
    metric_may_mislead   the figure for the subjects' motion may measure something else
    """

    diagnosis: str
    run: TrainingRun
    is_undistilled: bool
    is_function: bool
    has_prompts: bool
    has_clips: bool
    has_one_step: bool
    own_advice: str = ""
    title: str = ""
    worst_prompts: str = ""
    is_speed: bool = False
    is_unmeasured: bool = False
    has_too_few_prompts: bool = False
    metric_may_mislead: bool = False


def failure_of(check: Check, comparison: Comparison) -> Failure:
    """Return the record of one of a comparison's failed checks."""
    failure = diagnose(check.name, comparison.results.student.result)
    if check.count:
        return replace(failure, diagnosis=check.count.fault.diagnosis, own_advice=check.count.advice)
    if check is comparison.speed_gate:
        return replace(failure, is_speed=True)
    change, doubt = change_of(check, comparison), comparison.subject_doubt
    if change is None:
        return replace(failure, title=check_title(check), is_unmeasured=True)
    return replace(
        failure,
        title=check_title(check),
        worst_prompts=listed([prompt.id for prompt in by_loss(change, comparison) if prompt.loss > 0]),
        has_too_few_prompts=change.judged.interval is None,
        metric_may_mislead=doubt is not None and doubt.metric == check.name,
    )


def diagnose(name: str, student: Result) -> Failure:
    """Return what a student's own result says about its failure in the metric or artefact `name`."""
    user_metric = user_metrics_of(student).get(name)
    return Failure(
        diagnosis=user_metric.diagnosis if user_metric else diagnosis_of(name),
        run=_training_run(Path(str(student.made.model.path))) if student.made.model.is_student else TrainingRun(),
        is_undistilled=is_undistilled(student),
        is_function=student.made.model.kind == FUNCTION,
        has_prompts=student.has_prompts,
        has_clips=student.made.media.frames != 1,
        has_one_step=student.sampling.steps == 1,
    )


def diagnosis_of(name: str) -> str:
    """Return the diagnosis for a built-in metric or artefact, or "" if it has none."""
    return gate_spec(name).diagnosis or (FAULTS[name].diagnosis if name in FAULTS else "")


def _training_run(student_folder: Path) -> TrainingRun:
    """Read the run that has trained the student in this folder, which lies directly in the run's folder."""
    from pdmd.config.run_record.run_config import read_config  # slow to import, and most comparisons have no run

    try:
        config, _ = read_config(student_folder.parent, check_plan=False)
        guidance = read_student(student_folder).teacher.get("guidance")  # a number, a list of numbers, or None
        last_phase_start = sum(config.stage_lengths[:-1])
    except UserError:
        return TrainingRun()
    scales = guidance if isinstance(guidance, list) else [guidance]
    has_critic = config.method not in get_args(Regression)  # only a critic has a weight
    return TrainingRun(
        method=config.method,
        guidance=max((scale for scale in scales if isinstance(scale, int | float)), default=1),
        earlier_student=_earlier_student(student_folder, last_phase_start),
        higher_shift=0 if config.grid else _higher_shift(config.shift, config.t_shift),  # a grid fixes the steps
        has_weight_of_paper=has_critic and config.weight in (None, "paper"),
        loses_motion_over_time=config.method == "sgts" and config.fake_samples != "finished",
    )


def _earlier_student(student_folder: Path, last_phase_start: int) -> str:
    """Return words for an earlier student of the same run that is worth trying, or "" if there is none.

    The first choice is a student that the validation has preferred to the final one. The second is a checkpoint from
    the last phase of training, which begins after `last_phase_start` updates.
    """
    run = student_folder.parent
    if student_folder.name == STUDENT and best_students(run):  # STUDENT is the folder of the final student
        return f"the earlier student {best_students(run)[0]}"
    checkpoints = [path for path in (run / CHECKPOINTS).glob("step-*") if CHECKPOINT_NAME.fullmatch(path.name)]
    steps = [int(path.stem.removeprefix("step-")) for path in checkpoints]
    has_checkpoint = any(last_phase_start < step <= EARLIER_SHARE * max(steps) for step in steps)
    return "an earlier checkpoint" if has_checkpoint else ""


def _higher_shift(shift: float, t_shift: float) -> float:
    """Return one value to try for both time shifts of a run, or 0 if it would raise neither.

    It is twice the lower shift, but between DEFAULT_SHIFT and HIGHEST_TRIED_SHIFT: 4 and 4 become 8. It never lowers a
    shift, so 7 and 1 become 7.
    """
    lower, higher = sorted([shift, t_shift])
    next_shift = max(DEFAULT_SHIFT, min(2 * lower, HIGHEST_TRIED_SHIFT), higher)
    return next_shift if next_shift > lower else 0
