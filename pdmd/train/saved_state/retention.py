"""Decides which of a run's checkpoints stay on disk.

A checkpoint is "regular" if the settings ask for it: after every `checkpoint_every` updates, and at the end of a stage.
A run keeps its newest `keep` regular checkpoints. Any other checkpoint, such as a timed save or a save at a signal,
never displaces them. It stays while it is the newest checkpoint, or while the run has no more than `keep` in all.

A checkpoint records whether it is regular, because a resumed run may have another `checkpoint_every` or length.

A student can get worse as it trains, and the newest checkpoints hardly differ. So a run also keeps "snapshots": the
students of a few earlier checkpoints, without the critic and the optimisers.
"""

import math
from collections.abc import Mapping, Sequence

from pdmd.config import Config
from pdmd.train.schedule import stage_name, stage_steps

#: Of more checkpoints than this, the screen names only the first and the last few.
MAX_NAMED = 10
#: The name of a snapshot's folder, before its step, and the most snapshots that a run writes.
SNAPSHOT, MAX_SNAPSHOTS = "snapshot", 3


def is_regular(config: Config, step: int) -> bool:
    """Return whether the settings ask for a checkpoint after this step."""
    ends_stage = any(step == steps.stop for steps in stage_steps(config).values())
    return step % config.checkpoint_every == 0 or ends_stage


def snapshot_steps(config: Config) -> range:
    """Return the steps after which a run writes a snapshot; none with `keep` = 1, by which a user saves disk space.

    They are spread evenly over the regular checkpoints that the run will delete. Only the last stage counts, since an
    earlier student has not trained all its steps.
    """
    last_stage = [span for span in stage_steps(config).values() if span][-1]
    every = config.checkpoint_every
    before_the_end = range((last_stage.start // every + 1) * every, last_stage.stop, every)
    deleted = before_the_end[: 1 - config.keep]  # the checkpoint at the end counts towards `keep` too
    return deleted[:: math.ceil(len(deleted) / MAX_SNAPSHOTS) or 1]


def steps_to_keep(is_regular_by_step: Mapping[int, bool], keep: int) -> set[int]:
    """Return the steps whose checkpoints stay: the newest, and `keep` steps, with regular ones preferred."""
    by_priority = sorted(is_regular_by_step, key=lambda step: (is_regular_by_step[step], step))
    return {*by_priority[-keep:], max(by_priority)} if by_priority else set()


def kept_in_words(config: Config, steps: Sequence[int]) -> str:
    """Return a line such as "kept checkpoints: 3 (end of phase 1), 4, 6 (keep=3)". `steps` are in ascending order."""
    stage_ends = {span.stop: stage for stage, span in stage_steps(config).items() if span}
    names = []
    for step in steps:
        ends_early_stage = step in stage_ends and step < config.generator_steps
        names.append(f"{step} (end of {stage_name(stage_ends[step])})" if ends_early_stage else str(step))
    if len(names) > MAX_NAMED:
        names = [names[0], "...", *names[-3:]]
    return f"kept checkpoints: {', '.join(names)} (keep={config.keep})"
