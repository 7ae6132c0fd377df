"""Copies and grids are left out of a folder's samples, and nothing else is, even if all samples look alike."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from pdmd.media import image_grid
from tests.support.read_folders import images_in

ANIMALS = ("cat", "dog", "fox")


def picture(seed: int, size: tuple[int, int] = (48, 48)) -> Image.Image:
    pixels = np.random.default_rng(seed).integers(0, 255, (6, 6, 3), np.uint8)
    return Image.fromarray(pixels).resize(size, Image.Resampling.BICUBIC)


def left_out(folder: Path, images: dict[str, Image.Image]) -> set[str]:
    for name, image in images.items():
        (folder / name).parent.mkdir(exist_ok=True)
        image.save(folder / name)
    return set(images_in(folder).stored_reasons())


@pytest.mark.parametrize(
    ("copy", "side"),
    [
        ("{animal}_seed{seed}.jpg", 48),
        ("{animal}_seed{seed}.webp", 24),
        ("{animal}_upscaled_seed{seed}.png", 96),
        ("4x_{animal}_seed{seed}.png", 96),
        ("{animal}_seed{seed}_RealESRGAN_x4plus_anime_6B.png", 96),
        ("thumbs/{animal}_seed{seed}_small.jpg", 24),
    ],
)
def test_a_collapsed_student_keeps_its_seeds_and_loses_their_copies(tmp_path, copy: str, side: int) -> None:
    samples, copies = {}, {}
    for prompt, animal in enumerate(ANIMALS):
        for seed in range(2):
            samples[f"{animal}_seed{seed}.png"] = picture(prompt)
            copies[copy.format(animal=animal, seed=seed)] = picture(prompt, (side, side))
    assert left_out(tmp_path, samples | copies) == copies.keys()


def test_pixels_decide_between_files_of_the_same_name(tmp_path) -> None:
    black = Image.new("RGB", (48, 48))
    images = {"cat.png": picture(0), "cat.jpg": picture(1), "dog.png": black, "dog.jpg": black}
    assert left_out(tmp_path, images) == {"dog.jpg"}


def test_a_web_ui_s_earlier_stage_is_left_out_by_its_name(tmp_path) -> None:
    images = {"00001-42-before-face-restoration.png": picture(0), "00002-42.png": picture(1)}
    assert left_out(tmp_path, images) == {"00001-42-before-face-restoration.png"}


def test_a_grid_has_to_show_samples_unless_its_whole_name_says_so(tmp_path) -> None:
    """The grid's samples are far from it in the folder's order, and of a size that is not the usual one."""
    samples = {f"ant_{seed}.png": picture(seed) for seed in range(20)}
    samples |= {f"owl_{seed}.png": picture(20 + seed) for seed in range(20)}
    samples |= {f"yak_{seed}.png": picture(40 + seed, (48, 64)) for seed in range(2)}
    samples["a long Roman mosaic of fish.png"] = picture(50, (96, 48))
    grids = {
        "grid_yak.png": Image.fromarray(np.hstack([samples["yak_0.png"], samples["yak_1.png"]])),
        "xyz_grid-0001-42.png": picture(51, (120, 60)),
        "txt2img-grids/ant.png": picture(52, (64, 64)),
    }
    assert left_out(tmp_path, samples | grids) == grids.keys()


@pytest.mark.parametrize(
    ("name", "columns", "side"), [("samples_grid", 4, 37), ("ant_montage", 2, 80), ("mosaic 2", 8, 24)]
)
def test_a_sheet_of_resized_samples_is_left_out_and_a_picture_of_a_mosaic_is_not(tmp_path, name, columns, side) -> None:
    samples = {f"ant_{seed}.png": picture(seed) for seed in range(16)}
    sheet = Image.new("RGB", (columns * (side + 3), 2 * (side + 3) + 10), "white")
    for index in range(2 * columns):
        sheet.paste(picture(index).resize((side, side)), (index % columns * (side + 3), index // columns * (side + 3)))
    samples["a long Roman mosaic of fish.png"] = picture(50, (144, 96))
    assert left_out(tmp_path, samples | {f"{name}.png": sheet}) == {f"{name}.png"}


@pytest.mark.parametrize("seeds", [(0, 1, 2, 3), (0, 0, 0, 0)])
def test_a_sheet_of_enlarged_samples_is_left_out_whatever_its_name(tmp_path, seeds: tuple[int, ...]) -> None:
    samples = {f"ant_{index}.png": picture(seed) for index, seed in enumerate(seeds)}
    tiles = [np.asarray(image) for image in samples.values()]
    sheet = Image.fromarray(image_grid(tiles, columns=2, scale=3))
    assert left_out(tmp_path, samples | {"overview.png": sheet}) == {"overview.png"}


def test_a_wider_view_of_a_collapsed_student_s_scene_stays_a_sample(tmp_path) -> None:
    samples = {f"ant_{seed}.png": picture(0) for seed in range(4)}
    wider = picture(1, (288, 96))
    wider.paste(picture(0, (96, 96)), (96, 0))
    assert not left_out(tmp_path, samples | {"ant_4.png": wider})
