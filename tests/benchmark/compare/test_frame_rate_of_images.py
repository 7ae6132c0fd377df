"""An image has no frame rate, so what its model or its file states never blocks a comparison."""

import numpy as np

from pdmd import compare
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import DIVERSITY
from pdmd.media import write_video
from pdmd.sample import load_model


def tiles(seed: int) -> np.ndarray:
    return np.random.default_rng(seed).integers(50, 200, (8, 8, 3), dtype=np.uint8).repeat(8, 0).repeat(8, 1)


def test_models_of_images_may_state_different_frame_rates(tmp_path):
    """A function gets 16 frames a second by default, and a pipeline of images 1."""

    def base(prompt, seed):
        return tiles(seed)

    def student(prompt, seed):
        return tiles(seed + 100)

    base.fps = 1
    base.domain = student.domain = "sprites"
    results = run_suite(Request(DIVERSITY, [load_model(base), load_model(student)], tmp_path, limit=2, quiet=True))
    assert (tmp_path / "report.md").is_file()
    assert compare(*results).changes


def test_videos_of_one_frame_may_state_different_frame_rates(cli, tmp_path, capfd):
    for side, rates in ("base", (8, 8, 8)), ("student", (24, 24, 30)):
        for seed, animal in enumerate(("crane", "lynx", "otter")):
            write_video(tmp_path / side / f"a {animal}.mp4", tiles(seed)[None], rates[seed])
    code = cli("compare", "base", "student", "--allow-undecided")
    said = "".join(capfd.readouterr())
    assert code == 0, said
    assert "student against base" in said
    assert "not comparable" not in said
    assert "frame rate" not in said
