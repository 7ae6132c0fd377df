"""Decides which of a model's transformers gets which LoRA file, and tells the user.

Wan2.2-A14B has a transformer for high noise and another for low noise. One rule holds for it as a teacher, as a
pipeline that is sampled, and for its students, whose experts each descend from one of the two transformers:

    one file       both transformers get it
    several files  they are pairs, so the transformers take them in turn: high, low, high, low

A file's name never changes where it goes. But a file that would go against its name or its header is refused.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Sequence
from pathlib import Path

from pdmd.errors import OptionError, UserError
from pdmd.io.console.once import log_once_per_command, warn_once_per_command
from pdmd.teachers.adapters.student_header import TRANSFORMERS, by_transformer, read_header
from pdmd.teachers.sources.lora_files import Loras, local_lora_file, short_name
from pdmd.teachers.sources.model_source import ModelSource

#: How messages and file names refer to the two transformers, in the order in which they take files.
EXPERTS = ("high", "low")


def receivers(files: Sequence[str], transformer_count: int, model_name: str) -> list[list[int]]:
    """Return the transformers that get each file, counted from 0. Raises UserError if a pair is incomplete.

    For two transformers, one file gives [[0, 1]], and four files give [[0], [1], [0], [1]].
    """
    if len(files) == 1:
        return [list(range(transformer_count))]
    if len(files) % transformer_count:
        count = "two" if transformer_count == len(EXPERTS) else transformer_count
        raise OptionError(
            f"{model_name} is based on {count} transformers and got {len(files)} LoRA files; give them in turn, "
            "beginning with the file for high noise, and repeat a file that is for every transformer"
        )
    return [[index % transformer_count] for index in range(len(files))]


def report_routing(source: ModelSource, loras: Loras, as_options: Callable[[Loras], list[str]]) -> None:
    """Say where the files go in a model that has two transformers, or descends from them.

    This is a warning if the two files of a pair may be unrelated. `as_options` spells the suggested files for the
    user's command. Raises UserError if a pair is incomplete, or if a file would go against its name or its header.
    """
    if not loras.files:
        return
    if any(map(is_file_of_expert, loras.files)) and all(map(local_lora_file, loras.files)):
        loras = Loras(*by_transformer(source, loras.files, loras.strength))  # their headers choose the transformers
    files = loras.files
    routes = list(zip(files, receivers(files, len(EXPERTS), source.name), strict=True))
    if len(files) == 1:
        if is_half_of_pair(files[0]):
            twice = shlex.join(as_options(Loras([files[0], files[0]])))
            raise OptionError(
                f"{files[0]} seems to be half of a pair, but both transformers of {source.name} would get it; give "
                f"both files, as HIGH, LOW, or if it is for both, give it twice: {twice} (docs/models.md)"
            )
        log_once_per_command(f"every expert of {source.name} gets {files[0]}")
        return
    _check_order(files)

    high = " + ".join(file for file, transformers in routes if 0 in transformers)
    low = " + ".join(file for file, transformers in routes if 1 in transformers)
    routing = f"{source.name} takes LoRAs in pairs: its high-noise expert gets {high}, and its low-noise expert {low}"
    order = []  # indices of files, in which both files of a doubtful pair stand twice
    for first in range(0, len(files), 2):
        second = first + 1
        is_meant = Path(files[first]) == Path(files[second]) or all(map(is_half_of_pair, files[first : second + 1]))
        order += [first, second] if is_meant else [first, first, second, second]
    if len(order) == len(files):
        log_once_per_command(routing)
        return
    strength = [loras.strengths[index] for index in order] if isinstance(loras.strength, Sequence) else loras.strength
    options = shlex.join(as_options(Loras([files[index] for index in order], strength)))
    warn_once_per_command(f"{routing}; to apply a file to every expert, give it twice: {options}")


def _check_order(files: Sequence[str]) -> None:
    """Raise UserError if a file of a pair is meant for the other transformer. A file that stands twice is for both."""
    for index, name in enumerate(files):
        expert, other_expert = EXPERTS[index % 2], EXPERTS[1 - index % 2]
        partner = files[index ^ 1]
        if _meant_for(name) == {other_expert} and Path(name) != Path(partner):
            raise OptionError(
                f"{name} is for {other_expert} noise, but would go into the transformer for {expert} noise; give the "
                "files as HIGH, LOW, HIGH, LOW, or rename a file whose name misleads"
            )


def _meant_for(name: str) -> set[str]:
    """Return the words of EXPERTS for the transformers that a LoRA's header or else its name speaks of."""
    file = local_lora_file(name)
    header = read_header(file) if file else None
    if header and header.base_transformer in TRANSFORMERS:
        return {EXPERTS[TRANSFORMERS.index(header.base_transformer)]}
    return experts_in_name(Path(name)) or experts_in_name(Path(short_name(name)))


def as_sampling_options(loras: Loras) -> list[str]:
    """Return the options of `pdmd sample` and `pdmd bench` for these files. A single strength needs no change."""
    options = []
    for file, strength in zip(loras.files, loras.strengths, strict=True):
        options += ["--lora", file]
        if isinstance(loras.strength, Sequence):
            options += ["--lora-strength", f"{strength:g}"]
    return options


def as_training_options(loras: Loras) -> list[str]:
    return ["--set", f"teacher_lora={','.join(loras.files)}"]


def is_half_of_pair(name: str) -> bool:
    """Return whether a LoRA is named for one transformer, or is one of the experts of a pdmd student."""
    return is_file_of_expert(name) or len(_meant_for(name)) == 1


def experts_in_name(file: Path) -> set[str]:
    """Return the words of EXPERTS in a file's name, as in dance_HIGH.safetensors or dance-lownoise.safetensors."""
    return set(re.findall(r"(?<![a-z])(high|low)(?:noise)?(?![a-z])", file.name.lower()))


def is_file_of_expert(name: str) -> bool:
    """Return whether pdmd wrote a LoRA, as one of a student's experts."""
    file = local_lora_file(name)
    try:
        return bool(file and read_header(file))
    except UserError:  # it has pdmd's header, although that is damaged
        return True
