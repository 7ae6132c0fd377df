"""Pairs the files of a base and a student by their names, and checks the pairs before anything is measured.

Measuring may take hours, so a comparison that cannot work is refused here, and the log says how the files were paired.

Each of the two `paths`, the base's first, is a folder of media or a result. `saved` has the results by their paths.
`request` describes the benchmark that will measure the folders.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import listed, warn
from pdmd.io.terminal import log
from pdmd.media import Size

from ...judging.align import pair_checks
from ...results.saved import SavedResult
from ...samples.frame_format import Formats, FrameFormat, format_in, size_in_words
from ...samples.inventory import UNMATCHED
from ...samples.matching.pairing import JointTable, joint_table
from ...samples.sample_folder import SampleFolder
from ...suites import NO_PROMPTS
from .downscale import media_of, smaller_sizes

if TYPE_CHECKING:
    from ...running.request import Request

#: If the suite's prompts pair fewer than this share of the files that names alone pair, the names are used.
MIN_PAIRED_SHARE = 0.9


def pair_and_check(
    paths: Sequence[Path],
    saved: Mapping[Path, SavedResult],
    request: Request,
    same_noise: bool,
    most_must_pair: bool,
    downscale: bool,
) -> dict[Path, SampleFolder]:
    """Pair the files of two paths, log how they were paired, and return the media to measure, by resolved path.

    A side that is a saved result has been measured already, so it is normally not among the returned media.

    same_noise      demand that paired samples have the same seeds
    most_must_pair  refuse pairs that may be accidents. That is so if only a few of many files have a partner, or if the
                    files are merely numbered alike and differ in size
    downscale       measure the larger sample of a pair at its partner's size. A saved result with larger samples is
                    then measured again

    Raises UserError if the paths cannot be compared.
    """
    table, folders = pair_folders(paths, saved, request)
    unmeasured_paths = dict.fromkeys(path.resolve() for path in paths if path not in saved)
    to_measure = dict(zip(unmeasured_paths, folders, strict=True))
    formats = _format_readers(paths, saved, to_measure, are_clips=request.suite.frames != 1)
    sample_folders = [saved[path].home if path in saved else path for path in paths]
    if most_must_pair:
        pair_checks.check_enough_pairs(table)
        pair_checks.check_more_than_counters(table, sample_folders, formats)

    names = _names_of(paths)
    request.announce(folders)
    remarks = []
    if downscale:
        # For each side: the new size of each file that is larger than its partner.
        sizes_by_side = [smaller_sizes(table, side, formats) for side in (0, 1)]
        for side, sizes in enumerate(sizes_by_side):
            if not sizes:
                continue
            path = paths[side]
            larger = media_of(saved[path], path) if path in saved else to_measure[path.resolve()]
            to_measure[path.resolve()] = larger.downscaled(sizes)
            formats[side] = partial(_downscaled_format, formats[side], sizes)
            new_sizes = sorted({size_in_words(size) for size in sizes.values()})
            remarks.append(f"{names[side]} is downscaled to {listed(new_sizes)}")
    if not request.quiet:
        for line in summary(table, names, remarks):
            log(line)

    pair_checks.check_pairs(table, paths, same_noise)
    # Reading a format means decoding the file, so all pairs are read only if a spot check finds a mismatch.
    spot_check_passes = all(base.fits(student) for base, student in pair_checks.some_format_pairs(table, formats))
    if not spot_check_passes:
        warn(pair_checks.check_formats(pair_checks.format_pairs(table, formats), sample_folders))
    return to_measure


def _format_readers(
    paths: Sequence[Path], saved: Mapping[Path, SavedResult], folders: Mapping[Path, SampleFolder], are_clips: bool
) -> list[Formats]:
    """Return a function for each side that gives a file's size and frame rate. `folders` are by resolved path."""
    formats: list[Formats] = []
    for path in paths:
        if path in saved:
            formats.append(pair_checks.formats_of(saved[path]))
        else:
            formats.append(cache(partial(format_in, folders[path.resolve()].path, are_clips)))
    return formats


def _downscaled_format(formats: Formats, sizes: Mapping[str, Size], file: str) -> FrameFormat | None:
    """Return the format in which a file will be measured. `sizes` has the new sizes of the downscaled files."""
    original = formats(file)
    return replace(original, size=size_in_words(sizes[file])) if original and file in sizes else original


