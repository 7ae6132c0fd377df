"""Noise is found at any grain, and textures that resemble it are not, as long as their partners resemble it too."""

import cv2
import numpy as np
import pytest

from pdmd.benchmark.artefacts.clip_statistics import image_statistics
from pdmd.benchmark.artefacts.detectors import Samples
from pdmd.benchmark.artefacts.faults import find_artefacts
from tests.support.film_clips import FILMS, blobs, film

SIZE = 448, 256


def photo(number: int) -> np.ndarray:
    return cv2.resize(film(number)[0], SIZE)


def row(image: np.ndarray) -> dict[str, str]:
    return {"id": "a prompt"} | {name: str(value) for name, value in image_statistics(image).values().items()}


def artefacts(sample: dict[str, str], partner: dict[str, str]) -> set[str]:
    return {name for name, has_it in find_artefacts(Samples([sample], [partner])).items() if has_it[0]}


@pytest.mark.parametrize(("grain", "channels"), [(1, 3), (2, 1), (4, 3), (8, 1), (8, 3), (16, 3), (32, 3)])
def test_noise_of_any_grain_is_static_and_nothing_else(grain: int, channels: int) -> None:
    """A student with decoded latent noise passed, "but it has 41 % more colour"."""
    noise, partner = row(blobs(SIZE, grain, channels)), row(photo(1))
    assert artefacts(noise, partner) == {"static"}


def test_black_bars_do_not_hide_noise() -> None:
    assert artefacts(row(np.pad(blobs(SIZE, 8), ((40, 40), (0, 0), (0, 0)))), row(photo(1))) == {"static"}


def test_gravel_is_no_noise_if_its_partner_shows_gravel() -> None:
    gravel, partner = (row(blobs(SIZE, 6, channels=1, seed=seed)) for seed in range(2))
    assert "static" not in artefacts(gravel, partner)


def test_one_picture_among_the_textures_of_a_base_does_not_make_its_partner_noise() -> None:
    """Both models draw gravel, but one sample of the base happens to have a layout."""
    gravel = [row(blobs(SIZE, 6, channels=1, seed=seed)) for seed in range(7)]
    assert not find_artefacts(Samples(gravel[:4], [row(photo(1)), *gravel[4:]]))["static"].any()
    among_pictures = Samples(gravel[:3], [row(photo(1)), row(photo(2)), gravel[3]])
    assert find_artefacts(among_pictures)["static"].tolist() == [True, True, False]


def test_photographs_patterns_and_blank_pictures_are_no_noise() -> None:
    chessboard = np.uint8((np.indices((256, 448, 3))[:2] // 32).sum(axis=0) % 2 * 255)
    stars = cv2.dilate(np.uint8(255 * (np.random.default_rng(0).random((256, 448, 3)) < 0.001)), np.ones((4, 4)))
    for image in *map(photo, range(len(FILMS))), chessboard, stars, 0 * stars, photo(0)[:8, :8]:
        assert "static" not in artefacts(row(image), row(photo(1)))


def test_crisp_confetti_is_no_noise() -> None:
    rng, confetti = np.random.default_rng(0), np.zeros((128, 192, 3), np.uint8)
    for _ in range(2000):
        cv2.circle(confetti, rng.integers((192, 128)).tolist(), 6, rng.integers(256, size=3).tolist(), -1, cv2.LINE_AA)
    assert "static" not in artefacts(row(confetti), row(photo(1)))
