"""Which columns name the images that a model starts from. A wrong column trains on the results of the edits."""

import json
from pathlib import Path

import pytest

from pdmd.errors import UserError
from pdmd.io.prompt_files.image_columns import image_columns, row_images, unused_columns
from pdmd.io.prompt_files.prompt_file import parse_rows, read_rows


def images_of(cells: dict[str, object], edits: bool = True) -> list[str]:
    rows = parse_rows(json.dumps({"prompt": "make it rain"} | cells).encode(), "p.jsonl")
    return row_images(rows[0][1], image_columns(rows, edits)[0])


@pytest.mark.parametrize(
    ("cells", "images"),
    [
        ({"image": "a.png"}, ["a.png"]),
        ({"image": "[1] a.png", "file_name": "b.png"}, ["[1] a.png"]),
        ({"image": ["a.png", "b.png"]}, ["a.png", "b.png"]),
        ({"image": "after.png", "edit_image": "a.png"}, ["a.png"]),
        ({"image": "after.png", "edit_image": ["a.png", "b.png"]}, ["a.png", "b.png"]),
        ({"image": "after.png", "edit_image": "['a.png', \"b.png\"]"}, ["a.png", "b.png"]),
        ({"image": "after.png", "kontext_images": "a.png"}, ["a.png"]),
        ({"image_path": "after.png", "control_path_10": "b.png", "control_path_2": "a.png"}, ["a.png", "b.png"]),
        ({"edited_image": "after.png", "input_image": "a.png"}, ["a.png"]),
    ],
)
def test_editing_starts_from_the_sources(cells: dict[str, object], images: list[str]) -> None:
    assert images_of(cells) == images


def test_a_clip_starts_from_its_own_first_frame_and_not_from_a_control_video() -> None:
    assert images_of({"video_path": "a.mp4", "control_path": "pose.mp4"}, edits=False) == ["a.mp4"]


def test_a_row_without_a_source_does_not_fall_back_to_its_result() -> None:
    rows = parse_rows(b"image,prompt,edit_image\nb.png,rain,a.png\nd.png,snow,\n", "p.csv")
    with pytest.raises(UserError, match="line 3: 'edit_image' is missing"):
        image_columns(rows, edits=True)


def test_all_other_columns_with_images_are_found() -> None:
    rows = parse_rows(b"image,prompt,edit_image,mask,seed\nb.png,see c.png,a.png,,1\nd.png,snow,c.png,m.JPG,2", "p.csv")
    assert unused_columns(rows, ["edit_image"]) == ["image", "mask"]


def test_parquet_names_images_too(tmp_path: Path) -> None:
    pyarrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    table = pyarrow.table({"prompt": ["rain"], "edit_image": [["a.png", "b.png"]], "Image": ["c.png"], "n": [1]})
    parquet.write_table(table, tmp_path / "p.parquet")
    assert read_rows(tmp_path / "p.parquet")[0][1] == {
        "text": "rain",
        "edit_image": ["a.png", "b.png"],
        "image": "c.png",
    }


@pytest.mark.parametrize("header", ["Edit Image", "edit-image", "editImage", "Control Path 1"])
def test_a_column_is_known_however_a_spreadsheet_spells_it(header: str) -> None:
    rows = parse_rows(f"Prompt,File Name,{header}\nmake it rain,after.png,a.png\n".encode(), "p.csv")
    for edits, images in (True, ["a.png"]), (False, ["after.png"]):
        assert row_images(rows[0][1], image_columns(rows, edits)[0]) == images
