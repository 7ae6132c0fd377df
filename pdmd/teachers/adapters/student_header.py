"""Reads the header that pdmd writes into the LoRA files of its students, and puts such files in the right order.

A student has one LoRA file for each "expert", a network that takes some of its steps. Users may pass these files on
their own and in any order, as in `--lora expert_2.safetensors --lora expert_1.safetensors`. So each file's header says
which steps it takes, and which transformer of the base model it belongs to. `by_steps` and `by_transformer` sort by
these two.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.checksums import cached_sha256
from pdmd.io.files import parse_json
from pdmd.io.strict import read
from pdmd.teachers.sources.lora_files import Strength, lora_file
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.recorded_loras import RecordedLoras

#: The parts of a pipeline with two transformers, such as Wan2.2 A14B, in the order in which they take LoRA files.
TRANSFORMERS = ("transformer", "transformer_2")


@dataclass(frozen=True)
class Header:
    """What an expert's LoRA file says about its student.

    grid                  the N + 1 noise levels of the student's N steps
    boundaries            the noise levels between the student's experts; empty if it has only one
    steps_of_this_expert  the steps that this file's expert makes, counted from 0
    base_transformer      the part of the base pipeline that the file applies to, such as "transformer_2"
    teacher_loras         the sha256 of each LoRA that was merged into the teacher, which the student's files include
    """

    grid: list[float]
    boundaries: list[float]
    steps_of_this_expert: list[int]
    base_transformer: str
    teacher_loras: list[str] = field(default_factory=list)


def read_header(file: Path) -> Header | None:
    """Return a LoRA file's header; None if pdmd did not write the file. Raises UserError if the header is damaged."""
    from safetensors import SafetensorError, safe_open  # a comparison of folders works without it

    try:
        with safe_open(file, "np") as opened:
            text = (opened.metadata() or {}).get("pdmd")
    except OSError, SafetensorError:  # an unreadable file is reported later, when it is merged into the model
        return None
    if text is None:
        return None
    try:
        content = parse_json(text)
        header = read(Header, {key: content[key] for key in Header.__dataclass_fields__ if key in content}, str(file))
        if len(header.grid) < 2 or header.grid != sorted(set(header.grid), reverse=True):
            raise ValueError("its noise levels do not fall")
    except (ValueError, KeyError, TypeError, UserError) as error:
        advice = "export the student again, with --format lora"
        raise UserError(f"{file}: pdmd's header in it is damaged; {advice}") from error
    return header


def distilled_with(lora: Path, source: ModelSource, files: Sequence[Path]) -> str | None:
    """Return the name of the model, or of one of the LoRA `files` for it, that includes `lora`; None if none does."""
    model = source.without_alias
    recorded = RecordedLoras.of(model.student.teacher) if model.student else None
    if recorded and cached_sha256(lora) in recorded.checksums:
        return model.name
    for file in files:
        header = read_header(file)
        if header and header.teacher_loras and cached_sha256(lora) in header.teacher_loras:
            return str(file)
    return None


def by_transformer(source: ModelSource, loras: Sequence[str], strength: Strength) -> tuple[list[str], Strength]:
    """Return the LoRAs and their strengths, reordered so that each file of a student reaches the right transformer.

    A model with two transformers takes LoRA files in turn: the first file goes into `transformer`, the second into
    `transformer_2`, the third into `transformer` again. For a model with one transformer, the order stays.
    """
    if not loras or TRANSFORMERS[1] not in source.pipeline.files.parts:
        return list(loras), strength
    has_all_strengths = not isinstance(strength, Sequence) or len(strength) == len(loras)
    if len(loras) % 2 or not has_all_strengths:  # a mistake, which is reported later, when the files are merged
        return list(loras), strength
    order = _alternating_order(loras)
    if isinstance(strength, Sequence):
        strength = [strength[index] for index in order]
    return [loras[index] for index in order], strength


def _alternating_order(loras: Sequence[str]) -> list[int]:
    """Return the indices of the LoRAs in a new order. Its even places are for `transformer`, the odd for the other.

    A student's file gets a place of the transformer that its header names, and keeps its present place if it can. The
    other files fill the remaining places in their order. For example, a file for `transformer_2` that is followed by a
    file without a header gives [1, 0].
    """
    headers = [read_header(lora_file(name)) for name in loras]
    places = range(len(loras))
    index_at_place: dict[int, int] = {}
    for index, header in enumerate(headers):
        if header is None or not header.base_transformer:
            continue
        transformer = header.base_transformer
        free = [place for place in places if TRANSFORMERS[place % 2] == transformer and place not in index_at_place]
        if index in free:
            index_at_place[index] = index
        elif free:
            index_at_place[free[0]] = index
    unplaced = [index for index in range(len(loras)) if index not in index_at_place.values()]
    for place in places:
        if place not in index_at_place:
            index_at_place[place] = unplaced.pop(0)
    return [index_at_place[place] for place in places]


def by_steps(files: Sequence[str]) -> list[str]:
    """Return a student's files in the order of their steps. If pdmd did not write all of them, their order stays."""
    steps_of_file = {}
    for file in files:
        if header := read_header(Path(file)):
            steps_of_file[file] = header.steps_of_this_expert
    if not all(file in steps_of_file for file in files):
        return list(files)
    return sorted(files, key=lambda file: steps_of_file[file])
