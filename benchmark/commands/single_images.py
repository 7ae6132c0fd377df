"""Warns before `pdmd bench` samples single images from a student that has learnt only clips."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError, warn

from ..suites import DIVERSITY

if TYPE_CHECKING:
    from pdmd.teachers.sources.model_source import ModelSource

    from ..running.request import Request


def warn_of_single_images(requests: Sequence[Request], sources: Sequence[ModelSource]) -> None:
    """Name --clips if a suite of images is about to sample a video student that was not trained on images."""
    from pdmd.domains import domain_of  # imports numpy, which `pdmd --help` does not wait for

    of_images = [request for request in requests if request.suite.frames == 1]
    if not of_images or of_images[0].shard.rank > 0:
        return
    students = [model for model in of_images[0].models if model.identity.get("kind") == "student"]
    if not any(model.frames > 1 for model in students):
        return
    # A student that has left its run has no record. Only the recipes of the built-in worlds train on images by default.
    is_likely_without_record = not all(domain_of(model.domain).is_world for model in students)
    for source in filter(_is_student, sources):
        only_clips = _learnt_only_clips(source)
        if only_clips:
            problem = f"{source.name} was trained only on clips"
        elif only_clips is None and is_likely_without_record:
            problem = f"{source.name} was trained only on clips, unless its run set image_every"
        else:
            continue
        suites = " and suite ".join(request.suite.name for request in of_images)
        advice = "add --clips" if len(requests) == 1 and suites == DIVERSITY.name else "use --suite diversity --clips"
        warn(f"{problem}, but suite {suites} will judge its single images; to compare its clips, {advice}")
        return


def _is_student(source: ModelSource) -> bool:
    return bool(source.student) or _identity_in_memory(source).get("kind") == "student"


def _identity_in_memory(source: ModelSource) -> dict[str, object]:
    """Return the identity of a loaded model that was passed to `pdmd.bench`, and {} for any other source."""
    return getattr(getattr(source, "model", None), "identity", {})


def _learnt_only_clips(source: ModelSource) -> bool | None:
    """Return whether a video student's run had no updates on single images, or None if the run cannot be found."""
    from pdmd.run_record.run_config import read_config
    from pdmd.train.students.origin import run_of

    run = run_of(source) if source.student else Path(str(_identity_in_memory(source).get("path"))).parent
    if run is None:
        return None
    try:
        config, _ = read_config(run, check_plan=False)
    except UserError:  # the student can be sampled without its run
        return None
    return config.image_every == 0 and config.frames != 1
