"""Lets a run continue after any sample: which files of a folder are still valid, and the manifests that list them.

manifest-K.jsonl    while rank K works: a line for each sample whose file is complete
manifest.jsonl      all samples; written before the first is generated and after the last
others.jsonl        samples that this run does not ask for: a run of fewer prompts does not lose the rest
earlier/            what other models of this name have left
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import UserError
from pdmd.io.checksums import digest
from pdmd.io.files import PART, parse_json, without_path, write_text
from pdmd.media import read_video
from pdmd.prompt_files.prompt_set import Prompt
from pdmd.teachers.interface import CONFIGURATION

from ..samples.manifest import Sample, is_file, line, read_manifest
from .earlier import RECORD, make_room, recorded_schedule, warn_of_other_libraries
from .generation import Generation, write_record
from .shard import Shard

#: The mean difference in grey levels that `look_alike` allows, because another kernel rounds differently.
MAX_REDRAW_DIFFERENCE = 4
MANIFEST_SHARDS, OTHER_SAMPLES = "manifest-[0-9]*.jsonl", "others.jsonl"


def resume_on_all_ranks(
    generation: Generation,
    out: Path,
    wanted: Mapping[str, tuple[Prompt, int]],
    shard: Shard,
    check_old: Callable[[dict[str, Sample]], None] | None,
) -> dict[str, Sample]:
    """The `wanted` samples that a folder already holds, by their identities. Rank 0 prepares the folder and passes its
    old samples to `check_old`, while the other ranks wait."""
    if shard.rank == 0:
        old = resume(generation, out, wanted)
        if old and check_old:
            check_old(old)
    shard.wait()
    if shard.rank > 0:
        check_same_model(generation, out, shard.rank)
    return {str(sample.identity): sample for sample in read_manifest(out / "manifest.jsonl")}


def resume(generation: Generation, out: Path, wanted: Mapping[str, tuple[Prompt, int]]) -> dict[str, Sample]:
    """Prepare a folder for the `wanted` samples, and return the intact samples that it already holds, by identity.
    Another model's samples are moved aside. Only rank 0 calls this."""
    _adopt_earlier_samples(generation, out, wanted)
    record = generation.record()
    if not any(sample.identity in wanted for sample in _listed_samples(out)):
        make_room(out, record)
    write_record(out, record | recorded_schedule(out, record))
    for half_written in (out / "media").glob(PART):
        half_written.unlink()
    old = merge_manifests(out, wanted, lambda row: is_file(out, row.file) and digest(out / row.file) == row.sha256)
    if old:
        warn_of_other_libraries(out)
    return old


def note_finished(out: Path, sample: Sample, rank: int) -> None:
    """Add a sample whose file is complete to this rank's manifest."""
    path = out / f"manifest-{rank}.jsonl"
    try:
        with path.open("a", encoding="utf-8") as f:
            f.write(line(sample))
            f.flush()
            os.fsync(f.fileno())
    except OSError as error:
        raise UserError(f"cannot write {path}: {error.strerror or error}") from error


def finish_on_all_ranks(
    out: Path, wanted: Mapping[str, tuple[Prompt, int]], shard: Shard, own_samples: dict[str, Sample]
) -> dict[str, Sample]:
    """Wait for all ranks. Rank 0 then writes the manifest and returns all samples, and any other rank returns its
    `own_samples`. Raises UserError if a `wanted` sample is missing."""
    shard.wait()
    if shard.rank > 0:
        return own_samples
    samples = merge_manifests(out, wanted)
    for key, (prompt, seed) in wanted.items():
        if key not in samples:
            raise UserError(f"{out} lacks sample {prompt.id}-{seed}: the processes do not share one folder")
    return samples


def merge_manifests(
    out: Path, wanted: Mapping[str, object], is_intact: Callable[[Sample], bool] = lambda sample: True
) -> dict[str, Sample]:
    """Merge the manifest and its shards into manifest.jsonl, and return the intact samples with the `wanted`
    identities, in that order.

    All other samples move to others.jsonl until a run asks for them, unless a wanted sample has taken their file. A
    killed run may have left any of these files, with an unfinished last line.
    """
    manifest, others, shards = out / "manifest.jsonl", out / OTHER_SAMPLES, sorted(out.glob(MANIFEST_SHARDS))
    files = [path for path in (others, manifest, *shards) if path.is_file()]
    rows = (sample for path in files for sample in read_manifest(path, torn_tail=True))
    known = {sample.identity: sample for sample in rows if sample.identity}
    samples = {key: known[key] for key in wanted if key in known and is_intact(known[key])}
    written = {sample.file for sample in samples.values()}
    rest = {sample.file: sample for key, sample in known.items() if key not in wanted and sample.file not in written}
    if rest or others.is_file():
        write_text(others, "".join(map(line, rest.values())))
    write_text(manifest, "".join(map(line, samples.values())))
    for shard in shards:
        shard.unlink()
    return samples


def check_same_model(generation: Generation, out: Path, rank: int) -> None:
    """Raises UserError unless this rank has the model that rank 0 has recorded. Rank 0 would reject its samples."""
    record = out / RECORD
    if not record.is_file():
        raise UserError(f"rank {rank} does not see {record}: the processes do not share one folder")
    recorded = parse_json(record.read_bytes())["model"]
    identity = parse_json(json.dumps(without_path(generation.model.identity)))  # tuples become lists, as in the file
    for key, value in identity.items():
        if recorded.get(key) != value:
            raise UserError(
                f"rank {rank} has another {generation.model.name} than rank 0: its {key} differs; give all processes "
                "the same files, and the same versions of libraries"
            )


def look_alike(file: Path, other: Path) -> bool:
    a, b = read_video(file).frames, read_video(other).frames
    return a.shape == b.shape and (np.maximum(a, b) - np.minimum(a, b)).mean() <= MAX_REDRAW_DIFFERENCE


def _adopt_earlier_samples(generation: Generation, out: Path, wanted: Mapping[str, tuple[Prompt, int]]) -> None:
    """Update the identities of samples from earlier versions of pdmd, which hashed other model files or left out the
    model's configuration. The samples are adopted only if they have the size and length that the model makes now."""
    model: Any = generation.model
    samples = _listed_samples(out)
    was_released = CONFIGURATION in model.identity and hasattr(model, "earlier_identities")
    if not was_released or all(sample.identity in wanted for sample in samples):
        return
    now_called = {}
    for keys in ({}, *model.earlier_identities()):
        identity = model.identity | keys
        without_configuration = {key: value for key, value in identity.items() if key != CONFIGURATION}
        for now, (prompt, seed) in wanted.items():
            now_called[generation.identity(prompt, seed, identity)] = now
            now_called[generation.identity(prompt, seed, without_configuration)] = now
    earlier = [sample for sample in samples if sample.identity in now_called]
    if not earlier:
        return
    try:
        if read_video(out / earlier[0].file).frames.shape[:3] != _shape(generation):
            return
    except UserError:  # it is made again
        return
    adopted = [replace(sample, identity=now_called.get(str(sample.identity), sample.identity)) for sample in samples]
    write_text(out / "manifest.jsonl", "".join(map(line, adopted)))


def _listed_samples(out: Path) -> list[Sample]:
    manifest = out / "manifest.jsonl"
    return read_manifest(manifest, torn_tail=True) if manifest.is_file() else []


def _shape(generation: Generation) -> tuple[int, ...]:
    """The frames, height and width of the samples of one of pdmd's own models."""
    model: Any = generation.model
    return generation.suite.frames or model.frames, *model.teacher.size
