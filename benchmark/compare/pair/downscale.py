"""Prepares `pdmd compare --downscale`, which measures the larger sample of each pair at the size of the smaller.

Metrics such as optical flow depend on the size, so a base and a student of different sizes cannot be compared as they
are. No file is changed.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import UserError
from pdmd.media import Size

from ...results.saved import SavedResult
from ...samples.frame_format import Formats
from ...samples.matching.pairing import JointTable
from ...samples.sample_folder import SampleFolder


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
