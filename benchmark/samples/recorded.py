"""Finds the samples of a folder that lists them in a manifest, so that the benchmark need not guess from file names.

`read_manifests` reads the lists. `inventory_by_manifest` then says of each file in the folder whether it is a sample,
or is left out and why. `check_lists_all` refuses a folder that has samples which no list knows.

A user may write a manifest.jsonl for another tool's samples. pdmd itself writes these files:

    generation.json     the record: which model, suite and prompts made the samples
    manifest.jsonl      the samples that the last command asked for. It exists before the first is made
    manifest-K.jsonl    while that command is unfinished, the samples that its rank K has made so far
    others.jsonl        the samples of earlier commands, such as those of other seeds
    media/              the files of all these samples
    earlier/NAME/       the same again, for what pdmd has set aside because it seemed to be another model's

A user who names that whole folder gets the samples of the last command. A user who names media/ gets every sample in
it, with the prompt and the seed that the manifests one folder up give it.
"""

import os
import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any

from pdmd.errors import UserError, listed
from pdmd.io.outputs import EARLIER
from pdmd.io.prompt_files.prompt_file import count
from pdmd.media import path_inside

from .clips_and_images import previews_among, second_copies, why_no_picture
from .inventory import (
    EARLIER_SAMPLE,
    FRAME_BESIDE_VIDEOS,
    PREVIEW_OF_CLIP,
    TEXT_OR_SOUND,
    UNLISTED_IMAGE,
    UNREAD_VIDEO,
    Inventory,
    LeftOut,
    SampleKind,
)
from .listing import Directory, File
from .manifest import (
    MANIFEST,
    MANIFEST_FILE,
    OTHER_SAMPLES,
    RANK_MANIFESTS,
    Sample,
    is_file,
    read_manifest,
    with_relative_paths,
)
from .record import GenerationRecord
from .sample_folder import read_record
from .vbench_pieces import vbench_pieces

MEDIA = "media"
PROMPTS_TRIED = 100  # so many prompts show whether a list is another wording of the base's
REPORT_PICTURES = ("clips.png", "seeds.png")  # a benchmark writes them beside its record


@dataclass(frozen=True)
class Manifests:
    """What is recorded about the samples in a `folder`.

    samples      those of the last command, or the rows of a user's manifest
    record       the content of generation.json; None if a user wrote the manifest
    earlier      the samples of earlier commands
    unfinished   a warning if the last command has not made all its samples; otherwise empty
    """

    folder: Path
    samples: Sequence[Sample]
    record: dict[str, Any] | None = None
    earlier: Sequence[Sample] = ()
    unfinished: str = ""


def read_manifests(folder: Path) -> Manifests:
    """Read the manifest.jsonl in a folder, and the other lists that pdmd keeps beside it.

    Raises UserError if one of these files is damaged.
    """
    samples = read_manifest(folder / MANIFEST_FILE)
    record = read_record(folder)
    if record is None:
        return Manifests(folder, with_relative_paths(folder, samples))

    # Add the samples of an unfinished command. `torn_tail` allows a last line that a killed process left incomplete.
    rank_manifests = sorted(folder.glob(RANK_MANIFESTS))
    for rank_manifest in rank_manifests:
        new_samples = read_manifest(rank_manifest, torn_tail=True)
        new_files = {sample.file for sample in new_samples}
        samples = [sample for sample in samples if sample.file not in new_files] + new_samples
    others = folder / OTHER_SAMPLES
    earlier = read_manifest(others, torn_tail=True) if others.is_file() else []

    # A benchmark may stop early on purpose, with --until-decided, but `pdmd sample` always makes all its samples.
    made = GenerationRecord.read(record)
    planned = made.prompts.n * len(made.suite.seeds)
    unfinished = ""
    is_from_pdmd_sample = made.only_samples
    may_have_stopped_on_purpose = samples and not rank_manifests and not is_from_pdmd_sample
    if len(samples) < planned and not may_have_stopped_on_purpose:
        unfinished = (
            f"the sampling in {folder} is unfinished, with {len(samples)} of {planned} samples; "
            "repeat its command to continue"
        )
    return Manifests(folder, samples, record, earlier, unfinished)


