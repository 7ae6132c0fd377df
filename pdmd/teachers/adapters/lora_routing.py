"""Decides which of a model's transformers gets which LoRA file, and tells the user.

Wan2.2-A14B has a transformer for high noise and another for low noise. One rule holds for it as a teacher, as a
pipeline that is sampled, and for its students, whose experts each descend from one of the two transformers:

    one file       both transformers get it
    several files  they are pairs, so the transformers take them in turn: high, low, high, low

A file's name never changes where it goes. But a file that would go against its name or its header is refused.
"""

import re
import shlex
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from pdmd.errors import OptionError, UserError
from pdmd.io.console.once import log_once_per_command, warn_once_per_command
from pdmd.teachers.adapters.student_header import TRANSFORMERS, by_transformer, read_header
from pdmd.teachers.sources.lora_files import GENERAL_NAME, Loras, as_on_hub, local_lora_file
from pdmd.teachers.sources.model_source import ModelSource

#: How messages and file names refer to the two transformers, in the order in which they take files.
EXPERTS = ("high", "low")
#: The place between two words in CamelCase.
CAMEL_CASE = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
#: "high" or "low" as a label, as in dance_high or dance_low_v2. Before another word, as in high_heels, it describes
#: what the LoRA shows. It may do so at the end too, as in sky_high, so a label alone proves nothing.
LABEL = re.compile(r"(?<![a-z])(high|low)(?![a-z])(?![-_ ]+(?!lora)[a-z]{2,}(?![a-z0-9]))")
#: The name that a trainer gives a checkpoint within the folder of a LoRA.
CHECKPOINT_NAME = re.compile(r"(checkpoint|epoch|step)[-_]?\d+")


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
                f"both files, as HIGH, LOW, or if it is for both, give it twice: {twice} (docs/evaluate.md)"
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
        are_halves = is_half_of_pair(files[first], files[second]) and is_half_of_pair(files[second], files[first])
        is_meant = are_halves or Path(files[first]) == Path(files[second])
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
        if Path(name) != Path(partner) and _meant_for(name, partner) == {other_expert}:
            raise OptionError(
                f"{name} is for {other_expert} noise, but would go into the transformer for {expert} noise; give the "
                "files as HIGH, LOW, HIGH, LOW, or rename a file whose name misleads"
            )


def _meant_for(name: str, partner: str | None) -> set[str]:
    """Return the words of EXPERTS for the transformers that a LoRA's header or else its path speaks of.

    `partner` is the other file of its pair. A folder that holds both files says nothing about either.
    """
    file = local_lora_file(name)
    header = read_header(file) if file else None
    if header and header.base_transformer in TRANSFORMERS:
        return {EXPERTS[TRANSFORMERS.index(header.base_transformer)]}
    path = as_on_hub(Path(name).absolute())
    if partner is None:
        return _experts_in_own_name(_naming_part(path))
    partners_path = as_on_hub(Path(partner).absolute())
    own_folders = [folder for folder in path.parents if folder not in partners_path.parents]
    named, partners_named = _naming_part(path), _naming_part(partners_path)
    return (
        _experts_in_only_difference(path, partners_path)
        or (_experts_in_own_name(named, partners_named) if named in (path, *own_folders) else set())
        or _noise_levels_in("/".join(folder.name for folder in own_folders))
    )


def _experts_in_only_difference(path: Path, partner: Path) -> set[str]:
    """Return a file's word of EXPERTS, if that word or its first letter is all that tells it from its partner.

    Numbers do not count, so dance-H-e40 beside dance-L-e35 gives {"high"}.
    """
    words = Counter(re.findall("[a-z]+", _spaced(str(path))))
    partners_words = Counter(re.findall("[a-z]+", _spaced(str(partner))))
    difference = set(words - partners_words), set(partners_words - words)
    for expert, other_expert in EXPERTS, EXPERTS[::-1]:
        if difference in (({expert}, {other_expert}), ({expert[0]}, {other_expert[0]})):
            return {expert}
    return set()


def _naming_part(path: Path) -> Path:
    """Return the file or the folder that names a LoRA. For dance_low/epoch40/adapter_model, that is dance_low."""
    for part in path, *path.parents:
        stem = part.name.removesuffix(".safetensors")
        if _noise_levels_in(stem) or not (GENERAL_NAME.fullmatch(stem) or CHECKPOINT_NAME.fullmatch(stem)):
            return part
    return path


def _experts_in_own_name(path: Path, partner: Path | None = None) -> set[str]:
    """Return the words of EXPERTS in the name of a file or a folder.

    A mere label counts if the `partner` has the other label, or if a twin with the other label lies in the same folder.
    """
    if levels := _noise_levels_in(path.name):
        return levels
    labels = _labels_in(path)
    if partner and _labels_in(partner) == set(EXPERTS) - labels:
        return labels
    has_twin = any(_experts_in_only_difference(path, other) for other in path.parent.glob("*"))
    return labels if has_twin else set()


def _labels_in(path: Path) -> set[str]:
    return set(LABEL.findall(path.name.removesuffix(".safetensors").lower()))


def _noise_levels_in(text: str) -> set[str]:
    """Return the words of EXPERTS that clearly mean a noise level, as in DanceLowNoise or dance_LN, not LowPoly."""
    spaced, experts = _spaced(text), set()
    for expert in EXPERTS:
        if re.search(rf"(?<![a-z]){expert}[-_ ]*noise|(?<![a-z0-9]){expert[0]}n(?![a-z0-9])", spaced):
            experts.add(expert)
    return experts


def _spaced(text: str) -> str:
    """Return a text in lower case, with spaces between the words of CamelCase."""
    return CAMEL_CASE.sub(" ", text).lower()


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


def is_half_of_pair(name: str, partner: str | None = None) -> bool:
    """Return whether a LoRA is named for one transformer, or is one of the experts of a pdmd student."""
    return is_file_of_expert(name) or len(_meant_for(name, partner)) == 1


def is_file_of_expert(name: str) -> bool:
    """Return whether pdmd wrote a LoRA, as one of a student's experts."""
    file = local_lora_file(name)
    try:
        return bool(file and read_header(file))
    except UserError:  # it has pdmd's header, although that is damaged
        return True
