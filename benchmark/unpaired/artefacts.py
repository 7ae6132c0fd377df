"""Finds visible artefacts, such as blank or noisy images, that nearly all of a student's images have.

The detectors in ../artefacts/ compare a sample's statistics with those of its partner, the base's sample for the same
prompt. Here an image has no partner. So each image is compared with an imagined typical image of the base instead,
which has the base's median of each statistic.
"""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence

import numpy as np

from ..artefacts.clip_statistics import image_statistics
from ..artefacts.detectors import ItemRow, Samples, of_nearly_all
from ..artefacts.faults import FAULTS, find_artefacts
from ..judging.checks import FAILED, Check


def _statistics(image: np.ndarray, number: int) -> ItemRow:
    """Return the statistics of an image, uint8 (H, W, 3), as the detectors expect them: as texts, by their names.

    The image's `number` stands in for the id of its prompt, so every image counts as a separate prompt.
    """
    return {"id": str(number)} | {name: str(value) for name, value in image_statistics(image).values().items()}


def artefacts_of_nearly_all(base: Sequence[np.ndarray], student: Sequence[np.ndarray]) -> list[Check]:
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
        checks.append(Check(name, FAILED, text, fault=FAULTS[name]))
    return checks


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
