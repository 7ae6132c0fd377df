"""Version 0.10.0, docs/same-seed.md: a golden test writes its references, and keeps its failures."""

import os
from contextlib import suppress
from pathlib import Path

import numpy as np
from PIL import Image

import pdmd

patches = np.random.default_rng(0).integers(0, 200, (3, 8, 8, 3), np.uint8)
images = [Image.fromarray(patch).resize((64, 64)) for patch in patches]
os.environ |= {"PDMD_UPDATE_REFERENCES": "1", "PDMD_FAILURES": "failures"}
pdmd.assert_same_sample(images, "references", batch=True)
pdmd.assert_same_sample(np.asarray(images[0]) / 255, "first.npy")

del os.environ["PDMD_UPDATE_REFERENCES"]
pdmd.assert_same_sample(images, "references", min_psnr=40, min_ssim=0.99)
with suppress(AssertionError):
    pdmd.assert_same_sample(images[1], "first.npy")
assert list(Path("failures").glob("*.npy"))
