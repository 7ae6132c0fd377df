"""Verdicts beside people's ratings of AGIQA-3K (Li et al., 2023): a table in reports/real.

python -m tests.scripts.rated_images RATINGS.csv IMAGES WORK
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pandas as pd

import pdmd
from pdmd.benchmark.render.headline import headline_of

#: The models that are compared with each better-rated base.
STUDENTS = {
    "sd1.5_normal": "AttnGAN_normal glide_normal DALLE2_normal sd1.5_lowcorr sd1.5_highcorr sd1.5_lowstep".split(),
    "midjourney_normal": "midjourney_lowstep sd1.5_normal xl2.2_normal".split(),
}


def compare(ratings: pd.DataFrame, images: Path, work: Path) -> str:
    """A row of the table. `ratings` has a column for the base and one for the student, by prompt."""
    for model in ratings:
        (work / model).mkdir(parents=True, exist_ok=True)
        for prompt in ratings.index:
            shutil.copyfile(images / f"{model}_{prompt}.jpg", work / model / f"p{prompt}.jpg")
    base, student = ratings.columns
    comparison = pdmd.compare(work / base, work / student, out=work / "results", quiet=True)
    means = f"{ratings[student].mean():.2f} against {ratings[base].mean():.2f}"
    return f"| {student} | {base} | {len(ratings)} | {means} | {headline_of(comparison)} |"


def main(file: Path, images: Path, work: Path) -> None:
    table = pd.read_csv(file)
    table[["model", "number"]] = table.name.str.removesuffix(".jpg").str.rsplit("_", n=1, expand=True)
    quality = table.pivot(index="number", columns="model", values="mos_quality")
    for base, students in STUDENTS.items():
        for student in students:
            print(compare(quality[[base, student]].dropna(), images, work / student), flush=True)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
