"""The default training prompts of earlier versions of pdmd.

A run that began with these prompts also resumes with them.
"""

from __future__ import annotations

from importlib.resources import files

import numpy as np


def earlier_captions(n: int, seed: int) -> list[str]:
    """Return at most n random lines of prompts/training.txt. The same seed gives the same lines."""
    lines = files("pdmd.prompts").joinpath("training.txt").read_text(encoding="utf-8").splitlines()
    return [lines[i] for i in np.random.default_rng(seed).permutation(len(lines))[:n]]
