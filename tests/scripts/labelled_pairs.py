"""How many labelled pairs fail the check of one pair, beside two limits on SSIM: the tables in reports/pairs.

    python -m tests.scripts.labelled_pairs PAIRS

PAIRS has labels.csv (name, label, kind), and for each name a folder with reference.EXT and new.EXT.
"""

import sys
from pathlib import Path

import pandas as pd

import pdmd
from pdmd.benchmark.artefacts.signature import key_frame_indices
from pdmd.benchmark.metrics.quality.to_base import ssim
from pdmd.media import read_through

#: A usual default, and the limit with the fewest errors on the pairs that the rule was made with.
SSIM_LIMITS = 0.95, 0.827


def outcomes(folder: Path) -> dict[str, bool]:
    """Whether each check fails a pair. SSIM is that of the worst key frame, as engines test it."""
    files = [next(folder.glob(f"{side}.*")) for side in ("reference", "new")]
    comparison = pdmd.compare(*files)
    print(f"{folder.name}: {comparison.answer}", flush=True)
    key_frames = [read_through(file, lambda clip: clip.pick(key_frame_indices(len(clip)))) for file in files]
    worst = min(map(ssim, *key_frames, strict=False))
    return {"pairs": True, "pdmd": not comparison.passed} | {f"SSIM < {limit}": worst < limit for limit in SSIM_LIMITS}


if __name__ == "__main__":
    labels = pd.read_csv(Path(sys.argv[1], "labels.csv"))
    failed = pd.DataFrame([outcomes(Path(sys.argv[1], name)) for name in labels.name])
    print(failed.groupby([labels.label, labels.kind]).sum(), failed.groupby(labels.label).sum(), sep="\n\n")
