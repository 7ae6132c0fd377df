"""Finds the settings that a diffusers pipeline has accepted and then not followed.

After its first sample, `PipelineModel` passes in two things. The `SamplingRecord` has the settings that were asked for.
The `Schedule` has the timesteps and the kind of guidance that the network really got. `is_flow` says whether the model
is a flow-matching model.
"""

from __future__ import annotations

from pdmd.sample.schedule import (
    TRAINING_TIMESTEPS,
    GuidanceKind,
    Schedule,
    are_close,
    follows_shift,
    listed,
    missed_shift,
)
from pdmd.teachers.families.stock.arguments import guidance_argument
from pdmd.teachers.sources.sampling import EULER
from pdmd.teachers.sources.sampling_record import SamplingRecord, numbers_in_words, uses_guidance

#: Sampling may end at a sigma up to this. Stable Diffusion's lowest in training is 0.029.
MAX_FINAL_SIGMA = 0.03


def differences(record: SamplingRecord, schedule: Schedule, is_flow: bool) -> list[str]:
    """Return a message for each way in which the schedule differs from the record, whose defaults must be filled in.

    The caller puts the model's name in front of each message, as in "states 4 steps, but its pipeline takes only 3".
    """
    messages = [_timestep_difference(record, schedule, is_flow), _guidance_difference(record, schedule)]
    return [message for message in messages if message]


def _timestep_difference(record: SamplingRecord, schedule: Schedule, is_flow: bool) -> str:
    """Describe the first way in which the timesteps miss the settings, or return "" if there is none.

    The checks are, in order: the stated timesteps or sigmas, noise that is left at the end, the number of steps, and
    the time shift.
    """
    assert record.steps
    stated, timesteps = record.timesteps, schedule.timesteps
    if not stated and record.sigmas and is_flow:
        stated = [TRAINING_TIMESTEPS * sigma for sigma in record.sigmas]
    distinct = list(dict.fromkeys(timesteps))  # a solver of second order visits a timestep twice
    if stated and not (are_close(timesteps, stated) or are_close(distinct, stated)):
        advice = "try another --scheduler"
        return f"states the timesteps {listed(stated)}, but its network gets {listed(timesteps)}; {advice}"
    if record.sigmas and not is_flow and record.sigmas[-1] > MAX_FINAL_SIGMA:
        return f"stops at its last sigma, {record.sigmas[-1]:g}, so noise remains; end the sigmas with 0"
    if len(timesteps) < record.steps:
        return f"states {record.steps} steps, but its pipeline takes only {len(timesteps)}"
    shift = record.effective_shift
    if is_flow and shift and not follows_shift(distinct, record.steps, shift):
        advice = f"state them with --timesteps, or use --scheduler {EULER}"
        return f"{missed_shift(timesteps, record.steps, shift)}; {advice}"
    return ""


def _guidance_difference(record: SamplingRecord, schedule: Schedule) -> str:
    """Describe CFG that nobody asked for, or a stated guidance that has no effect. Returns "" if all is well."""
    assert record.guidance is not None
    has_cfg = schedule.guidance == GuidanceKind.CFG
    if not uses_guidance(record.guidance):
        return "states no guidance, but its pipeline takes several passes for a step" if has_cfg else ""
    # A guidance-distilled network takes a scale as an input, which comes from the pipeline's `guidance_scale`. In a
    # pipeline that also has `true_cfg_scale`, the stated guidance goes there instead, and so misses that input.
    sets_embedded_scale = guidance_argument(record.pipeline_class) == "guidance_scale"
    if has_cfg or (schedule.guidance == GuidanceKind.EMBEDDED and sets_embedded_scale):
        return ""
    return f"states guidance {numbers_in_words(record.guidance)}, which has no effect in its pipeline; use --guidance 1"
