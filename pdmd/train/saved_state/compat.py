"""Keeps the checkpoints and run folders of earlier pdmd versions usable.

In earlier versions, a run in one process wrote each checkpoint as a single file, step-N.pt, with its checksum in
step-N.json. Today's checkpoints are folders.

A run that an earlier version began keeps that version's time shift, and gets warnings about mistakes that have been
corrected since.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.plan import by_expert, expert_at
from pdmd.run import Run
from pdmd.teachers import PIPELINE
from pdmd.teachers.adapters.student_header import by_transformer
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.published import CLIP
from pdmd.trainees import Trainee

#: Only checkpoint folders of version 1 have this file. It is pickled, so it is never read.
PICKLED_METADATA = ".metadata"
#: The key of each optimiser in a single-file checkpoint, by its name in today's checkpoints.
OPTIMIZER_KEYS = {"expert": "expert", "fake": "fake_optimizer"}


def checksum_file(checkpoint: Path) -> Path:
    """Return the file with the checksum of a single-file checkpoint. That file was written after the checkpoint."""
    return checkpoint.with_suffix(".json")


def is_intact(checkpoint: Path) -> bool:
    """Return whether a single-file checkpoint matches its checksum."""
    try:
        return bool(json.loads(checksum_file(checkpoint).read_bytes())["sha256"] == sha256(checkpoint))
    except (OSError, ValueError, KeyError, TypeError):
        return False


def remove(checkpoint: Path) -> None:
    """Delete a single-file checkpoint. Its checksum goes first, so that it no longer counts as complete."""
    checksum_file(checkpoint).unlink(missing_ok=True)
    checkpoint.unlink(missing_ok=True)


def read(checkpoint: Path) -> dict[str, Any]:
    """Return the content of a single-file checkpoint. Its tensors are memory-mapped."""
    return torch.load(checkpoint, map_location="cpu", weights_only=True, mmap=True)


def tensors_in(content: Mapping[str, Any], trainees: Mapping[str, Trainee]) -> dict[str, Tensor]:
    """Return the tensors in the `content` of a single-file checkpoint, under their names in today's checkpoints.

    The result includes the optimiser moments of the `trainees`.
    """
    groups = {f"experts.{k}": tensors for k, tensors in enumerate(content["experts"])}
    groups["fake"] = content["fake"]
    groups["average"] = content["average"] or {}
    for role, trainee in trainees.items():
        moments = content[OPTIMIZER_KEYS[role]]["state"]
        names = [name for name, _ in trainee.net.named_parameters()]  # torch saves moments by a parameter's index
        groups |= {f"optimizers.{role}.{names[i]}": x for i, x in moments.items()}
    return flat_tensors(groups)


def flat_tensors(groups: Mapping[str, Mapping[str, Tensor]]) -> dict[str, Tensor]:
    """Return the tensors of all groups in one dict, under the names GROUP.NAME that today's checkpoints use."""
    flat = {}
    for group, tensors in groups.items():
        for name, x in tensors.items():
            flat[f"{group}.{name}"] = x
    return flat


def check_not_pickled(checkpoint: Path) -> None:
    """Raise UserError for a checkpoint folder of version 1, which cannot be read without unpickling."""
    if (checkpoint / PICKLED_METADATA).exists():
        advice = "resume the run with commit 151c83d in one process, then press Ctrl-C; this pdmd continues from there"
        raise UserError(f"checkpoint {checkpoint} was made by many processes of an older pdmd; {advice}")


def keep_shift(teacher: Any) -> None:
    """Give the teacher the time shift that Wan had at every size in earlier versions, for a run that began with it."""
    if teacher.kind == PIPELINE:
        # That is the shift of Wan's default size, 480 x 832, which CLIP (the settings for a video clip) holds.
        teacher.set_shift_for(CLIP.height, CLIP.width)


def first_expert_warning(run: Run, bounds: Sequence[float]) -> str:
    """Return a warning if an earlier version started this run's student from the wrong expert; otherwise "".

    The student's first network should start as a copy of the high-noise expert. Up to version 0.6, that was only
    certain if its first step began at exactly t = 1. Otherwise the noise level in the middle of its steps decided.
    """
    first = by_expert(run.config.plan().phases)[0]
    middle_level = max((first.start + first.end) / 2, first.floor)
    took_low_noise = first.start != 1 and expert_at(middle_level, bounds) > 0
    is_up_to_0_6 = re.match(r"0\.[1-6]\.", str(run.content.get("pdmd")))
    if not (took_low_noise and is_up_to_0_6):
        return ""
    return (
        "begun with an older pdmd, which started the student from the teacher's low-noise expert, where the high-noise "
        "expert is now used; start the run again with another --out"
    )


def correction_warnings(run: Run, teacher: ModelSource | None = None) -> list[str]:
    """Return warnings for a resumed run that an earlier version began with formulas or weights that were wrong.

    Such a version is recognised by the keys that the run's config.json lacks.
    """
    if not run.begun_with:  # the run has not begun yet
        return []
    config = run.config
    warnings = []
    from_first_release = "threads" not in run.begun_with
    if from_first_release and (config.plan().target == "x0" or config.t_shift != 1):
        warnings.append(
            "begun with an older pdmd, whose formulas for method tdm, target x0 and t_shift were corrected: the run "
            "continues with the new formulas; to use them from the first step, start it again with another --out"
        )

    merged_only_linear_layers = "started_in" not in run.content
    if config.lora_files and merged_only_linear_layers:
        from pdmd.teachers.adapters.fine_tune import is_plain  # loads diffusers

        for file in config.lora_files:
            if not is_plain(Path(file)):
                warnings.append(
                    f"begun with an older pdmd, which left out what {file} changes besides linear layers, such as "
                    "norms: the run continues with the whole file; to use it from the first step, start it again with "
                    "another --out"
                )

    if run.has_earlier_rules and teacher:  # begun by version 0.5.0 or earlier
        files_in_right_order, _ = by_transformer(teacher, config.lora_files, strength=1.0)
        if files_in_right_order != config.lora_files:
            warnings.append(
                "begun with an older pdmd, which merged the files of teacher_lora into the wrong transformers: the run "
                "continues with the right ones; to use them from the first step, start it again with another --out"
            )
    return warnings