def inventory_by_manifest(top: Directory, manifests: Manifests, kind: SampleKind) -> Inventory:
    """Return the inventory of the folder that has these manifests. Raises UserError if it has no sample yet."""
    if manifests.unfinished and not manifests.samples:
        raise UserError(manifests.unfinished)
    sample_files = {_normalised(sample.file): sample.file for sample in manifests.samples}
    frames = _frames_of(top, sample_files)
    earlier_files = {sample.file for sample in manifests.earlier}

    listed_files = [file for file in top.files if file.name in sample_files]
    other_files = [file for file in top.files if file.name not in sample_files and file.name not in frames]
    previews = previews_among(other_files, listed_files) if other_files and kind == "clip" else {}
    repeats = second_copies(other_files, listed_files) | vbench_pieces(top)
    left_out = []
    for file in other_files:
        if file.name in earlier_files:
            why = f"the last command asked for other seeds or prompts; to measure all, name {top.path / MEDIA}"
            left_out.append(LeftOut(file.name, EARLIER_SAMPLE, why))
        elif manifests.unfinished and file.name.startswith(f"{MEDIA}/"):  # a file is written before its line
            left_out.append(LeftOut(file.name, EARLIER_SAMPLE, "its command was stopped before it listed the file"))
        elif file in previews:
            left_out.append(LeftOut(file.name, PREVIEW_OF_CLIP, f"is the preview of {previews[file].path.name}"))
        elif manifests.record and file.name in REPORT_PICTURES:
            left_out.append(LeftOut(file.name, TEXT_OR_SOUND, "belongs to the report"))
        else:
            left_out.append(repeats.get(file) or _why_unlisted(file))
    left_out += _other_seeds_set_aside(manifests)
    notes = [manifests.unfinished] if manifests.unfinished else []
    return Inventory(kind, manifests.samples, frames, left_out, notes=notes)


def check_lists_all(manifests: Manifests, inventory: Inventory, by_files: Inventory) -> None:
    """Raise UserError if the folder has samples that its manifests do not list.

    The manifest may be left from an earlier job, and the listed samples would then be judged in place of the new ones.
    `inventory` follows the manifests. `by_files` ignores them, and tells samples from previews, grids and copies.
    """
    folder = manifests.folder
    listed_paths = set()
    for file in inventory.files:
        if is_file(folder, file):
            listed_paths.add(path_inside(folder, file).resolve())  # a link gives a file a second name
    folders_of_listed = {path.parent for path in listed_paths}
    frames_beside_videos = {left.file: left.folder for left in by_files.left_out if left.reason == FRAME_BESIDE_VIDEOS}
    folder_of_frame = {**by_files.frames, **frames_beside_videos}
    candidates = {*by_files.files, *frames_beside_videos.values()}

    unlisted = set()
    for entry in inventory.left_out:
        sample = folder_of_frame.get(entry.file, entry.file)  # a frame stands for its folder
        if entry.reason not in (UNREAD_VIDEO, UNLISTED_IMAGE) or sample not in candidates:
            continue
        path = (folder / sample).resolve()
        is_frames_of_listed_video = path in folders_of_listed
        if path not in listed_paths and not is_frames_of_listed_video:
            unlisted.add(sample)
    if not unlisted:
        return
    problem = f"does not list {count(len(unlisted), inventory.kind)} in its folder ({listed(sorted(unlisted))})"
    remedy = "move such files to another folder"
    if not manifests.record:  # a user cannot write the checksums of pdmd's own manifest
        remedy = f"bring the manifest up to date, or {remedy}"
    raise UserError(f"{folder / MANIFEST_FILE} {problem}; {remedy}")


def _other_seeds_set_aside(manifests: Manifests) -> list[LeftOut]:
    """Return the samples in earlier/ that show the same prompts from other seeds.

    A model may be a user's Python function, which pdmd recognises by its first sample. Other seeds give another first
    sample, so `pdmd sample` takes the function for another model, and moves its samples into earlier/.
    """
    if not GenerationRecord.read(manifests.record).only_samples:
        return []
    prompts = {sample.prompt for sample in manifests.samples}
    seeds = {sample.seed for sample in manifests.samples}
    why = "pdmd sample has set it aside for other seeds; to measure all, give that command every --seed at once"
    left_out = []
    for manifest in sorted(manifests.folder.glob(f"{EARLIER}/*/{MANIFEST_FILE}")):
        with suppress(UserError):  # nobody has asked for these samples, so their damage does not matter
            for sample in read_manifest(manifest, torn_tail=True):
                if sample.prompt in prompts and sample.seed not in seeds:
                    left_out.append(LeftOut(f"{EARLIER}/{manifest.parent.name}/{sample.file}", EARLIER_SAMPLE, why))
    return left_out


