"""Two folders of images that cannot be paired: what can be said of them as sets."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import numpy as np

from pdmd.errors import UserError
from pdmd.io.progress import add_bar, progress_bars

from ..features.dino import Dinov2
from ..media.folder_files import media_files
from ..media.matching.file_names import listed
from ..metrics.sets.pairs import MAX_IMAGES, MIN_IMAGES
from .images import ImageSet, from_files
from .result import KERNEL, SetComparison, SetScores, measure

UNPAIRED = (
    "The files were not paired, because their names have nothing in common. No gate judges sets, and nothing here "
    "checks that an image shows its prompt. For a verdict, name the files alike (docs/measure.md)."
)


def compare_folders(folders: Sequence[Path], names: Sequence[str], encoder: Dinov2, quiet: bool) -> SetComparison:
    """The second folder's images against the first folder's. Raises UserError if a folder has too few images."""
    rng = np.random.default_rng(0)
    sets, notes = [], [UNPAIRED]
    with progress_bars(quiet) as bars:
        for folder, name in zip(folders, names, strict=True):
            files = [str(file) for file in media_files(folder, images=True).files]
            if len(files) > MAX_IMAGES:
                notes.append(f"{name} has {len(files):,} images; {MAX_IMAGES:,} of them were drawn at random.")
            shuffled = [
                files[i] for i in rng.permutation(len(files))[:MAX_IMAGES]
            ]  # folders are often sorted by subject
            images, unread = from_files(folder, name, shuffled, encoder, add_bar(bars, name))
            if len(images.embeddings) < MIN_IMAGES:
                raise UserError(f"{folder} has {len(images.embeddings)} readable images; a set needs {MIN_IMAGES}")
            if unread:
                notes.append(f"Left out of {name}: {listed(unread, '; ')}")
            sets.append(images)
    base, student = sets
    row, floor = measure(base.embeddings, student), _by_chance(base, student, rng)
    return SetComparison(
        title=f"{student.name} against {base.name}, as sets of {len(student.embeddings)} and {len(base.embeddings)} "
        "images that are not paired",
        summary=in_words(row, floor),
        reference=base,
        rows=[row, floor],
        notes=notes,
        details={"encoder": encoder.provenance()},
    )


def _by_chance(base: ImageSet, student: ImageSet, rng: np.random.Generator) -> SetScores:
    """The metrics of two sets of these sizes that differ only by chance: both folders, mixed and split again."""
    mixed = rng.permutation(np.concatenate([base.embeddings, student.embeddings]))
    first, second = np.split(mixed, [len(base.embeddings)])
    return measure(first, ImageSet("by chance", second, ()))


def in_words(row: SetScores, floor: SetScores) -> list[str]:
    """Whether the sets differ, and the coverage beside what chance gives."""
    differ = row.metrics[KERNEL].low > 0
    coverage, by_chance = row.metrics["coverage"], floor.metrics["coverage"]
    return [
        "the sets differ by more than chance" if differ else "no clear difference between the sets",
        f"{row.images.name} reaches {coverage.value:.0%} of the base ({coverage.low:.0%} to {coverage.high:.0%}); "
        f"an equal set would reach about {by_chance.value:.0%}",
    ]