def _names_of(paths: Sequence[Path]) -> list[str]:
    """Return what the log calls each side. If the same folder is given twice, both sides have the same name."""
    from ...running.request import distinct_names

    distinct_paths = list(dict.fromkeys(path.resolve() for path in paths))
    name_of = dict(zip(distinct_paths, distinct_names(distinct_paths), strict=True))
    return [name_of[path.resolve()] for path in paths]


def pair_folders(
    paths: Sequence[Path], saved: Mapping[Path, SavedResult], request: Request
) -> tuple[JointTable, list[SampleFolder]]:
    """Pair two folders, or a folder and a result, by the names of their files.

    Returns the table of pairs, and the folders of `request.media` with the ids that their samples have in that table.

    The files are first matched to the suite's prompts, which leaves out any file that is not named after such a prompt.
    That goes wrong if, say, the user has sampled their own prompts, of which a few are in the suite too. So if the
    prompts fit badly, the files are also paired by their names alone. That pairing is used if it finds clearly more
    pairs, although the prompts are then unknown.
    """
    folders = request.match_media(alone=False)
    table = _table_of(paths, saved, folders)
    # A folder's `domain` names the set of prompts that its files were matched to.
    has_unmatched = any(folder.inventory and folder.inventory.leaves_out(UNMATCHED) for folder in folders)
    prompts_fit_badly = has_unmatched or len({folder.domain for folder in folders}) > 1
    user_chose_prompts = request.prompts or request.limit or request.domain
    if prompts_fit_badly and not user_chose_prompts:
        folders_without_prompts = replace(request, domain=NO_PROMPTS).match_media(alone=False)
        table_by_name = _table_of(paths, saved, folders_without_prompts)
        if len(table.pairs) < MIN_PAIRED_SHARE * len(table_by_name.pairs):
            table, folders = table_by_name, folders_without_prompts

    samples_at = dict(zip((path.resolve() for path in paths), table.sides, strict=True))
    return table, [folder.with_samples(samples_at[folder.path.resolve()], table.readings) for folder in folders]


def _table_of(paths: Sequence[Path], saved: Mapping[Path, SavedResult], folders: Sequence[SampleFolder]) -> JointTable:
    """Pair the samples of the two paths. A path's samples are those of its saved result, or else of its folder."""
    samples_at = {folder.path.resolve(): folder.samples for folder in folders}
    base, student = (saved[path].samples if path in saved else samples_at[path.resolve()] for path in paths)
    return joint_table(base, student)


def summary(table: JointTable, names: Sequence[str], remarks: Sequence[str] = ()) -> list[str]:
    """Return at most two lines for the log, so that a user can stop a wrong comparison before it is measured.

    The first line counts the pairs and adds the `remarks`, as in "8 pairs of base and student; 1 file without a
    partner". The second line has the detail that most deserves a look, and the comparison's notes have the rest.
    Without pairs, there are no lines.
    """
    if not table.pairs:
        return []
    pair_count, prompt_count = table.paired_files, len(table.pairs)
    counts = f"{_counted(pair_count, 'pair')} of {names[0]} and {names[1]}"
    if pair_count != prompt_count:
        counts += f", for {_counted(prompt_count, 'prompt')}"
    unpaired_count = sum(len(samples) for samples in table.sides) - 2 * pair_count
    if unpaired_count:
        remarks = [f"{_counted(unpaired_count, 'file')} without a partner", *remarks]
    details = [*table.doubts, *_without_partner(table, names), *table.readings]
    return ["; ".join([counts, *remarks]), *details[:1]]


def _without_partner(table: JointTable, names: Sequence[str]) -> list[str]:
    """Return a line for each side that has files without a partner, with examples and the likely reason."""
    lines = []
    for side, other in (0, 1), (1, 0):
        if table.alone[side]:
            why = "calls its files differently; see --names" if table.alone[other] else "lacks them; did it stop early?"
            examples = listed([prompt.samples[0].file for prompt in table.alone[side]])
            lines.append(f"no partner for {examples} of {names[side]} ({names[other]} {why})")
    return lines


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
