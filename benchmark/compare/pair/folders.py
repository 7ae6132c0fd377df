"""Pairs the files of a base model and its student by their names, and checks the pairs before anything is measured.

Measuring may take hours, so a comparison that cannot work is refused here, and the log says how the files were paired:

    8 pairs of base and student; 1 file without a partner

The functions share these arguments:

    paths    the two sides, the base (0) before the student (1). Each is a folder of images or clips, or a saved result
    saved    the sides that are saved results, by path. They have been measured before, and list their samples
    request  the benchmark that will measure the folders. Its suite has the prompts that files may be named after
    table    the pairing: `pairs` has the prompts that both sides have, and `alone` the other prompts of each side
    formats  for each side, a function that gives a file's size and frame rate
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError, listed, note, visible
from pdmd.io.console.terminal import log
from pdmd.media import Size

from ...judging.align import pair_checks
from ...results.saved import SavedResult
from ...samples.frame_format import FormatPairs, Formats, FrameFormat, format_in, how_to_match, size_in_words
from ...samples.inventory import UNMATCHED
from ...samples.matching.pairing import JointTable, joint_table
from ...samples.sample_folder import SampleFolder
from ...suites import NO_PROMPTS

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
        check_enough_pairs(table)
        check_more_than_counters(table, sample_folders, formats)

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
    spot_check_passes = all(base.fits(student) for base, student in some_format_pairs(table, formats))
    if not spot_check_passes:
        note(pair_checks.check_formats(pair_checks.format_pairs(table, formats), sample_folders))
    return to_measure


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


def _names_of(paths: Sequence[Path]) -> list[str]:
    """Return what the log calls each side. If the same folder is given twice, both sides have the same name."""
    from ...running.request import distinct_names

    distinct_paths = list(dict.fromkeys(path.resolve() for path in paths))
    name_of = dict(zip(distinct_paths, distinct_names(distinct_paths), strict=True))
    return [name_of[path.resolve()] for path in paths]


# The lines for the log.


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


# --downscale measures the larger sample of each pair at the size of the smaller, because metrics such as optical flow
# depend on the size. No file is changed.


def smaller_sizes(table: JointTable, side: int, formats: Sequence[Formats]) -> dict[str, Size]:
    """Return the size at which to measure each file of one side that is larger than its partner, by file name.

    `side` is 0 for the base and 1 for the student.

    A file without a partner is downscaled like the other files of its size, so that all of them can be averaged.
    """
    other_side = 1 - side
    format_of, partner_format_of = formats[side], formats[other_side]
    sizes: dict[str, Size] = {}
    target_by_original_size: dict[str, Size] = {}
    for pair in table.pairs:  # each has the base's samples and the student's samples of one prompt
        partner = partner_format_of(pair[other_side].samples[0].file)
        for sample in pair[side].samples:
            original = format_of(sample.file)
            if original and partner and original.downscales_to(partner):
                sizes[sample.file] = partner.pixels
                target_by_original_size[original.size] = partner.pixels
    if not sizes:
        return sizes
    for unpaired_prompt in table.alone[side]:
        for sample in unpaired_prompt.samples:
            original = format_of(sample.file)
            if original and original.size in target_by_original_size:
                sizes[sample.file] = target_by_original_size[original.size]
    return sizes


def _downscaled_format(formats: Formats, sizes: Mapping[str, Size], file: str) -> FrameFormat | None:
    """Return the format in which a file will be measured. `sizes` has the new sizes of the downscaled files."""
    original = formats(file)
    return replace(original, size=size_in_words(sizes[file])) if original and file in sizes else original


def media_of(saved: SavedResult, path: Path) -> SampleFolder:
    """Describe a saved result's samples as a folder of media, so that they can be measured again at a smaller size.

    `path` is how the user named the result. Raises UserError if its samples are gone.
    """
    if not any((saved.home / sample.file).exists() for sample in saved.samples):
        raise UserError(f"--downscale has to measure {path} again, but its samples are gone; name their folder instead")
    made = saved.result.made
    model = made.model.stored
    if not made.model.is_media:  # pdmd made these samples; they now count as media that are "made_by" that model
        model = {"name": saved.name, "kind": "media", "domain": made.model.domain, "made_by": model}
    # The files that the result has left out, each with its reason.
    left_out = {file: reasons["left out"] for file, reasons in saved.result.problems.items() if "left out" in reasons}
    left_out |= saved.not_samples
    return SampleFolder(
        path=saved.home,
        suite=saved.result.suite,
        name=saved.name,
        domain=made.model.domain,
        samples=saved.samples,
        prompts=saved.result.expected,
        seeds=len(made.suite.seeds),
        clips=saved.has_clips,
        record={**made.stored, "model": {"matched": "by its own record", **model, "path": str(saved.home.resolve())}},
        left_out=left_out,
    )


# Whether the files' names agree only by accident

#: The share of the files that must have a partner, if two folders could also be compared as sets.
MIN_PAIRED_FILES = 0.2
#: About this many pairs show whether two folders differ in format, and whether numbered files belong together.
CHECKED_PAIRS = 50


def check_enough_pairs(pairs: JointTable) -> None:
    """Raise NoPairsError if there are so few pairs that their names probably agree by accident, as when both folders
    have a grid.png. Sides without any pair are left to `check_any_pair`."""
    paired = sum(len(base.samples) for base, _ in pairs.pairs)
    fewer_files = min(map(len, pairs.sides))
    if 0 < paired < MIN_PAIRED_FILES * fewer_files:
        base, _ = pairs.pairs[0]
        name = visible(base.samples[0].file)
        raise pair_checks.NoPairsError(
            f"not comparable: only {paired} of {fewer_files} files have a partner, such as {name}"
        )


def check_more_than_counters(pairs: JointTable, folders: Sequence[Path], formats: Sequence[Formats]) -> None:
    """Raise OnlyCountersError if the files are merely numbered and hardly any pair has the same format.

    Files are merely numbered if, on each side, all names are the same apart from their digits.

    For example, 0001.png may be a data set's photograph on one side, and an unrelated sample of a model on the other.
    """
    for side in pairs.sides:
        names_without_digits = {re.sub(r"\d+", "", Path(sample.file).stem) for sample in side}
        is_merely_numbered = len(names_without_digits) <= 1
        if not is_merely_numbered:
            return
    checked = some_format_pairs(pairs, formats)
    differing = [(base, student) for base, student in checked if not base.fits(student)]
    same_format_count = len(checked) - len(differing)
    if same_format_count < MIN_PAIRED_FILES * len(checked):
        base, student = differing[0]
        example = f"{base.file} is {base}, and its partner {student}; {how_to_match(checked, folders)}"
        raise pair_checks.OnlyCountersError(f"not comparable: the files share only their numbers; {visible(example)}")


def some_format_pairs(pairs: JointTable, formats: Sequence[Formats]) -> FormatPairs:
    """Return up to CHECKED_PAIRS evenly spaced `format_pairs`. This saves time, since a file that is not measured yet
    has to be decoded to find its format."""
    return pair_checks.format_pairs(pairs, formats, step=1 + len(pairs.pairs) // CHECKED_PAIRS)
