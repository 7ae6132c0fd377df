"""What other tools leave beside the clips is no sample: the source's frames, and the pieces of VBench-Long."""

import json
from pathlib import Path

import pytest

from pdmd.benchmark.samples.folder import read_folders
from pdmd.benchmark.samples.manifest import Sample
from tests.support.generated_folders import clip, picture, write, write_pieces
from tests.support.read_folders import clips_in


def write_prompt_folder(folder: Path, videos: list[str], first_video: int = 1, frames_scene: int = 0) -> None:
    for number in range(6):
        write(folder / "fox" / f"frame_{number}.png", picture(frames_scene, ".png", shift=number))
    for scene, name in enumerate(videos, start=first_video):
        write(folder / "fox" / f"{name}.mp4", clip(scene, ".mp4"))


def samples_of(*folders: Path, stored: str = "") -> list[list[str]]:
    stored_samples = [Sample("fox", "", 0, stored)] if stored else []
    return [folder.inventory("clip").files for folder in read_folders(folders, stored_samples).values()]


@pytest.mark.parametrize("videos", [["seed0", "seed1"], ["out_seed_42_a", "out_seed_7_b"]])
def test_videos_that_are_named_as_seeds_are_the_clips(tmp_path, videos: list[str]) -> None:
    write_prompt_folder(tmp_path, videos)
    assert samples_of(tmp_path) == [[f"fox/{name}.mp4" for name in videos]]


@pytest.mark.parametrize(("videos", "are_frames"), [(["seed0", "seed1"], False), (["clip_480", "clip_720"], True)])
def test_a_stored_base_of_frames_wins_unless_the_videos_state_their_seeds(tmp_path, videos, are_frames) -> None:
    write_prompt_folder(tmp_path, videos)
    assert (samples_of(tmp_path, stored="fox") == [["fox"]]) == are_frames


@pytest.mark.parametrize(
    ("student", "samples"),
    [
        ({"first_video": 5}, ["fox/fast.mp4", "fox/slow.mp4"]),
        ({"first_video": 5, "frames_scene": 9}, ["fox"]),
        ({}, ["fox"]),
    ],
)
def test_frames_that_both_sides_share_beside_different_videos_are_their_input(tmp_path, student, samples) -> None:
    write_prompt_folder(tmp_path / "base", ["fast", "slow"])
    write_prompt_folder(tmp_path / "student", ["fast", "slow"], **student)
    assert samples_of(tmp_path / "base", tmp_path / "student") == [samples, samples]


def test_numbered_videos_are_only_the_clips_if_they_are_what_differs(tmp_path) -> None:
    """A model's control videos are numbered too. Compared in place of its frames, they would let any student pass."""
    write_prompt_folder(tmp_path / "base", ["video_1", "video_2"])
    write_prompt_folder(tmp_path / "other frames", ["video_1", "video_2"], frames_scene=9)
    write_prompt_folder(tmp_path / "other videos", ["video_1", "video_2"], first_video=5)
    assert samples_of(tmp_path / "base", tmp_path / "other frames") == [["fox"]] * 2
    assert samples_of(tmp_path / "base", tmp_path / "other videos") == [["fox/video_1.mp4", "fox/video_2.mp4"]] * 2


@pytest.mark.parametrize("videos", [["input_seed42", "out_seed42"], ["seed42", "seed42_preview"]])
def test_videos_of_one_seed_leave_the_frames_as_the_clip(tmp_path, videos: list[str]) -> None:
    write_prompt_folder(tmp_path / "base", videos)
    write_prompt_folder(tmp_path / "student", videos, frames_scene=9)
    assert samples_of(tmp_path / "base", tmp_path / "student") == [["fox"]] * 2


def test_a_base_that_has_nothing_but_frames_is_compared_with_the_students_frames(tmp_path) -> None:
    write_prompt_folder(tmp_path / "base", [])
    write_prompt_folder(tmp_path / "student", ["seed0", "seed1"], frames_scene=9)
    assert samples_of(tmp_path / "base", tmp_path / "student") == [["fox"], ["fox"]]


def write_clips(folder: Path, *files: str) -> None:
    for file in files:
        write(folder / file, clip(0, ".mp4"))


@pytest.mark.parametrize("place", ["", "human_action/"])
def test_all_that_vbench_long_writes_is_left_out_and_named(tmp_path, place: str) -> None:
    """The names come from __init__.py, utils.py and static_filter.py in VBench's package vbench2_beta_long."""
    pieces = [
        *(
            "split_clip/a fox-0/a fox-0_000.mp4",
            "split_clip/a fox-0/a fox-0_001.mp4",
            "split_clip/a fox-1/a fox-1_full.mp4",
        ),
        *("split_scene/owl/owl-Scene-0.mp4", "split_clip/owl-Scene-0/owl-Scene-0_000.mp4"),
        *("split_clip/cat.mov/cat.mov_000.mp4", "background_consistency_cat_firstframes_videos/a fox-0.mp4"),
        "temporal_filtered_cilps/filtered_videos/a fox-0.mp4",
        "temporal_filtered_cilps/filtered_videos/split_clip/a fox-0/a fox-0_000.mp4",
    ]
    samples = ["a fox-0.mp4", "a fox-1.mp4", "cat.mov", "owl.mp4"]
    write_clips(tmp_path / place, *samples, *pieces)
    inventory = clips_in(tmp_path)
    assert inventory.files == [place + file for file in samples]
    assert f"left out {len(pieces)} pieces" in inventory.summary()
    assert "VBench-Long" in inventory.summary()


@pytest.mark.parametrize(
    "files",
    [
        ["fox.mp4", "takes/fox/fox_000.mp4"],
        ["fox.mp4", "split_clip/fox/other.mp4"],
        ["fox.mp4", "split_clip/owl/owl_000.mp4"],
        ["split_clip/fox/fox_000.mp4", "split_clip/fox/fox_001.mp4"],
    ],
)
def test_other_layouts_keep_all_their_clips(tmp_path, files: list[str]) -> None:
    write_clips(tmp_path, *files)
    assert clips_in(tmp_path).files == files


def test_pieces_beside_a_manifest_need_no_warning(tmp_path) -> None:
    write_clips(tmp_path, "fox.mp4")
    write_pieces(tmp_path / "fox.mp4", clip(0, ".mp4"))
    (tmp_path / "manifest.jsonl").write_text(json.dumps({"id": "fox", "seed": 0, "file": "fox.mp4"}))
    inventory = clips_in(tmp_path)
    assert inventory.files == ["fox.mp4"]
    assert not inventory.has_severity("warning")


def test_pieces_stay_with_a_warning_if_a_stored_base_has_them(tmp_path) -> None:
    """They would otherwise count as missing, and fail a sound student."""
    piece = "split_clip/fox/fox_000.mp4"
    write_clips(tmp_path, "fox.mp4", piece)
    inventory = read_folders([tmp_path], [Sample("fox", "", 0, piece)])[tmp_path].inventory("clip")
    assert inventory.files == ["fox.mp4", piece]
    assert "measure the base again" in inventory.notes[0]
