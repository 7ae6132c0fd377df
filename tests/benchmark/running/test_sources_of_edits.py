"""A benchmark of editing reads the file that the student was trained on, so it must edit the same images."""

from pathlib import Path

import pytest

from pdmd.benchmark.generate import _read_images
from pdmd.benchmark.running.first_frames import named_files
from pdmd.errors import UserError
from pdmd.io.prompt_files.image_columns import image_columns
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.io.prompt_files.prompt_set import parse_prompts
from pdmd.media import write_png
from tests.support.stock_pipelines import picture


def test_a_benchmark_edits_the_sources_and_not_the_results(tmp_path: Path) -> None:
    for seed, name in enumerate(["a.png", "b.png", "after.png"]):
        write_png(tmp_path / name, picture(seed))
    file = tmp_path / "edits.jsonl"
    file.write_text('{"prompt": "make it rain", "image": "after.png", "edit_image": ["a.png", "b.png"]}')
    (prompt,) = named_files(parse_prompts(file.read_bytes(), str(file), "open", 1), file, edits=True).prompts
    first, second = _read_images(prompt.first_frame)
    assert (first == picture(0)).all()
    assert (second == picture(1)).all()


def test_a_column_that_may_hold_the_sources_is_named(tmp_path: Path) -> None:
    """Otherwise the results of the edits would be edited, without a word."""
    file = tmp_path / "edits.csv"
    file.write_text("prompt,image,source_img\nmake it rain,after.png,a.png\n")
    warnings: list[str] = []
    read_rows(file, warnings.append)
    file.write_text(file.read_text().replace("source_img", "edit_image"))
    read_rows(file, warnings.append)
    (warning,) = warnings
    assert "'source_img' is not used" in warning
    assert "'edit_image'" in warning


def test_a_missing_image_points_to_the_column_that_has_one() -> None:
    with pytest.raises(UserError, match="if that is 'img', call this column 'image'"):
        image_columns([("line 2", {"text": "rain", "img": "a.png"})], edits=True)
    assert image_columns([("line 2", {"text": "rain", "image": "a.png"})], edits=True) == [["image"]]
