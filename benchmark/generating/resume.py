"""Lets an interrupted benchmark resume: finds the samples in a model's folder that are still valid, and lists them.

A sample's "identity" is a hash of all that determines it: the model, its settings, the prompt and the seed. A
"manifest" has a line for each finished sample, with its identity, its file and the file's checksum. A sample is reused
if the run asks for its identity, and its file still has that checksum. The folder has up to three kinds of manifests:

    manifest.jsonl      the samples that the run asks for; written before the first is generated and after the last
    manifest-K.jsonl    while process (rank) K works: the samples that it has completed
    others.jsonl        the samples that the run does not ask for, so that a run of fewer prompts does not lose them

generate.py calls `resume` first, `note_finished` after each file, and `finish_on_all_ranks` last. Everywhere, `out` is
the folder, and `wanted` maps the identity of each sample that the run asks for to its prompt and seed.
"""

import json
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from pdmd.errors import UserError, note
from pdmd.io.checksums import digest
from pdmd.io.console.terminal import log
from pdmd.io.files import PART, identity_without_path, parse_json, temporary_path, write_text
from pdmd.io.outputs import keeping_earlier, move_aside
from pdmd.io.prompt_files.prompt_file import count
from pdmd.io.prompt_files.prompt_set import Prompt
from pdmd.io.records import differences
from pdmd.teachers.sources.model_source import other_checksums_of
from pdmd.teachers.sources.pipeline_folder import OTHER_FILES

from ..samples.manifest import OTHER_SAMPLES, RANK_MANIFESTS, Sample, grouped, is_file, manifest_line, read_manifest
from ..samples.record import GenerationRecord
from ..upgrade.samples import with_todays_identities, without_first_sample
from .earlier import RECORD, lasting_identity, make_room, record_in, recorded_schedule, set_outdated_aside
from .generation import Generation, write_record
from .reuse import LIBRARIES, drop_outdated_samples, libraries_of, mark_unfinished, samples_to_check
from .shard import Shard


def resume(
    generation: Generation,
    out: Path,
    wanted: Mapping[str, tuple[Prompt, int]],
    still_makes: Callable[[Mapping[str, Sample], int], bool],
) -> None:
    """Prepare a folder for the `wanted` samples, and list in its manifest those that can be reused.

    Another model's samples are moved aside, and so are outdated samples of this model. Only rank 0 calls this.

    `still_makes(samples, count)` makes `count` of these samples again, and returns whether they are the same.
    """
    # In two rare cases a sample is still good although its identity has changed. It then gets the new identity.
    if adopted := with_todays_identities(_listed_samples(out), generation, wanted, out):
        _write_manifest(out / "manifest.jsonl", adopted)
    if not generation.may_change_unseen:  # after an edit of the prompts, a user's code makes all samples anew
        _follow_edited_list(generation, out, wanted)
    record = generation.record()
    has_wanted_samples = any(sample.identity in wanted for sample in _listed_samples(out))
    if not has_wanted_samples:
        make_room(out, record)  # sets another model's samples aside, and restores this model's earlier ones
    drop_outdated_samples(generation, out)
    if upgraded := without_first_sample(_all_listed(out).values(), generation, record_in(out)):
        _replace_manifests(out, upgraded)
    if count := samples_to_check(generation, out, _all_listed(out).values()):
        is_unchanged = still_makes(merge_manifests(out, wanted, partial(_is_intact, out)), count)
        if not is_unchanged:
            place = set_outdated_aside(out)
            note(f"{out} had samples that {generation.model.name} has not made again; they are now in {place}")
    # Reused samples keep the schedule that the record had for them.
    other_files = {OTHER_FILES: other_checksums_of(generation.model)}
    write_record(out, record | recorded_schedule(out, record) | {LIBRARIES: libraries_of(out)} | other_files)
    mark_unfinished(generation, out, _all_listed(out).values())
    for half_written in (out / "media").glob(PART):
        half_written.unlink()
    merge_manifests(out, wanted, partial(_is_intact, out))


def note_finished(out: Path, sample: Sample, rank: int) -> None:
    """Add a sample whose file is complete to this rank's manifest."""
    path = out / f"manifest-{rank}.jsonl"
    try:
        with path.open("a", encoding="utf-8") as f:
            f.write(manifest_line(sample))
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
    """Merge all manifests of a folder, and return the wanted samples that are intact, by identity.

    These samples are written to manifest.jsonl in the order of `wanted`, and the ranks' manifests are deleted. Samples
    that are not wanted move to others.jsonl until a run asks for them. Such a sample is dropped if a wanted sample has
    overwritten its file.
    """
    manifest = out / "manifest.jsonl"
    others = out / OTHER_SAMPLES
    rank_manifests = sorted(out.glob(RANK_MANIFESTS))
    listed = _samples_by_identity([others, manifest, *rank_manifests])

    samples = {key: listed[key] for key in wanted if key in listed and is_intact(listed[key])}
    wanted_files = {sample.file for sample in samples.values()}
    unwanted_by_file = {}
    for key, sample in listed.items():
        if key not in wanted and sample.file not in wanted_files:
            unwanted_by_file[sample.file] = sample

    if unwanted_by_file or others.is_file():
        _write_manifest(others, unwanted_by_file.values())
    _write_manifest(manifest, samples.values())
    for rank_manifest in rank_manifests:
        rank_manifest.unlink()
    return samples


