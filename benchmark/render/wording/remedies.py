"""Suggests the one change in training or sampling that is most likely to help a student that has failed:

    the student moves too little: use --method phased in place of dmd (docs/symptoms.md)

Each metric and artefact has a diagnosis, which is a sentence such as STILL, "the student moves too little". If the
student's training run is at hand, the function in REMEDIES advises on pdmd's settings. Otherwise the advice is from
GENERAL_REMEDIES. docs/symptoms.md has further remedies, and the evidence for each.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, get_args

from pdmd.errors import UserError
from pdmd.plan import DEFAULT_SHIFT, Regression
from pdmd.teachers.sources.model_files import read_student
from pdmd.teachers.sources.model_source import FUNCTION
from pdmd.teachers.sources.run_layout import CHECKPOINT_NAME, CHECKPOINTS, STUDENT, best_students

from ...artefacts.faults import FAULTS
from ...metrics.common.spec import ALIKE, BURNT, DECAYS, FAR, OFF_PROMPT, STILL, UNFINISHED, UNSTABLE
from ...metrics.table import gate_spec
from ...results.schema import Result, is_undistilled
from ...results.stored_user_metrics import user_metrics_of

if TYPE_CHECKING:
    from pdmd.config import Config

HIGHEST_TRIED_SHIFT = 10.0
#: A checkpoint is worth trying if it has at most this share of the newest checkpoint's updates.
EARLIER_SHARE = 0.9
#: We have no evidence for the remedies of these diagnoses.
UNTESTED = BURNT, UNSTABLE, DECAYS, OFF_PROMPT
#: What anybody can try, whichever tool has trained the student.
GENERAL_REMEDIES = {
    STILL: "compare an earlier checkpoint, or a student with more steps",
    ALIKE: "train with a lower guidance, which makes the teacher more diverse too",
    OFF_PROMPT: "train on prompts like these",
    UNFINISHED: "check its steps and shift when sampling",
    BURNT: "sample it without guidance, or take an earlier checkpoint",
    UNSTABLE: "take an earlier checkpoint, or train with half the lr",
    DECAYS: "make clips no longer than those that it was trained on",
}


def remedy(name: str, result: Result) -> str:
    """Return the diagnosis for the metric or artefact in which a student's `result` has failed, and what to try.
    Returns "" if that `name` has no diagnosis."""
    user_spec = user_metrics_of(result).get(name)
    diagnosis = user_spec.diagnosis if user_spec else diagnosis_of(name)
    if diagnosis and is_undistilled(result):
        return f"{diagnosis}: it is an undistilled teacher, so give it more steps, or distil it"
    if diagnosis not in (*GENERAL_REMEDIES, *REMEDIES):  # there is none, or it is the user's own text
        return diagnosis
    if result.made.model.kind == FUNCTION:  # pdmd does not know whether anything in it was trained
        return f"{diagnosis}: check what its function has changed, or the weights that it loads (docs/symptoms.md)"
    training = _training_of(result)
    if training and diagnosis in REMEDIES:
        advice = REMEDIES[diagnosis](training)
    elif diagnosis == ALIKE and not result.has_prompts:  # a model without prompts has no guidance to lower
        advice = ""
    else:
        advice = GENERAL_REMEDIES.get(diagnosis, "")
    if not advice:
        return f"{diagnosis} (docs/symptoms.md)"
    return f"{diagnosis}: {advice} ({'untested; ' if diagnosis in UNTESTED else ''}docs/symptoms.md)"


def diagnosis_of(name: str) -> str:
    """Return the diagnosis for a built-in metric or artefact, or "" if it has none."""
    return gate_spec(name).diagnosis or (FAULTS[name].diagnosis if name in FAULTS else "")


@dataclass(frozen=True)
class Training:
    """How pdmd has trained and sampled a student.

    guidance      the teacher's highest CFG weight in training, or 1 without guidance
    take_earlier  advice to take an earlier student of the run; empty if the run has kept none
    """

    config: Config
    guidance: float
    take_earlier: str
    has_clips: bool
    has_one_step: bool

    @property
    def lower_guidance(self) -> str:
        """Advice to lower the guidance; empty if it was trained without."""
        return f"train with a lower guidance than {self.guidance:g}" if self.guidance > 1 else ""


def _for_little_motion(training: Training) -> str:
    config = training.config
    if config.method == "sgts" and config.fake_samples != "finished" and training.take_earlier:
        return training.take_earlier  # such a run loses motion as it trains (reports/paper/length.md)
    if config.method in ("phased", "trajectory") and training.has_one_step:
        return "give it several steps, with --set steps=4"
    if config.method != "phased":
        return f"use --method phased in place of {config.method}"
    # Phased DMD loses motion if either time shift is too low (reports/paper/shift.md). Both get one value, usually
    # twice the lower: 4 and 4 become 8. Neither is lowered: 7 and 1 become 7.
    lower, higher = sorted([config.shift, config.t_shift])
    advised = max(DEFAULT_SHIFT, min(2 * lower, HIGHEST_TRIED_SHIFT), higher)
    if config.grid or advised <= lower:
        return ""
    return f"train with a higher time shift, which may blur (--set shift={advised:g} --set t_shift={advised:g})"


def _for_alike_samples(training: Training) -> str:
    config = training.config
    if config.weight in (None, "paper") and config.method not in get_args(Regression):  # only a critic has a weight
        return "train with --set weight=normalised"
    if config.method == "sgts" and training.has_clips:  # reports/paper/diversity.md
        return "use --method phased, since sgts tends to lose the fast clips"
    more_steps = "give it several steps, with --method phased" if training.has_one_step else ""
    return training.lower_guidance or more_steps


def _for_unfinished_look(training: Training) -> str:
    loses_motion = training.config.method == "sgts" and training.has_clips
    return "train longer if its previews still improve" + (", which costs sgts motion" if loses_motion else "")


def _for_distance_to_teacher(training: Training) -> str:
    return "try --method phased in place of path" if training.config.method == "path" else "try a longer training"


REMEDIES = {
    STILL: _for_little_motion,
    ALIKE: _for_alike_samples,
    UNFINISHED: _for_unfinished_look,
    FAR: _for_distance_to_teacher,
    BURNT: lambda training: training.take_earlier or training.lower_guidance,
    UNSTABLE: lambda training: training.take_earlier or "train with half the lr",
}


def _training_of(result: Result) -> Training | None:
    """Return how the result's student was trained, or None unless it lies in a run of pdmd that can be read."""
    if not result.made.model.is_student:
        return None
    from pdmd.config.run_record.run_config import read_config  # slow to import, and most comparisons have no run

    folder = Path(str(result.made.model.path))
    run = folder.parent
    try:
        config, _ = read_config(run, check_plan=False)
        guidance = read_student(folder).teacher.get("guidance")
        last_phase_start = sum(config.stage_lengths[:-1])
    except UserError:
        return None
    weights = guidance if isinstance(guidance, list) else [guidance]
    highest = max((weight for weight in weights if isinstance(weight, int | float)), default=1)
    take_earlier = "take an earlier checkpoint" if _has_earlier_checkpoint(run, last_phase_start) else ""
    if folder.name == STUDENT and (better := best_students(run)):  # the validation prefers these to the final student
        take_earlier = f"take the earlier student {better[0]}"
    return Training(
        config, highest, take_earlier, has_clips=result.made.media.frames != 1, has_one_step=result.sampling.steps == 1
    )


def _has_earlier_checkpoint(run: Path, last_phase_start: int) -> bool:
    """Return whether a run has kept a checkpoint of its last phase that may differ from the newest."""
    paths = [path for path in (run / CHECKPOINTS).glob("step-*") if CHECKPOINT_NAME.fullmatch(path.name)]
    steps = [int(path.stem.removeprefix("step-")) for path in paths]
    return any(last_phase_start < step <= EARLIER_SHARE * max(steps) for step in steps)
