"""Stores the results of published fast models, so that a test can count their artefacts again without the samples.

    python -m tests.scripts.real_results SAMPLES WORK

SAMPLES is as for `real_students`, but may lack sets. Run it with an empty HF_HUB_CACHE, since the counts need no
network. The models with a moderate change are left out, because either verdict is right for them.
"""

import sys
import tarfile
from pathlib import Path

import pandas as pd

from tests.scripts.real_students import REPORT, compared

ARCHIVE = REPORT / "results.tar.xz"
#: signatures.npz is left out, because it has small copies of the samples.
STORED_FILES = "result.json", "items.csv", "prompts.csv"


def main(samples: Path, work: Path) -> None:
    files = []
    for label in pd.read_csv(REPORT / "labels.csv").query("label != 'moderate'").itertuples():
        name = f"{label.set}/{label.model}"
        if not (samples / name).is_dir():
            print(f"{name}: no samples")
            continue
        comparison = compared(samples / label.set, label.model, work / name)
        print(f"{name}: {label.label}, {comparison.summary[0]}", flush=True)
        files += sorted(file for file in (work / name).glob("*/*") if file.name in STORED_FILES)
    with tarfile.open(ARCHIVE, "w:xz") as archive:
        for file in files:
            archive.add(file, file.relative_to(work))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
