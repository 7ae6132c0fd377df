"""Decides which of a run's checkpoints stay on disk.

A checkpoint is "regular" if the settings ask for it: after every `checkpoint_every` updates, and at the end of a stage.
A run keeps its newest `keep` regular checkpoints. Any other checkpoint, such as a timed save or a save at a signal,
never displaces them. It stays while it is the newest checkpoint, or while the run has no more than `keep` in all.

A checkpoint records whether it is regular, because a resumed run may have another `checkpoint_every` or length.
"""

from __future__ import annotations

from collections.abc import Mapping

from pdmd.config import Config
from pdmd.train.schedule import stage_steps


def is_regular(config: Config, step: int) -> bool:
    """Return whether the settings ask for a checkpoint after this step."""
    ends_stage = any(step == steps.stop for steps in stage_steps(config).values())
    return step % config.checkpoint_every == 0 or ends_stage


def steps_to_keep(regular: Mapping[int, bool | None], keep: int, config: Config | None) -> set[int]:
    """Return the steps whose checkpoints stay. `regular` has what each step's checkpoint records.

    Up to version 0.14.0, a checkpoint recorded nothing (None), and always counted towards `keep`. It still counts, but
    it is the first to go unless today's `config` asks for it.
    """

    def priority(step: int) -> tuple[bool, int]:
        is_asked_for = regular[step] or config is None or is_regular(config, step)
        return is_asked_for, step

    if not regular:
        return set()
    counted = sorted((step for step in regular if regular[step] is not False), key=priority)
    others = sorted(regular.keys() - counted)
    by_priority = [*others, *counted]
    return {*by_priority[-keep:], max(regular)}