def _normalised(file: str) -> str:
    """Return a path as a listing spells it. A manifest may have "./fox.mp4" or "fox/"."""
    is_usual = "./" not in file and "//" not in file and not file.endswith("/")
    return file if is_usual else str(PurePosixPath(file))


def _frames_of(directory: Directory, sample_files: dict[str, str]) -> dict[str, str]:
    """Return the frames of the samples that are folders, each with its sample's file."""
    frames = {}
    if directory.name in sample_files:
        frames = {frame.name: sample_files[directory.name] for frame in directory.numbered_images}
    for subfolder in directory.subfolders:
        frames |= _frames_of(subfolder, sample_files)
    return frames


def _why_unlisted(file: File) -> LeftOut:
    why = f"{MANIFEST_FILE} does not list it; add it there, or move it out"
    if file.kind == "video":
        return LeftOut(file.name, UNREAD_VIDEO, why)
    if file.kind == "image":
        return LeftOut(file.name, UNLISTED_IMAGE, why)
    return replace(why_no_picture(file), reason=TEXT_OR_SOUND)  # nobody has asked for it, so it is no problem


# The manifests one folder up


def manifests_above(folder: Path) -> Manifests | None:
    """Return the manifests that pdmd has written one folder up, if this folder is their media/."""
    for path in Path(os.path.abspath(folder)), folder.resolve():  # either may be a link
        if path.name == MEDIA and (path.parent / MANIFEST_FILE).is_file():
            above = folder.parent if folder.name == MEDIA else path.parent  # as the user would type it
            try:
                return read_manifests(above) if read_record(above) else None
            except UserError:  # the user has not named that folder, so its damage must not stop the command
                return None
    return None


def with_recorded_prompts(inventory: Inventory, manifests: Manifests) -> Inventory | None:
    """Give the samples in media/ the prompts and seeds that the `manifests` above them record.

    Returns None unless they list every sample, since somebody has then added files from elsewhere. Checksums are
    dropped, because the user has named the files as they are now.
    """
    recorded = {sample.file: sample for sample in (*manifests.earlier, *manifests.samples)}
    latest_text = {sample.id: sample.prompt for sample in recorded.values()}
    samples = []
    dropped = []
    for file in inventory.files:
        sample = recorded.get(f"{MEDIA}/{file}")
        if sample is None:
            return None
        if sample.prompt == latest_text[sample.id]:
            samples.append(Sample(sample.id, sample.prompt, sample.seed, file))
        else:
            dropped.append(LeftOut(file, EARLIER_SAMPLE, f"shows an earlier text of the prompt {sample.id}"))
    notes = [manifests.unfinished] if manifests.unfinished else []
    return replace(inventory.with_samples(samples, dropped), notes=notes)


def knows_only_by_name(stored_samples: Sequence[Sample], files: Collection[str]) -> bool:
    """Return whether a stored result has samples with the names of these files, and had no manifest for them."""
    return any(sample.why != MANIFEST and sample.file in files for sample in stored_samples)


def are_reworded(samples: Sequence[Sample], base_prompts: Mapping[str, str]) -> bool:
    """Return whether the samples' prompts are other wordings of the base's prompts with the same ids, as with a LoRA's
    trigger word or a longer description.

    They are if one side only adds words, or if most of them resemble their own partner more than any other prompt of
    the base. Any other prompts may be another list, whose samples must not be compared with the base's.
    """
    differing = {}
    for sample in samples:
        if base_prompts.get(sample.id) and sample.prompt != base_prompts[sample.id]:
            differing[sample.id] = sample.prompt
    if not differing:
        return False
    if all(text in base_prompts[id] or base_prompts[id] in text for id, text in differing.items()):
        return True

    base_words = {id: _words_in(text) for id, text in base_prompts.items()}
    tried_ids = list(differing)[:PROMPTS_TRIED]
    recognised = [id for id in tried_ids if _resembles_partner_most(id, _words_in(differing[id]), base_words)]
    return 2 * len(recognised) > len(tried_ids)


def _resembles_partner_most(id: str, own_words: set[str], base_words: Mapping[str, set[str]]) -> bool:
    """Return whether a prompt has a larger share of its partner's words than of any other prompt's words."""
    shares = {base_id: len(own_words & others) / max(1, len(others)) for base_id, others in base_words.items()}
    return shares.pop(id) > max(shares.values(), default=0)


def _words_in(text: str) -> set[str]:
    return set(re.findall(r"\w+", text.casefold()))
