"""Version 0.4.0, docs/measure.md and docs/compare.md: say how files are named, and ask for pairs or for sets."""

from pathlib import Path

from common import pan, run

import pdmd
from pdmd.media import write_png

for prompt in range(10):
    for seed in range(2):
        image = pan(2 * prompt + seed, 0)[0]
        write_png(Path(f"base/{prompt}_{seed}.png"), image)
        write_png(Path(f"student/gpu{prompt % 4}-{seed}-{prompt}.png"), image)

patterns = "--names", "{prompt}_{seed}", "--names", "gpu*-{seed}-{prompt}"
assert "the same files" in run("compare", "base", "student", *patterns, "--as", "pairs", "--out", "results")
assert pdmd.results("results/student").groupby("id").size().tolist() == [2] * 10
run("compare", "base", "student", "--as", "sets", code=2)  # without the weights of DINOv2
