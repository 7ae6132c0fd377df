"""Measured results of tiny clips that pan over patches of colour, for the tests of the page."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
import pytest

from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.render.page import tiles
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import get_suite
from pdmd.media import write_png, write_video
from tests.support.measured import measure

PROMPTS = "cat", "dog", "fox", "owl", "rat"


def measured(
    folder: Path,
    suite: str = "motion",
    seeds: str = "0",
    frames: int = 6,
    speed: Callable[[str, int], int] = lambda prompt, seed: 2,
    prompts: Sequence[str] = PROMPTS,
    text: str | Mapping[str, str] = "a {}",
    black: str = "",
) -> Path:
    """Write a sample for each prompt and seed, and their result. `speed` gives a clip's pixels a frame, `text`
    is a pattern for the prompts' texts or has them by id, and `black` names an image that is black."""
    lines = []
    for number, prompt in enumerate(prompts):
        for seed in map(int, seeds):
            picture = np.random.default_rng([number, seed]).integers(0, 256, (12, 24, 3), np.uint8)
            picture = cv2.resize(picture, (128, 64), interpolation=cv2.INTER_CUBIC)
            file = f"{prompt}-{seed}.{'png' if frames == 1 else 'mp4'}"
            if frames == 1:
                write_png(folder / file, np.zeros_like(picture) if file == black else picture)
            else:
                clip = [np.roll(picture, -speed(prompt, seed) * time, axis=1)[:, :96] for time in range(frames)]
                write_video(folder / file, np.stack(clip), 8)
            words = text.format(prompt) if isinstance(text, str) else text[prompt]
            lines.append(json.dumps({"id": prompt, "seed": seed, "prompt": words, "file": file}))
    (folder / "manifest.jsonl").write_text("\n".join(lines))
    has_clips = suite == "diversity" and frames > 1
    samples = replace(read_media(folder, suite), clips=has_clips)
    measure(samples, Scorer(get_suite(suite, has_clips), {"dis": Dis()}), folder, reports=False)
    return folder


def make_clips_heavy(patch: pytest.MonkeyPatch) -> None:
    """Let pages treat these clips like real ones: too heavy to embed whole, and slow to shrink."""
    make_tile = tiles.TileMaker.tile
    patch.setattr(tiles, "LIGHT_BYTES", 0)
    patch.setattr(tiles, "USUAL_PIXELS", 6 * 64 * 96)
    patch.setattr(tiles.TileMaker, "tile", lambda self, saved, row, _, preview: make_tile(self, saved, row, 0, preview))
