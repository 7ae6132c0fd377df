"""Compares two folders or archives of images as whole sets, for `pdmd compare`. This is the fallback for files that
cannot be paired by prompt. The first side is the base, and the second is the student.

The images are embedded with DINOv2, and ../unpaired/result.py computes the kernel distance (as in KID), the Fréchet
distance, precision and coverage. These metrics are only reported. The comparison fails only for too many unreadable
files, or for a visible artefact in nearly all of the student's images.
"""

import statistics
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np

from pdmd.errors import UserError, listed
from pdmd.io.console.progress import add_bar, progress_bars
from pdmd.media import path_inside, read_video

from ..artefacts.clip_statistics import image_statistics
from ..artefacts.detectors import ItemRow, Samples, of_nearly_all
from ..artefacts.faults import FAULTS, MISSING, find_artefacts
from ..features.dino import Dinov2
from ..judging.checks import FAILED, Statement
from ..metrics.sets.pairs import MAX_IMAGES, MIN_IMAGES, cosine_blocks
from ..samples.folder import Folder
from ..samples.manifest import MAX_DAMAGED_SHARE
from ..unpaired.images import ImageSet, ReadSet, read_set
from ..unpaired.result import KERNEL, SetComparison, SetScores, score_set
from .archives import Batch, Zipped, is_archive, open_archive

NO_GATE = "No gate judges sets, and nothing here checks that an image shows its prompt."
SHARED_SUBJECTS = (
    "the sets are closer than independent draws can be, so they probably show the same prompts; that hides real "
    "differences here, so name the files alike and compare them in pairs"
)
#: Repeated images are reported if fewer than this share of a set's images differ.
MIN_DISTINCT = 0.95


def compare_folders(
    folders: Sequence[Folder], names: Sequence[str], encoder: Dinov2, quiet: bool, why_sets: str = ""
) -> SetComparison:
    """Compare the images of the second folder or archive with those of the first, and return the comparison.

    `why_sets` is a sentence that says why the files were not paired. It is empty if the user chose to compare sets.
    Raises UserError if a side has too few images.
    """
    rng = np.random.default_rng(0)

    # Read and embed both sides.
    remarks = _Remarks(notes=[f"{why_sets} {NO_GATE}".strip()])
    sets = []
    with progress_bars(quiet) as bars:
        for folder, name in zip(folders, names, strict=True):
            with _opened(folder) as side:
                if side.count > MAX_IMAGES:
                    note = f"{name} has {side.count:,} images; {MAX_IMAGES:,} of them were drawn at random."
                    remarks.notes.append(note)
                shuffled = rng.permutation(side.count)[:MAX_IMAGES].tolist()  # folders are often sorted by subject
                read = read_set(side.read, shuffled, name, encoder, add_bar(bars, name))
            _add_remarks_on_set(folder.path, read, side.left_out, len(shuffled), remarks)
            sets.append(read)
    base_read, student_read = sets
    base, student = base_read.images, student_read.images

    # Measure the student, and what chance alone would give.
    scores = score_set(base.embeddings, student)
    chance_scores = _by_chance(base, student, rng)

    # Check whether the sets are too close to be independent draws, as when both show the same prompts. One sign is a
    # kernel distance whose whole interval lies below 0.
    is_clearly_negative = scores.metrics[KERNEL].high < 0
    too_close = is_clearly_negative or share_subjects(base.embeddings, student.embeddings, rng)
    overlap = _lines_on_copies(base_read, student_read)
    if too_close and not overlap:
        overlap = [SHARED_SUBJECTS]

    # Put the answer into words, with the failures first.
    failures = remarks.failures + artefacts_of_nearly_all(base.shown, student.shown)
    failure_lines = [check.line(check.name) for check in failures]
    return SetComparison(
        title=f"{student.name} against {base.name}, as sets of {len(student.embeddings)} and {len(base.embeddings)} "
        f"images that are not paired{': FAILED' if failures else ''}",
        summary=failure_lines + overlap + remarks.repeats + in_words(scores, chance_scores),
        reference=base,
        rows=[scores, chance_scores],
        notes=remarks.notes,
        details={"encoder": encoder.provenance()},
        checks=failures,
    )


