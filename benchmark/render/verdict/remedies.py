"""What to try if a gate fails, as far as it applies to this student. docs/symptoms.md has the evidence."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import get_args

from pdmd.errors import UserError
from pdmd.plan import DEFAULT_SHIFT, Regression
from pdmd.teachers.sources.model_files import read_student
from pdmd.teachers.sources.run_layout import CHECKPOINTS

from ...artefacts.faults import FAULTS
from ...metrics.common.diagnoses import ALIKE, BURNT, DECAYS, FAR, OFF_PROMPT, STILL, UNFINISHED, UNSTABLE
from ...metrics.table import gate_spec
from ...results.schema import Result, is_undistilled
from ...results.stored_user_metrics import gate_spec_in
from ...suites import MIXTURE, UNCONDITIONAL

HIGHEST_TRIED_SHIFT = 10.0


@dataclass(frozen=True)
class Training:
    """How a student was trained. `guidance` is its teacher's highest CFG weight, and `checkpoints` is the number
    of saved checkpoints. None stands for unknown, as for another program's samples, or if the run is not at hand."""

    method: str | None = None
    guidance: float | None = None
    checkpoints: int | None = None
    finished_rollouts: bool = False  # whether its critic learnt from them
    shift: float | None = None  # None also if the teacher's scheduler has fixed the steps
    t_shift: float = 1.0


def remedy(name: str, student: Result, most: int | None = None) -> str:
    """The diagnosis for a failed metric or artefact, and the first `most` things to try; empty if the name has none."""
    diagnosis = gate_spec_in(student, name).diagnosis or diagnosis_of(name)
    if not diagnosis:
        return ""
    if is_undistilled(student):
        return f"{diagnosis}: it is an undistilled baseline, so give it more steps, or distil it"
    candidates = _ways(student, training_of(student)).get(diagnosis)
    if candidates is None:  # the metric has a sentence of its own
        return diagnosis
    ways = [way for way, applies in candidates.items() if applies][:most]
    return f"{diagnosis}{': ' if ways else ''}{'; or '.join(ways)} (docs/symptoms.md)"


def diagnosis_of(name: str) -> str:
    """The diagnosis for a failed metric or artefact; empty if the name has none."""
    if diagnosis := gate_spec(name).diagnosis:
        return diagnosis
    return FAULTS[name].diagnosis if name in FAULTS else ""


def _ways(student: Result, training: Training) -> dict[str, dict[str, bool]]:
    """For each diagnosis, what to try in this order, and whether it applies to the student."""
    model, method = student.generation.get("model", {}), training.method
    is_by_pdmd = model.get("kind") == "student"  # its folder fixes its steps, and it is sampled without CFG
    has_prompts = student.suite not in (UNCONDITIONAL, MIXTURE)
    was_guided = has_prompts and (training.guidance is None or training.guidance > 1)
    may_have_earlier = training.checkpoints is None or training.checkpoints > 1
    than_now = "" if training.guidance is None else f" than {training.guidance:g}"
    more_fits = " (--set fits=N)" if method else ", if it has a critic"
    keeps_motion = method in ("phased", "trajectory")
    is_shifted = (training.shift or 1) > 1
    lower_guidance = {f"train with a lower guidance{than_now}": was_guided}
    more_steps = {"give it several steps, with --method phased": student.sampling.steps == 1}
    return {
        STILL: {
            f"use --method phased or trajectory in place of {method or 'another method'}": not keeps_motion,
            "keep sgts, and add --set fake_samples=finished": method == "sgts" and not training.finished_rollouts,
            "give it several steps, with --set steps=4": keeps_motion and student.sampling.steps == 1,
            **_higher_shift(training, student.sampling.steps),
            f"train with a higher guidance{than_now}": has_prompts and keeps_motion,
            "if you already use one of these two, train with a higher guidance": has_prompts and method is None,
        },
        ALIKE: {
            "use --method phased in place of sgts": method == "sgts",
            **lower_guidance,
            **more_steps,
            "use --method phased if you used sgts": method is None,
        },
        OFF_PROMPT: {
            "train on prompts like these": has_prompts,
            f"use --method sgts{'' if method else ' if you used another'}": has_prompts and method != "sgts",
        },
        UNFINISHED: {
            "check its steps and shift when sampling": not is_by_pdmd,
            "train longer, or with a higher lr": True,
            "if it is blurred, train with a lower shift and t_shift": method == "phased" and is_shifted,
        },
        BURNT: {
            "sample the student without guidance": not is_by_pdmd and student.sampling.guidance != 1,
            "take an earlier checkpoint": may_have_earlier,
            **lower_guidance,
        },
        UNSTABLE: {
            "take an earlier checkpoint": may_have_earlier,
            "train with half the lr": True,
            f"with more critic updates{more_fits}": method not in get_args(Regression),
        },
        DECAYS: {
            "if it generates chunk by chunk, train on its own rollouts of this length": not is_by_pdmd,
            "keep the first frames in its context (an attention sink)": not is_by_pdmd,
            "make clips no longer than those that it was trained on": True,
            "take an earlier checkpoint": is_by_pdmd and may_have_earlier,
        },
        FAR: {"train longer": True, "take another checkpoint": may_have_earlier},
    }


def _higher_shift(training: Training, steps: int | None) -> dict[str, bool]:
    """Phased DMD loses motion if `shift` or `t_shift` is too low for the latents (reports/paper/shift.md)."""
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
    """How a result's student was trained, read from the run folder that contains the student. The fields keep their
    defaults if the model is not a pdmd student, or if its run folder cannot be read from the working folder."""
    model = student.generation.get("model", {})
    if model.get("kind") != "student":
        return Training()
    from pdmd.train.run_config import read_config  # slow to import, and most comparisons have no run

    folder = Path(str(model.get("path")))
    try:
        config, _ = read_config(folder.parent, check_plan=False)
        recorded = read_student(folder).teacher.get("guidance")
    except UserError:
        return Training()
    weights = recorded if isinstance(recorded, list) else [recorded]
    guidance = max((weight for weight in weights if isinstance(weight, int | float)), default=None)
    checkpoints = len(list((folder.parent / CHECKPOINTS).glob("step-*")))
    shift = None if config.grid else config.shift
    return Training(config.method, guidance, checkpoints, config.fake_samples == "finished", shift, config.t_shift)
