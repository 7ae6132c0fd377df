"""The files of two folders are paired by their names, before they are measured."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import warn
from pdmd.io.terminal import log
from pdmd.media import Size

from ...judging.align import pair_checks
from ...results.saved import SavedResult
from ...samples.folder_files import format_in
from ...samples.frame_format import Formats, FrameFormat, size_in_words
from ...samples.matching.file_names import listed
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
    """Pair the files of two `paths`, log how they were paired, and return what has to be measured, by resolved path:
    the media of `request`, and with `downscale` the larger samples of a `saved` result. Raises UserError if the paths
    cannot be compared."""
    from ...running.request import distinct_names

    pairs, folders = pair_folders(paths, saved, request)
    unsaved = dict.fromkeys(path.resolve() for path in paths if path not in saved)
    media = dict(zip(unsaved, folders, strict=True))
    moving = request.suite.frames != 1
    formats: list[Formats] = []
    for path in paths:
        if path in saved:
            formats.append(pair_checks.formats_of(saved[path]))
        else:
            formats.append(cache(partial(format_in, media[path.resolve()].path, moving)))
    homes = [saved[path].home if path in saved else path for path in paths]
    if most_must_pair:
        pair_checks.check_enough_pairs(pairs)
        pair_checks.check_more_than_counters(pairs, homes, formats)
    distinct = list(dict.fromkeys(path.resolve() for path in paths))  # a folder may be named twice
    names = [distinct_names(distinct)[distinct.index(path.resolve())] for path in paths]
    left_out = sum(len(folder.left_out) for folder in folders)
    remarks = [f"{left_out} file{'s' * (left_out != 1)} left out"] if left_out else []
    downscaled = [smaller_sizes(pairs, side, formats) for side in (0, 1)] if downscale else []
    for side, sizes in enumerate(downscaled):
        if sizes:
            path = paths[side]
            larger = media_of(saved[path], path) if path in saved else media[path.resolve()]
            media[path.resolve()] = larger.downscaled(sizes)
            formats[side] = partial(_at_size, formats[side], sizes)
            remarks.append(f"{names[side]} is downscaled to {listed(sorted({*map(size_in_words, sizes.values())}))}")
    if not request.quiet:
        for line in summary(pairs, names, remarks):
            log(line)
    pair_checks.check_pairs(pairs, paths, same_noise)
    if not all(base.fits(student) for base, student in pair_checks.some_format_pairs(pairs, formats)):
        warn(pair_checks.check_formats(pair_checks.format_pairs(pairs, formats), homes))
    return media


def _at_size(formats: Formats, sizes: Mapping[str, Size], file: str) -> FrameFormat | None:
    """The format in which a file will be measured."""
    original = formats(file)
    return replace(original, size=size_in_words(sizes[file])) if original and file in sizes else original


def pair_folders(
    paths: Sequence[Path], saved: Mapping[Path, SavedResult], request: Request
) -> tuple[JointTable, list[SampleFolder]]:
    """Pair two folders, or a folder and a `saved` result, by their names alone. Also returns the media of `request`.

    Files that are not named after the suite's prompts are not lost: if many of them have a partner, all files are
    paired by name, and no prompts are known.
    """

    def paired(folders: Sequence[SampleFolder]) -> JointTable:
        samples = {media.path.resolve(): media.samples for media in folders}
        return joint_table(*(saved[path].samples if path in saved else samples[path.resolve()] for path in paths))

    folders = request.match_media(alone=False)
    pairs = paired(folders)
    unnamed = any(media.left_out for media in folders) or len({media.domain for media in folders}) > 1
    if unnamed and not (request.prompts or request.limit or request.domain):
        without_prompts = replace(request, domain=NO_PROMPTS).match_media(alone=False)
        by_name = paired(without_prompts)
        if len(pairs.pairs) < MIN_PAIRED_SHARE * len(by_name.pairs):
            pairs, folders = by_name, without_prompts
    sides = dict(zip((path.resolve() for path in paths), pairs.sides, strict=True))
    folders = [media.with_samples(sides[media.path.resolve()], pairs.readings) for media in folders]
    readings = []
    for media in folders:
        if reasons := [f"{file}: {reason}" for file, reason in media.left_out.items()]:
            readings.append(f"left out of {media.name}: {listed(reasons, '; ')}")
    return replace(pairs, readings=[*readings, *pairs.readings]), folders


def summary(pairs: JointTable, names: Sequence[str], remarks: Sequence[str] = ()) -> list[str]:
    """At most two lines, so that a user can stop a wrong comparison before it is measured: how many pairs there are,
    with the `remarks`, and what deserves a look most. The comparison's notes have the rest. Empty without pairs."""
    if not pairs.pairs:
        return []
    files, prompts = pairs.paired_files, len(pairs.pairs)
    count = f"{files} pair{'s' * (files != 1)} of {names[0]} and {names[1]}"
    if files != prompts:
        count += f", for {prompts} prompt{'s' * (prompts != 1)}"
    details = list(pairs.doubts)
    for side, other in (0, 1), (1, 0):
        if pairs.alone[side]:
            why = "calls its files differently; see --names" if pairs.alone[other] else "lacks them; did it stop early?"
            examples = listed([unit.samples[0].file for unit in pairs.alone[side]])
            details.append(f"no partner for {examples} of {names[side]} ({names[other]} {why})")
    unpaired = sum(map(len, pairs.sides)) - 2 * files
    if unpaired:
        remarks = [f"{unpaired} file{'s' * (unpaired != 1)} without a partner", *remarks]
    return ["; ".join([count, *remarks]), *[*details, *pairs.readings][:1]]
