"""The files that test_trained_weights.py needs. The setting PDMD_TEST_WEIGHTS names their folder.

    python -m tests.support.trained_weights FOLDER

downloads the makers' own files into a folder, as far as they can be reached. `nox -s weights` does that.
"""

import os
import sys
from pathlib import Path

import pytest

from pdmd.benchmark.features import weights
from pdmd.errors import UserError
from pdmd.io.network.download import download_file

SETTING = "PDMD_TEST_WEIGHTS"
#: What the file of each network is called, at any depth in the folder.
NETWORKS = {"raft": "raft*.pth", "lpips_trunk": "alex*.pth", "dinov3": "dinov3*.safetensors"}
#: The example pictures of Zhang et al.: a reference, and two distorted versions of it.
PICTURES = "ref.png", "p0.png", "p1.png"
PICTURES_URL = "https://raw.githubusercontent.com/richzhang/PerceptualSimilarity/master/imgs/ex_"


def file_or_skip(pattern: str) -> Path:
    """The file with such a name in the folder of the setting. Skips the test if there is none."""
    if not os.environ.get(SETTING):
        pytest.skip(f"set {SETTING} to a folder of trained weights, or run: nox -s weights")
    folder = Path(os.environ[SETTING])
    assert folder.is_dir(), f"{SETTING}: there is no folder {folder}"
    files = sorted(folder.rglob(pattern))
    if not files:
        pytest.skip(f"{folder} has no {pattern}")
    return files[0]


def fetch(folder: Path) -> int:
    """Put links to the default weights, and the example pictures, into a folder. Returns how many networks it has."""
    folder.mkdir(parents=True, exist_ok=True)
    fetched = 0
    for name, pattern in NETWORKS.items():
        try:
            file = weights.find(name, {}, fetch=True)
        except UserError as error:
            print(error, file=sys.stderr)
            continue
        link = folder / (file.name if file.match(pattern) else pattern.replace("*", ""))
        link.unlink(missing_ok=True)
        link.symlink_to(file.resolve())
        fetched += 1
    for name in PICTURES if fetched else ():
        try:
            download_file(PICTURES_URL + name, folder / name)
        except UserError as error:
            print(error, file=sys.stderr)
    return fetched


if __name__ == "__main__":
    if (count := fetch(Path(sys.argv[1]))) < len(NETWORKS):
        sys.exit(f"only {count} of {len(NETWORKS)} networks could be fetched")
