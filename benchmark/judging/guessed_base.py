"""Refuses a base that pdmd has guessed if it looks like the faster model, because all verdicts would be reversed.

The base is "guessed" if no --base names it, so that base.py has chosen it.

Most models tell their NFE or their steps once they are loaded, so a benchmark checks its models before the first
sample. A user's function shows its speed only while it samples, so the results are checked too.
"""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any

from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_file import count

from ..results.saved import SavedResult
from ..results.schema import Result, is_undistilled
from ..samples.speed import rounded
from .teacher_results import nfe_of

#: A model counts as slower than another if it takes this many times as long.
CLEARLY_SLOWER = 1.5
#: Seconds for a sample by which a busy machine may slow one model and not the other.
TIMING_NOISE = 0.1


@dataclass(frozen=True)
class Pace:
    """What is known about the speed of the model with this `label`. A number that is not known is 0."""

    label: str
    nfe: int = 0
    steps: int = 0
    guidance: Any = None
    seconds: float = 0.0  # for one sample
    is_undistilled: bool = False

    @staticmethod
    def of_model(model: Any) -> Pace:
        identity = model.identity
        return Pace(
            model.name,
            nfe=getattr(model, "network_calls", None) or 0,
            steps=identity.get("steps") or 0,
            guidance=identity.get("guidance"),
            is_undistilled=bool(identity.get("untrained")),
        )

    @staticmethod
    def of_result(label: str, result: Result) -> Pace:
        return Pace(
            label,
            nfe=nfe_of(result),
            seconds=result.speed.unbatched().seconds if result.speed else 0.0,
            is_undistilled=is_undistilled(result),
        )


def check_guessed_base(base: Pace, others: Sequence[Pace]) -> None:
    """Raise UserError if the `base` looks faster than one of the models that would be judged against it."""
    # The slowest model comes first, because the error suggests it as the base.
    for other in sorted(others, key=attrgetter("nfe", "steps", "seconds"), reverse=True):
        evidence = _why_faster(base, other)
        if evidence and not other.is_undistilled:
            raise UserError(
                f"the base {base.label} looks like the faster model ({evidence}); keep it with --base "
                f"{shlex.quote(base.label)}, or else add --base {shlex.quote(other.label)}"
            )


def _why_faster(base: Pace, other: Pace) -> str:
    """Return the evidence that `base` is the faster model, or "". The first thing that is known of both decides."""
    if base.nfe and other.nfe:
        return f"{base.nfe} NFE against {other.nfe}" if base.nfe < other.nfe else ""
    if base.steps and other.steps:
        # With another guidance, the base alone may use CFG, which doubles its calls. It must be faster even then.
        most_calls = base.steps if base.guidance == other.guidance else 2 * base.steps
        return f"{count(base.steps, 'step')} against {other.steps}" if most_calls < other.steps else ""
    if base.seconds and other.seconds > max(CLEARLY_SLOWER * base.seconds, base.seconds + TIMING_NOISE):
        return f"{rounded(base.seconds)} s a sample against {rounded(other.seconds)}"
    return ""


def check_guessed_among(results: Mapping[str, SavedResult]) -> None:
    """Do what `check_guessed_base` does for results by label, the first of which is the base."""
    base, *others = (Pace.of_result(label, saved.result) for label, saved in results.items())
    check_guessed_base(base, others)