@dataclass
class _Remarks:
    """What reading the two sides has shown.

    notes     lines for below the table, such as which files were left out
    repeats   a line for each set that has many identical images
    failures  a failed check for each set that has too many unreadable images
    """

    notes: list[str]
    repeats: list[str] = field(default_factory=list)
    failures: list[Statement] = field(default_factory=list)


def _add_remarks_on_set(folder: Path, read: ReadSet, skipped: list[str], drawn: int, remarks: _Remarks) -> None:
    """Add what is wrong with one side to `remarks`: files that were left out, and unreadable or repeated images.

    `skipped` describes the files that were not taken for images, and `drawn` is the number of images that pdmd tried to
    read.

    Raises UserError if too few images could be read.
    """
    name = read.images.name
    count = len(read.images.embeddings)
    left_out = read.unread + skipped
    if count < MIN_IMAGES:
        why = f". Left out: {left_out[0]}" if left_out else ""
        raise UserError(f"{folder} has {count} readable images; a set needs {MIN_IMAGES}{why}")
    if left_out:
        remarks.notes.append(f"Left out of {name}: {listed(left_out, '; ')}")
    if len(read.unread) > MAX_DAMAGED_SHARE * drawn:
        counted = f"{len(read.unread)} of {drawn} images of {name}"
        remarks.failures.append(Statement(MISSING, FAILED, f"{counted} cannot be read"))
    distinct = len(set(read.checksums))
    if distinct < MIN_DISTINCT * count:
        remarks.repeats.append(
            f"{name} repeats itself: only {distinct} of its {count} images differ, which distorts the "
            "numbers; did several processes use one seed?"
        )


class FolderImages:
    """The images in a folder, with the same interface as an archive (archives.py). `left_out` describes the files
    that do not count."""

    def __init__(self, folder: Folder) -> None:
        inventory = folder.with_any_sample(folder.images)
        self.path, self.files, self.count = folder.path, inventory.files, len(inventory.files)
        self.left_out = [f"{file} {reason}" for file, reason in inventory.stored_reasons().items()]
        if folder.has_clips:
            self.left_out.append("its videos")

    def read(self, index: int) -> np.ndarray:
        """Return an image as uint8 (H, W, 3). Raises UserError if it cannot be read."""
        return read_video(path_inside(self.path, self.files[index])).frames[0]


def _opened(side: Folder) -> AbstractContextManager[FolderImages | Batch | Zipped]:
    return open_archive(side.path) if is_archive(side.path) else nullcontext(FolderImages(side))


def _lines_on_copies(base: ReadSet, student: ReadSet) -> list[str]:
    """Return a line that counts the student's images that the base has too, pixel for pixel. Return an empty list if
    there are no such copies."""
    in_base, count = set(base.checksums), len(student.checksums)
    copies = sum(checksum in in_base for checksum in student.checksums)
    if not copies:
        return []
    counted = f"{copies} of {count} images of {student.images.name} are identical to images of {base.images.name}"
    question = "was the student's LoRA applied?" if copies == count else "did files get mixed up?"
    return [f"{counted}, so the sets look closer than two models' are: {question}"]


def _by_chance(base: ImageSet, student: ImageSet, rng: np.random.Generator) -> SetScores:
    """Return the metrics of two sets of these sizes that differ only by chance. To get such sets, the images of both
    sides are mixed and split again."""
    mixed = rng.permutation(np.concatenate([base.embeddings, student.embeddings]))
    first, second = np.split(mixed, [len(base.embeddings)])
    return score_set(first, ImageSet("by chance", second, ()))


def in_words(scores: SetScores, chance_scores: SetScores) -> list[str]:
    """Return two lines: whether the sets differ, and the student's coverage, which is the share of the base's images
    that it reaches. The second line also gives the coverage of a set that differs from the base only by chance."""
    differ = scores.metrics[KERNEL].low > 0
    coverage, by_chance = scores.metrics["coverage"], chance_scores.metrics["coverage"]
    return [
        "the sets differ by more than chance" if differ else "no clear difference between the sets",
        f"{scores.images.name} reaches {coverage.value:.0%} of the base ({coverage.low:.0%} to {coverage.high:.0%}); "
        f"an equal set would reach about {by_chance.value:.0%}",
    ]


# Artefacts that nearly all of the student's images have, such as blank or noisy images.
#
# A detector compares a sample's statistics, such as its contrast, with those of the base's sample for the same prompt.
# Here an image has no such partner. So it is compared with an imagined image that has the base's median statistics.


