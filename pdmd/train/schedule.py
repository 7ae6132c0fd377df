"""Which stage of training each step belongs to: the warm start, if there is one, and then the plan's stages.

A stage is one phase, or all phases of an interleaved plan. Messages call it a phase.
"""

from __future__ import annotations

from pdmd.config import Config
from pdmd.plan import WARM_START, stage_at, training_schedule


def stage_steps(config: Config) -> dict[int, range]:
    """The steps of each stage, in the order of training. A stage may have none."""
    return training_schedule(config.plan(), config.stage_lengths)


def stage_of(config: Config, step: int) -> tuple[int, int]:
    """The stage that a step belongs to, and the step at which that stage ends. Steps after the run's end belong to its
    last stage that has any."""
    schedule = stage_steps(config)
    stage = stage_at(schedule, step)
    return stage, schedule[stage].stop


def stage_name(stage: int) -> str:
    """The name of a stage in messages, such as "phase 1"."""
    return "warm start" if stage == WARM_START else f"phase {stage + 1}"


def share_of_start(config: Config) -> float:
    """The share of the teacher's weights in the EMA at the end of a stage, where it is largest. After a warm start it
    is 0, since the EMA then starts from a student."""
    if config.warm_start:
        return 0.0
    decay = config.plan().ema
    return max(decay**length for length in config.stage_lengths if length)
