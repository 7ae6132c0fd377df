"""Which stage of training each step belongs to: the warm start, if there is one, and then the plan's stages.

A stage is one phase, or all phases of an interleaved plan. Messages call it a phase.
"""

from __future__ import annotations

from itertools import accumulate, pairwise

from pdmd.config import Config

#: The number of the warm start among the stages. The plan's own stages count from 0.
WARM_START = -1


def stage_steps(config: Config) -> dict[int, range]:
    """The steps of each stage, in the order of training. A stage may have none."""
    ends = accumulate([config.warm_start, *config.stage_lengths], initial=0)
    return {stage: range(*steps) for stage, steps in enumerate(pairwise(ends), start=WARM_START)}


def stage_of(config: Config, step: int) -> tuple[int, int]:
    """The stage that a step belongs to, and the step at which that stage ends. Steps after the run's end belong to its
    last stage that has any."""
    step = min(step, config.generator_steps - 1)
    return next((stage, steps.stop) for stage, steps in stage_steps(config).items() if step in steps)


def first_step(config: Config, stage: int) -> int:
    """The step at which a stage starts."""
    return stage_steps(config)[stage].start


def stage_name(stage: int) -> str:
    """The name of a stage in messages, such as "phase 1"."""
    return "warm start" if stage == WARM_START else f"phase {stage + 1}"


def share_of_start(config: Config) -> float:
    """The share of the teacher's weights in the EMA at the end of a stage, where it is largest. After a warm start it
    is 0, since the EMA then starts from a student."""
    if config.warm_start:
        return 0.0
    return max(config.plan().ema ** length for length in config.stage_lengths if length)
