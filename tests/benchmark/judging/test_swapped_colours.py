"""A student that draws other scenes than its base must not pass with its colour channels in the wrong order."""

from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.counts.swapped_colours import _status
from pdmd.benchmark.judging.gate_files import default_gates
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.media import write_png
from tests.support.film_clips import FILMS, Change, film, unchanged
from tests.support.viewer_students import levels

PROMPTS = 16
COUNT = "swapped_colours"


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def scene(prompt: int, rng: np.random.Generator) -> np.ndarray:
    """Return a picture with about the colours of a frame of the film, in a random layout and a random light."""
    colours = film(prompt % len(FILMS))[prompt].reshape(-1, 3)
    picture = cv2.resize(rng.choice(colours, (8, 12)).astype(np.float32), (144, 96), interpolation=cv2.INTER_CUBIC)
    return picture * rng.uniform(0.95, 1.05, 3)


def compared(change: Change, of_base: Change = unchanged, prompts: int = PROMPTS) -> Comparison:
    rng = np.random.default_rng(0)
    for prompt in range(prompts):
        for side, side_change in ("base", of_base), ("student", change):
            picture = levels(side_change(scene(prompt, rng)))
            write_png(Path(side, f"prompt {chr(97 + prompt)}.png"), np.ascontiguousarray(picture))
    return pdmd.compare("base", "student", out="results", quiet=True)


def bgr(picture: np.ndarray) -> np.ndarray:
    return picture[..., ::-1]


@pytest.mark.parametrize("bug", [bgr, lambda x: x[..., [1, 2, 0]], lambda x: 255 - x], ids=["BGR", "GBR", "negative"])
def test_a_bug_in_the_colours_of_other_scenes_fails(bug: Change) -> None:
    assert COUNT in compared(bug).failed


def test_small_pictures_are_checked_too() -> None:
    def small(picture: np.ndarray) -> np.ndarray:
        return picture[::2, ::2]

    assert COUNT in compared(lambda picture: bgr(small(picture)), of_base=small).failed
    assert COUNT not in compared(small, of_base=small).statuses


def test_the_report_names_the_bug_and_a_gates_file_can_allow_it() -> None:
    comparison = compared(bgr)
    assert "swapped or inverted colours" in comparison.summary[0]
    assert "BGR" in next_step(comparison).text
    Path("gates.toml").write_text(f'allow = ["{COUNT}"]')
    assert COUNT not in pdmd.compare("results/base", "results/student", gates="gates.toml").failed


def test_a_likely_bug_in_too_few_prompts_is_undecided() -> None:
    assert compared(bgr, prompts=8).statuses[COUNT] == "undecided"


def test_large_gains_outweigh_a_few_small_losses() -> None:
    """These are the gains in 16 prompts of MoGAN's published clips as BGR. Their signs alone prove nothing."""
    gains = np.array([-7.7, -6.3, -6, -1.5, -0.1, -0.1, 0.6, 12.4, 17.2, 17.5, 19.5, 19.7, 26.1, 29.8, 40.5, 49.6])
    assert _status(gains, default_gates("motion")) != "passed"
    assert _status(-gains, default_gates("motion")) == "passed"


@pytest.mark.parametrize(
    "look",
    [unchanged, lambda x: x + 0.4 * (x - x.mean(-1, keepdims=True)), lambda x: x * [0.95, 1, 1.05]],
    ids=["the same look", "more colour", "cooler light"],
)
def test_a_sound_student_has_no_swapped_colours(look: Change) -> None:
    assert COUNT not in compared(look).statuses


def test_grey_pictures_with_opposite_faint_casts_have_no_swapped_colours() -> None:
    def grey_with(cast: int) -> Change:
        return lambda picture: picture.mean(-1, keepdims=True) + cast * np.array([1, 0, -1])

    assert COUNT not in compared(grey_with(-3), of_base=grey_with(3)).statuses
