"""Which columns name the images that a model starts from. A wrong column trains on the results of the edits."""

import json
from pathlib import Path

import pandas as pd
import pytest

from pdmd.errors import UserError
from pdmd.io.prompt_files.image_columns import check_files_are_used, image_columns, row_images, unused_columns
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


def refusal(file: Path, frames: int = 5) -> str:
    """Return why a model that takes no images refuses a file of prompts, or ""."""
    try:
        check_files_are_used(read_rows(file), file, "wan", takes_images=False, frames=frames)
    except UserError as error:
        return str(error)
    return ""


@pytest.mark.parametrize(
    ("column", "cells", "frames", "refused_cell"),
    [
        ("notes", ["approved by Anna", "too dark", "client wants it delivered as .mp4"], 5, ""),
        ("notes", ["brighter than draft_v2.jpg", "client wants it delivered as .png"], 5, ""),
        ("notes", ["", "looks better than the old render.png"], 5, ""),
        ("notes", ["like the old render.png", "ok", "send it as .mp4"], 5, ""),
        ("pose", ["none", "b.png"], 5, "b.png"),
        ("depth", ["my maps/a cat.tiff", "my maps/a dog.tiff"], 1, "my maps/a cat.tiff"),
        ("ref", ["not needed here", "on the disk.png"], 1, "on the disk.png"),
        ("image", ["a cat.png"], 5, "a cat.png"),  # first frames
        ("file_name", ["a.png", "b.png"], 5, ""),  # a data set's own images
        ("path", ["a.jpg", "b.mp4"], 5, ""),
        ("image", ["a cat sits on a wall"], 5, ""),  # a description of the first frame
    ],
)
@pytest.mark.parametrize("ending", [".csv", ".jsonl", ".parquet"])
def test_files_are_told_from_notes(tmp_path, column, cells, frames, refused_cell, ending) -> None:
    (tmp_path / "on the disk.png").touch()
    table, file = pd.DataFrame({"prompt": "a cat", column: cells}), tmp_path / f"p{ending}"
    if ending == ".parquet":
        pytest.importorskip("pyarrow")
        table.to_parquet(file)
    else:
        file.write_text(table.to_csv(index=False) if ending == ".csv" else table.to_json(orient="records", lines=True))
    if not refused_cell:
        assert not refusal(file, frames)
        return
    number = cells.index(refused_cell) + (2 if ending == ".csv" else 1)
    assert f" {number}: wan would not get the file {refused_cell!r} in the column {column!r}" in refusal(file, frames)


def test_nested_images_are_found(tmp_path: Path) -> None:
    pytest.importorskip("pyarrow")
    table = pd.DataFrame({"prompt": ["a", "b"], "ref": [None, {"bytes": b"\xff", "path": "1.png"}]})
    table.to_parquet(tmp_path / "p.parquet")
    assert "row 2: wan would not get the file '1.png'" in refusal(tmp_path / "p.parquet")
    (tmp_path / "p.jsonl").write_text('{"prompt": "a", "controls": [{"type": "depth", "path": "1.png"}]}')
    assert "'1.png' in the column 'controls'" in refusal(tmp_path / "p.jsonl")


@pytest.mark.integration
@pytest.mark.parametrize("column", ["image", "input_image"])
def test_every_command_refuses_first_frames_for_a_model_that_takes_none(refused, tmp_path, column) -> None:
    file = tmp_path / "p.csv"
    file.write_text(f"prompt,{column}\na red circle,1.png\n")
    bench = "bench", "--model=sprites", f"--prompts={file}"
    train = "train", "--teacher=sprites", f"--set=prompts={file}"
    for command in train, (*train, "--dry-run"), bench, (*bench, "--dry-run"), ("sample", "sprites", bench[-1]):
        assert f"sprites would not get the file '1.png' in the column '{column}'" in refused(*command)
