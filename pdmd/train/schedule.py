"""Says which stage of training each step of a run belongs to.

The warm start comes first, and has the number WARM_START. The other stages count from 0. Messages call a stage a phase.
"""

from pdmd.config import Config
from pdmd.plan import WARM_START, stage_at, training_schedule


def stage_steps(config: Config) -> dict[int, range]:
    """Return each stage's range of steps, in the order of training. Steps count from 0. A range may be empty."""
    return training_schedule(config.plan(), config.stage_lengths)


def stage_of(config: Config, step: int) -> tuple[int, int]:
    """Return the stage that a step belongs to, and the step at which that stage ends.

    A step after the run's end belongs to the last stage that has any steps.
    """
    schedule = stage_steps(config)
    stage = stage_at(schedule, step)
    return stage, schedule[stage].stop


def stage_name(stage: int) -> str:
    """Return the name of a stage in messages, such as "phase 1" for stage 0."""
    return "warm start" if stage == WARM_START else f"phase {stage + 1}"