def _samples_by_identity(manifests: Sequence[Path]) -> dict[str, Sample]:
    """Read those of the manifests that exist. If several lines have the same identity, the last line counts.

    A killed run may have left any of these files, with an unfinished last line.
    """
    existing = [path for path in manifests if path.is_file()]
    samples = {}
    for path in existing:
        for sample in read_manifest(path, torn_tail=True):
            if sample.identity:
                samples[sample.identity] = sample
    return samples


def _all_listed(out: Path) -> dict[str, Sample]:
    """Return the samples in all manifests of a folder, by identity."""
    return _samples_by_identity([out / OTHER_SAMPLES, out / "manifest.jsonl", *sorted(out.glob(RANK_MANIFESTS))])


def _replace_manifests(out: Path, samples: Iterable[Sample]) -> None:
    """Make manifest.jsonl, with these samples, the only manifest of a folder."""
    _write_manifest(out / "manifest.jsonl", samples)
    for manifest in out / OTHER_SAMPLES, *out.glob(RANK_MANIFESTS):
        manifest.unlink(missing_ok=True)


def _is_intact(out: Path, sample: Sample) -> bool:
    return is_file(out, sample.file) and digest(out / sample.file) == sample.sha256


def _listed_samples(out: Path) -> list[Sample]:
    manifest = out / "manifest.jsonl"
    return read_manifest(manifest, torn_tail=True) if manifest.is_file() else []


def _write_manifest(path: Path, samples: Iterable[Sample]) -> None:
    write_text(path, "".join(map(manifest_line, samples)))


def check_same_model(generation: Generation, out: Path, rank: int) -> None:
    """Raise UserError unless this rank has the model that rank 0 has recorded in generation.json. Rank 0 would reject
    the samples of any other model."""
    record = out / RECORD
    if not record.is_file():
        raise UserError(f"rank {rank} does not see {record}: the processes do not share one folder")
    recorded = parse_json(record.read_bytes())["model"]
    identity = identity_without_path(lasting_identity(generation.model.identity))
    own_identity = parse_json(json.dumps(identity))  # as in the file
    if changes := differences(recorded, own_identity, own_identity):
        change = changes[0]
        raise UserError(
            f"rank {rank} has another {generation.model.name} than rank 0: its {change.name} differs ({change.new} "
            f"against {change.old}); give all processes the same files, and the same versions of libraries"
        )


# Samples from before an edit of the file of prompts


def _follow_edited_list(generation: Generation, out: Path, wanted: Mapping[str, tuple[Prompt, int]]) -> None:
    """After an edit of the file of prompts, keep the samples of the unchanged lines, or say why that is impossible.

    A sample's identity and its file's name have its prompt's id, which is usually the prompt's number in the list. So
    deleting the first line changes the id of every prompt, and their files have to be renamed.
    """
    previous = GenerationRecord.read(record_in(out))
    if not previous.stored or previous.prompts.sha256 == generation.prompts.sha256:
        return
    listed = _all_listed(out)
    unwanted = [sample for key, sample in listed.items() if key not in wanted]
    unwanted_by_text = grouped(unwanted, lambda sample: sample.prompt)

    # For each sample that is missing, look for an old one that differs only in its prompt's id.
    moves: dict[str, Sample] = {}  # the new line in the manifest, by the old identity
    with_other_seed = set()  # the ids of the prompts whose old samples have seeds that are no longer asked for
    for key, (prompt, seed) in wanted.items():
        if key in listed:
            continue
        for old in unwanted_by_text.get(prompt.text, []):
            has_same_inputs = generation.identity(replace(prompt, id=old.id), old.seed) == old.identity
            if not has_same_inputs or old.identity in moves:
                continue
            if old.seed not in generation.suite.seeds_of(prompt):
                with_other_seed.add(prompt.id)
            elif old.seed == seed and _is_intact(out, old):
                file = f"media/{prompt.id}-{seed}{Path(old.file).suffix}"
                moves[str(old.identity)] = replace(old, id=prompt.id, file=file, identity=key)
                break
    if moves:
        _move_samples(out, listed, moves)
        renamed = [key for key, sample in moves.items() if sample.file != listed[key].file]
        if renamed:
            example = f"{listed[renamed[0]].file} is now {moves[renamed[0]].file}"
            log(f"{out}: keeping {count(len(renamed), 'sample')} of unchanged prompts under new names: {example}")

    # Some suites derive a prompt's seeds from its line number. A prompt that has moved then needs new samples.
    with_other_seed -= {sample.id for sample in moves.values()}
    seeds_followed_position = previous.suite.own_noise and not generation.suite.shares_seeds
    if with_other_seed and seeds_followed_position and previous.suite.seeds == list(generation.suite.seeds):
        prompts = count(len(with_other_seed), "unchanged prompt")
        or_option = ", or always give --seed" if generation.suite.only_samples else ""
        note(
            f"{generation.prompts.file}: {prompts} moved to another line and will be sampled again, since a prompt's "
            f"seed follows its position; to avoid that, add or delete lines only at the end{or_option}"
        )


def _move_samples(out: Path, listed: Mapping[str, Sample], moves: Mapping[str, Sample]) -> None:
    """Rename the files of the `listed` samples that have an entry in `moves`, and list all samples in manifest.jsonl.

    One sample's new name is often another's old name, so all files first get a temporary name.
    """
    temporary = {key: temporary_path(out / "media" / key) for key in moves}
    move_aside({out / listed[key].file: temporary[key] for key in moves})
    for key, sample in moves.items():
        with keeping_earlier(out / sample.file) as path:  # the sample of a deleted line may have that name
            temporary[key].replace(path)
    _replace_manifests(out, [moves.get(key, sample) for key, sample in listed.items()])