def artefacts_of_nearly_all(base: Sequence[np.ndarray], student: Sequence[np.ndarray]) -> list[Statement]:
    """Return a failed check for each artefact that nearly all of the student's images have, and that the base's images
    lack. Each image is uint8 (H, W, 3)."""
    base_rows = [_statistics(image, number) for number, image in enumerate(base)]
    student_rows = [_statistics(image, number) for number, image in enumerate(student)]
    typical = _median_row(base_rows)
    in_base = find_artefacts(Samples(base_rows, [typical] * len(base_rows)), student=False)
    in_student = find_artefacts(Samples(student_rows, [typical] * len(student_rows)))
    checks = []
    for name in _widespread(in_base, in_student):
        # The usual description of duplicates ("twin") speaks of prompts, which these sets do not have.
        description = "look like another image of their set" if name == "twin" else FAULTS[name].description
        counted = f"{in_student[name].sum()} of {len(student)} checked images"
        text = f"{counted} {description} (base: {in_base[name].sum()} of {len(base)})"
        checks.append(Statement(name, FAILED, text))
    return checks


def _statistics(image: np.ndarray, number: int) -> ItemRow:
    """Return the statistics of an image, uint8 (H, W, 3), as the detectors expect them: as texts, by their names.

    The image's `number` stands in for the id of its prompt, so every image counts as a separate prompt.
    """
    return {"id": str(number)} | {name: str(value) for name, value in image_statistics(image).values().items()}


def _median_row(rows: Sequence[ItemRow]) -> ItemRow:
    """Return a row with the median of each statistic. The column "look" is a thumbnail, and has no median."""
    medians = {"id": ""}
    for name in rows[0].keys() - {"id", "look"}:
        values = [float(row[name]) for row in rows if name in row]
        medians[name] = str(round(statistics.median(values), 4))
    return medians


def _widespread(in_base: Mapping[str, np.ndarray], in_student: Mapping[str, np.ndarray]) -> list[str]:
    """Return the names of the artefacts that nearly all of the student's images have. Both arguments map an artefact's
    name to a bool array (n,) that says which images have it.

    If no single artefact is that common, the artefacts that the student has more often than the base count together.
    For example, a set fails if half of its images are blank and the other half are noise.
    """
    more_frequent = [name for name in in_student if in_student[name].mean() > in_base[name].mean()]
    if not more_frequent:
        return []
    widespread_alone = [name for name in more_frequent if of_nearly_all(in_base[name], in_student[name])]
    if widespread_alone:
        return widespread_alone
    any_in_base = np.any([in_base[name] for name in more_frequent], axis=0)
    any_in_student = np.any([in_student[name] for name in more_frequent], axis=0)
    return more_frequent if of_nearly_all(any_in_base, any_in_student) else []


# Whether both sets show the same subjects, as sets from the same prompts do. The metrics assume independent draws.
#
# This is a permutation test. Among independent draws, an image's nearest neighbour lies in the other set no more often
# than if the images were dealt out to the sets at random. Images of one prompt are each other's nearest neighbours.

#: The false-alarm rate is at most 1 / (PERMUTATIONS + 1).
PERMUTATIONS = 999


def share_subjects(base: np.ndarray, student: np.ndarray, rng: np.random.Generator) -> bool:
    """Return whether more images have their nearest neighbour in the other set than in any of the random splits. `base`
    and `student` are embeddings (n, d)."""
    nearest = _nearest_neighbours(np.concatenate([base, student]))

    def neighbours_across(is_base: np.ndarray) -> int:
        return int((is_base != is_base[nearest]).sum())

    is_base = np.arange(len(nearest)) < len(base)
    by_chance = [neighbours_across(rng.permutation(is_base)) for _ in range(PERMUTATIONS)]
    return neighbours_across(is_base) > max(by_chance)


def _nearest_neighbours(embeddings: np.ndarray) -> np.ndarray:
    """Return the index of each embedding's most similar other embedding, as an array (n,)."""
    nearest: list[int] = []
    for cosines in cosine_blocks(embeddings, embeddings):
        rows = np.arange(len(cosines))
        cosines[rows, len(nearest) + rows] = -np.inf  # an image is not its own neighbour
        nearest += cosines.argmax(axis=1).tolist()
    return np.array(nearest)
