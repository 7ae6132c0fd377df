"""Finds the settings that a diffusers pipeline has accepted and then not followed.

It compares them with the `Schedule` of a sample, which has the timesteps and the guidance that the network really got.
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
from pdmd.sample.settings_in_words import numbers_in_words
from pdmd.teachers.families.stock.arguments import guidance_argument
from pdmd.teachers.sources.sampling import EULER
from pdmd.teachers.sources.sampling_settings import SamplingSettings, effective_shift, uses_guidance

#: Sampling may end at a sigma up to this. Stable Diffusion's lowest in training is 0.029.
MAX_FINAL_SIGMA = 0.03


def differences(settings: SamplingSettings, schedule: Schedule, is_flow: bool) -> list[str]:
    """Return a message for each way in which the schedule differs from the settings.

    The caller puts the model's name in front of each message, as in "states 4 steps, but its pipeline takes only 3".
    """
    messages = [_timestep_difference(settings, schedule, is_flow), _guidance_difference(settings, schedule)]
    return [message for message in messages if message]


def _timestep_difference(settings: SamplingSettings, schedule: Schedule, is_flow: bool) -> str:
    """Describe the first way in which the timesteps miss the settings, or return "" if there is none.

    The checks are, in order: the stated timesteps or sigmas, noise that is left at the end, the number of steps, and
    the time shift.
    """
    stated, timesteps = settings.timesteps, schedule.timesteps
    if not stated and settings.sigmas and is_flow:
        stated = [TRAINING_TIMESTEPS * sigma for sigma in settings.sigmas]
    distinct = list(dict.fromkeys(timesteps))  # a solver of second order visits a timestep twice
    if stated and not (are_close(timesteps, stated) or are_close(distinct, stated)):
        advice = "try another --scheduler"
        return f"states the timesteps {listed(stated)}, but its network gets {listed(timesteps)}; {advice}"
    if settings.sigmas and not is_flow and settings.sigmas[-1] > MAX_FINAL_SIGMA:
        return f"stops at its last sigma, {settings.sigmas[-1]:g}, so noise remains; end the sigmas with 0"
    if len(timesteps) < settings.steps:
        return f"states {settings.steps} steps, but its pipeline takes only {len(timesteps)}"
    shift = effective_shift(vars(settings))
    if is_flow and shift and not follows_shift(distinct, settings.steps, shift):
        advice = f"state them with --timesteps, or use --scheduler {EULER}"
        return f"{missed_shift(timesteps, settings.steps, shift)}; {advice}"
    return ""


def _guidance_difference(settings: SamplingSettings, schedule: Schedule) -> str:
    """Describe CFG that nobody asked for, or a stated guidance that has no effect. Returns "" if all is well."""
    has_cfg = schedule.guidance == GuidanceKind.CFG
    if not uses_guidance(settings.guidance):
        return "states no guidance, but its pipeline takes several passes for a step" if has_cfg else ""
    # A guidance-distilled network takes a scale as an input, which comes from the pipeline's `guidance_scale`. In a
    # pipeline that also has `true_cfg_scale`, the stated guidance goes there instead, and so misses that input.
    sets_embedded_scale = guidance_argument(settings.requested.pipeline_class) == "guidance_scale"
    if has_cfg or (schedule.guidance == GuidanceKind.EMBEDDED and sets_embedded_scale):
        return ""
    return (
        f"states guidance {numbers_in_words(settings.guidance)}, which has no effect in its pipeline; use --guidance 1"
    )
