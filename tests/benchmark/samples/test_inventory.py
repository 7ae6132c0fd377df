"""One inventory says what each file in a folder is. What is recorded comes first, and the base settles a doubt."""

import json
import os
import shutil
from collections import Counter
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import pdmd
from pdmd.benchmark.samples.folder import Folder, read_folders
from pdmd.benchmark.samples.inventory import Inventory
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.suites import DIVERSITY, MOTION, load_prompts
from pdmd.errors import UserError
from pdmd.media import write_video
from tests.support.generated_folders import Case, clip, picture, write, write_case
from tests.support.read_folders import clips_in, match

CASES = 60


def inventories(folder: Path) -> dict[str, Inventory]:
    """Return a folder's final inventory for each suite that can read it."""
    by_suite = {}
    for suite in MOTION, DIVERSITY:
        try:
            by_suite[suite.name] = match(folder, suite, domain="open").inventory
        except UserError:
            continue
    return by_suite


@pytest.fixture
def cases(tmp_path) -> list[Case]:
    return [write_case(tmp_path / str(seed), seed) for seed in range(CASES)]


def test_each_file_is_in_the_inventory_once(cases) -> None:
    checked = 0
    for case in cases:
        folder = case.folders[0]
        on_disk = [path.relative_to(folder).as_posix() for path in folder.rglob("[!.]*") if path.is_file()]
        for inventory in inventories(folder).values():
            sample_files = [file for file in inventory.files if not (folder / file).is_dir()]
            left_out = [entry.file for entry in inventory.left_out]
            assert Counter([*sample_files, *inventory.frames, *left_out]) == Counter(on_disk), case
            assert set(inventory.frames.values()) == set(inventory.files) - set(sample_files), case
            checked += 1
    assert checked > CASES


def test_a_preview_or_a_copy_never_changes_the_samples(cases) -> None:
    changed = Counter()
    for case in cases:
        folder = case.folders[0]
        suite = DIVERSITY.name if case.styles[0].layout == "images" else MOTION.name
        before = inventories(folder).get(suite)
        for video in list(folder.rglob("*.mp4")) if suite == MOTION.name else ():
            is_piece = "split_clip" in video.parts or video.parent.name.endswith("firstframes_videos")
            if not (video.stem.endswith("-audio") or is_piece):
                write(video.with_suffix(".jpg"), picture(0, ".jpg"))
                write(video.with_suffix(".gif"), clip(0, ".gif"))
                shutil.copy(video, video.with_stem(f"{video.stem}-audio"))
                changed[suite] += 1
        for file in before.files if suite == DIVERSITY.name else ():
            if file.endswith(".png"):
                Image.open(folder / file).save((folder / file).with_suffix(".jpg"), quality=95)
                changed[suite] += 1
        after = inventories(folder).get(suite)
        assert (after and after.samples) == (before and before.samples), case
    assert min(changed.values()) > 10


@pytest.mark.parametrize(
    "command",
    [
        "bench --suite diversity --media base --media student --dry-run",
        "compare base student --suite diversity --names {seed}{prompt}",  # refused, once both folders are matched
        "compare base student --same-seed",
    ],
)
def test_a_command_lists_each_folder_once(command, tmp_path, cli, monkeypatch) -> None:
    for side in "base", "student":
        for name in "fox", "boat":
            write(tmp_path / side / "clips" / f"{name}.mp4", clip(0, ".mp4"))
            write(tmp_path / side / "clips" / f"{name}.png", picture(0, ".png"))
    listed = Counter()
    scandir = os.scandir

    def counting(path):
        listed[Path(path).as_posix()] += 1
        return scandir(path)

    monkeypatch.setattr("pdmd.benchmark.samples.listing.os", type("os", (), vars(os) | {"scandir": counting}))
    cli(*command.split())
    assert listed == {"base": 1, "base/clips": 1, "student": 1, "student/clips": 1}


def test_one_line_says_what_was_left_out(tmp_path, cli, capsys) -> None:
    for name in "fox", "boat":
        write(tmp_path / "base" / f"{name}.mp4", clip(0, ".mp4"))
    write(tmp_path / "base" / "log.txt", b"done")
    assert cli("compare", "base", "base", "--same-seed") == 0
    assert "base: " not in capsys.readouterr().err
    for name in "fox", "boat":
        write(tmp_path / "base" / f"{name}.png", picture(0, ".png"))
    assert cli("compare", "base", "base", "--same-seed") == 0
    assert "base: 2 clips; left out 2 previews" in capsys.readouterr().err.splitlines()


# Files that can be read in two ways


def write_frames(folder: Path, name: str, count: int, speed: int = 1) -> None:
    for number in range(count):
        write(folder / name.format(number), picture(0, Path(name).suffix, shift=speed * number))


@pytest.mark.parametrize(
    ("frames", "videos", "base", "clips"),
    [
        (9, ["video.mp4", "preview.gif"], [], ["fox"]),
        (9, ["a.mp4", "b.mp4", "c.gif"], [], ["fox"]),
        (5, ["a.mp4", "b.mp4"], [], ["fox/a.mp4", "fox/b.mp4"]),
        (3, ["a.mp4", "b.mp4"], ["fox"], ["fox"]),
        (9, ["a.mp4", "b.mp4"], ["fox/a.mp4", "fox/b.mp4"], ["fox/a.mp4", "fox/b.mp4"]),
    ],
)
def test_frames_beside_videos_are_one_clip_if_they_are_many_or_the_base_says_so(tmp_path, frames, videos, base, clips):
    write_frames(tmp_path / "fox", "frame_{:04}.png", frames)
    for video in videos:
        write(tmp_path / "fox" / video, clip(0, Path(video).suffix))
    stored = [Sample("fox", "", 0, file) for file in base]
    assert read_folders([tmp_path], stored)[tmp_path].clips.files == clips


@pytest.mark.parametrize(("length", "clips"), [(6, ["fox"]), (5, ["fox/a.mp4", "fox/b.mp4"])])
def test_images_beside_several_videos_are_references_unless_they_have_a_videos_length(tmp_path, length, clips) -> None:
    write_frames(tmp_path / "fox", "{}.png", 6)
    for name in "a.mp4", "b.mp4":
        write_video(tmp_path / "fox" / name, np.zeros((length, 32, 32, 3), np.uint8), 8)
    assert clips_in(tmp_path).files == clips


@pytest.mark.parametrize("place", [".", "fox"])
@pytest.mark.parametrize(("count", "speed"), [(3, 1), (5, 3), (17, 1)])
def test_moving_webp_frames_are_one_clip_and_so_are_their_frozen_partners(tmp_path, place, count, speed) -> None:
    base, student = tmp_path / "base", tmp_path / "student"
    write_frames(base / place, "ComfyUI_{:05}_.webp", count, speed)
    write_frames(student / place, "ComfyUI_{:05}_.webp", count, speed=0)
    assert [folder.clips.files for folder in read_folders([base, student]).values()] == [[place], [place]]


@pytest.mark.parametrize("seeds", [1, 8])
def test_frozen_clips_of_many_prompts_are_not_the_frames_of_one_clip(tmp_path, seeds) -> None:
    for number in range(24):
        write(tmp_path / f"ComfyUI_{number:05}_.webp", picture(number // seeds, ".webp"))
    inventory = clips_in(tmp_path)
    assert len(inventory.samples) == len(inventory.frozen) == 24
    assert "24 are single images" in inventory.summary()


@pytest.mark.integration
def test_images_beside_their_animations_are_measured_like_the_base_or_on_request(tmp_path, cli) -> None:
    def measured(*options: str) -> set[str]:
        assert cli("bench", "--suite", "diversity", "--media", "student", "--out", "new", *options) == 0
        return set(pdmd.results(tmp_path / "new" / "student")["file"])

    images = {f"{prompt}_seed{seed}.png" for prompt in ("fox", "boat") for seed in (0, 1)}
    for scene, image in enumerate(sorted(images)):
        for side in "base", "student":
            write(tmp_path / side / image, picture(scene, ".png", side=64))
        if scene:  # one image was not animated
            write((tmp_path / "student" / image).with_suffix(".mp4"), clip(scene, ".mp4"))
    assert cli("bench", "--suite", "diversity", "--media", "base", "--out", "stored") == 0
    assert measured("--base", "stored/base") == images
    assert measured("--images") == images
    assert {Path(file).suffix for file in measured()} == {".mp4"}
    comparison = pdmd.compare("stored/base", "new/student")  # measures the images, as the base has them
    assert {row["file"] for row in comparison.results.student.items} == images
    assert cli("bench", "--suite", "motion", "--media", "student", "--images") == 2


# A user's manifest


def with_manifest(folder: Path, listed: str, files: list[str]) -> Path:
    for scene, file in enumerate(files):
        ending = Path(file).suffix
        write(folder / file, picture(scene, ending) if ending == ".png" else clip(scene, ending))
    (folder / "manifest.jsonl").write_text(json.dumps({"id": "fox", "seed": 0, "file": listed}))
    return folder


def frames_in(folder: str) -> list[str]:
    return [f"{folder}/frame_{number}.png" for number in range(3)]


def test_a_job_does_not_pass_on_the_clips_of_an_old_manifest(tmp_path, cli, capsys) -> None:
    with_manifest(tmp_path / "base", "run7/fox.mp4", ["run7/fox.mp4"])
    with_manifest(tmp_path / "student", "run7/fox.mp4", ["run7/fox.mp4", "run8/fox.mp4"])
    assert cli("compare", "base", "student") == cli("bench", "--suite=motion", "--media=student") == 2
    assert capsys.readouterr().err.count("does not list 1 clip in its folder (run8/fox.mp4)") == 2
    assert not list(tmp_path.rglob("items.csv"))


@pytest.mark.parametrize(
    ("kind", "listed", "files", "unlisted"),
    [
        ("image", "old.png", ["old.png", "new.png"], "new.png"),
        ("clip", "old", frames_in("old") + frames_in("new"), "new"),
        ("clip", "fox.mp4", ["fox.mp4", *frames_in("run8/fox")], "run8/fox"),
        ("clip", "deleted.mp4", ["new.mp4"], "new.mp4"),
    ],
)
def test_any_kind_of_sample_has_to_be_listed(tmp_path, kind, listed: str, files: list[str], unlisted: str) -> None:
    with pytest.raises(UserError, match=rf"does not list 1 {kind} .*\({unlisted}\)"):
        Folder(with_manifest(tmp_path, listed, files)).inventory(kind)


@pytest.mark.parametrize(
    ("kind", "listed", "others"),
    [
        ("clip", "fox.mp4", ["fox.png", "fox.gif", "fox-audio.mp4", "input.png"]),
        ("clip", "fox/video.mp4", frames_in("fox")),
        ("image", "fox.png", ["fox-before-highres-fix.png", "film.mp4"]),
    ],
)
def test_what_is_no_sample_need_not_be_listed(tmp_path, kind, listed: str, others: list[str]) -> None:
    assert Folder(with_manifest(tmp_path, listed, [listed, *others])).inventory(kind).files == [listed]


def test_a_sample_may_be_listed_through_a_link(tmp_path) -> None:
    with_manifest(tmp_path, "newest/fox.mp4", ["7/fox.mp4"])
    (tmp_path / "newest").symlink_to("7")
    assert clips_in(tmp_path).files == ["newest/fox.mp4"]


# What pdmd has recorded

MODEL = """
import os
import numpy as np

def make(prompt, seed):
    if os.environ.get("STOP_AT") == prompt:
        raise KeyboardInterrupt
    return np.random.default_rng(seed).integers(0, 256, (3, 64, 64, 3), np.uint8)

make.fps = 8
"""
PROMPTS = ["a fox runs", "a boat sails", "a kite flies"]


@pytest.fixture
def sample(tmp_path, cli):
    def run(out: str, *options: str, prompts: list[str] = PROMPTS) -> int:
        (tmp_path / "model.py").write_text(MODEL)
        (tmp_path / f"{out}.txt").write_text("\n".join(prompts))
        return cli("sample", "model.py:make", "--prompts", f"{out}.txt", "--out", out, *options)

    return run


def test_the_samples_of_other_seeds_are_named_and_media_has_them_all(tmp_path, cli) -> None:
    prompts = [prompt.text for prompt in load_prompts(MOTION, "pans").prompts[:3]]
    (tmp_path / "list.txt").write_text("\n".join(prompts))
    sample = "sample", "pans", "--steps=1", "--prompts=list.txt", "--out=out"
    assert cli(*sample, "--seed=0", "--seed=1") == cli(*sample, "--seed=0") == 0
    inventory = match(tmp_path / "out", MOTION).inventory
    assert {sample.seed for sample in inventory.samples} == {0}
    assert "left out 3 samples of earlier commands" in inventory.summary()
    assert str(tmp_path / "out" / "media") in inventory.summary()
    everything = match(tmp_path / "out" / "media", MOTION).samples
    assert {(row.prompt, row.seed) for row in everything} == {(text, seed) for text in prompts for seed in (0, 1)}


def test_the_seeds_that_were_set_aside_for_a_function_are_named(tmp_path, sample) -> None:
    assert sample("out", "--seed", "0") == sample("out", "--seed", "1") == 0
    assert "left out 3 samples of earlier commands (earlier/" in match(tmp_path / "out", MOTION).inventory.summary()
    assert sample("out", "--seed", "0", "--seed", "1") == 0
    assert match(tmp_path / "out", MOTION).inventory.summary() == "6 clips"


def test_media_folders_of_two_lists_are_not_compared(sample, cli, capsys) -> None:
    assert sample("base") == sample("student", prompts=["a tram stops", "a swan glides", "a leaf falls"]) == 0
    assert cli("compare", "base/media", "student/media") == 2
    assert "a tram stops" in capsys.readouterr().err


def test_media_folders_of_a_list_whose_lines_have_moved_are_not_paired_by_name(sample, cli) -> None:
    assert sample("base") == sample("student", prompts=[*PROMPTS[1:], PROMPTS[0]]) == 0
    assert cli("compare", "base/media", "student/media") == 2


@pytest.mark.parametrize("wording", ["TOK a {}", "In a wide shot, one {} in soft light"])
def test_other_wordings_do_not_stop_the_comparison_of_media_folders(tmp_path, sample, cli, wording) -> None:
    reworded = [wording.format(text.removeprefix("a ")) for text in PROMPTS]
    assert sample("base") == sample("student", prompts=reworded) == 0
    assert cli("compare", "base/media", "student/media", "--json=answer.json") == 0
    assert "prompts are worded otherwise" in str(json.loads((tmp_path / "answer.json").read_text())["caveats"])


@pytest.mark.integration
def test_media_is_read_by_its_names_beside_a_base_that_was(tmp_path, sample, cli) -> None:
    """Up to 0.15.0, every folder media/ was read like that. Here the names would give other prompts than the ids."""
    ids = ["cat_1", "cat_2", "dog_1", "dog_2", "dog_3"]
    assert sample("out", "--seed", "42", prompts=[f"{id}.png|a {id} moves" for id in ids]) == 0
    shutil.copytree(tmp_path / "out" / "media", tmp_path / "copy")
    assert cli("bench", "--suite", "motion", "--media", "copy", "--out", "old") == 0
    assert cli("bench", "--suite", "motion", "--media", "out/media", "--out", "new") == 0
    for base, student in ("copy", "out/media"), ("old/copy", "out/media"), ("old/copy", "new/media"):
        assert cli("compare", base, student) == 0


def test_media_with_files_from_elsewhere_is_read_by_names_as_ever_and_with_a_warning(tmp_path, sample) -> None:
    assert sample("out") == 0
    write(tmp_path / "out" / "media" / "p009-8.mp4", clip(0, ".mp4"))
    inventory = match(tmp_path / "out" / "media", MOTION).inventory
    assert len(inventory.samples) == 4
    assert "does not list all" in inventory.notes[0]


@pytest.mark.parametrize("file", ["media/p009-8.mp4", "fox_00002_.mp4"])
def test_pdmds_own_folder_is_refused_with_a_clip_from_elsewhere(tmp_path, sample, file: str) -> None:
    assert sample("out") == 0
    write(tmp_path / "out" / file, clip(0, ".mp4"))
    with pytest.raises(UserError, match=rf"does not list 1 clip .*\({file}\); move"):
        clips_in(tmp_path / "out")


def test_the_file_whose_line_a_killed_sampling_has_not_written_is_no_reason_to_refuse(tmp_path, sample) -> None:
    assert sample("out") == 0
    manifest = tmp_path / "out" / "manifest.jsonl"
    manifest.write_text("".join(manifest.read_text().splitlines(keepends=True)[:2]))
    assert len(clips_in(tmp_path / "out").samples) == 2


def test_a_benchmark_with_fewer_prompts_and_seeds_leaves_a_folder_that_can_be_read(tmp_path, cli) -> None:
    command = "bench", "--suite=motion", "--model=pans", "--steps=1", "--out=out"
    assert cli(*command, "--limit=2", "--seeds=2") == cli(*command, "--limit=1", "--seeds=1") == 0
    (manifest,) = tmp_path.glob("out/*/manifest.jsonl")
    assert "1 clip; left out 3 samples of earlier commands" in clips_in(manifest.parent).summary()


def test_an_interrupted_sampling_gives_its_samples_and_says_that_it_is_unfinished(tmp_path, sample, monkeypatch):
    monkeypatch.setenv("STOP_AT", PROMPTS[2])
    assert sample("out") == 130
    for folder in tmp_path / "out", tmp_path / "out" / "media":
        media = match(folder, MOTION)
        assert [row.prompt for row in media.samples] == PROMPTS[:2]
        assert "unfinished, with 2 of 3 samples" in media.inventory.notes[0]
    for part in (tmp_path / "out").glob("manifest-*.jsonl"):
        part.write_text('{"id": "p0')  # the process was killed in its first line
    with pytest.raises(UserError, match="unfinished, with 0 of 3"):
        Folder(tmp_path / "out").inventory("clip")


def test_unrelated_images_are_never_one_moving_scene(tmp_path) -> None:
    """Three seeds may by chance run from dark to light."""
    for number, light in enumerate([60, 120, 180]):
        scene = np.random.default_rng(number).integers(light - 40, light + 40, (4, 4, 3), np.uint8)
        Image.fromarray(scene).resize((64, 64)).save(tmp_path / f"ComfyUI_{number:05}_.webp")
    assert len(clips_in(tmp_path).samples) == 3


def test_a_frozen_clip_that_is_no_sample_is_not_counted_as_frozen(tmp_path) -> None:
    for number in range(3):
        write(tmp_path / f"{PROMPTS[number]}_00001_.webp", picture(number, ".webp"))
    summary = match(tmp_path, MOTION, limit=1).inventory.summary()
    assert summary.startswith("1 clip, of which 1 are single images")


def test_a_sampling_that_lacks_only_some_seeds_is_unfinished(tmp_path, sample) -> None:
    assert sample("out", "--seed", "0", "--seed", "1") == 0
    manifest = tmp_path / "out" / "manifest.jsonl"
    manifest.write_text("".join(manifest.read_text().splitlines(keepends=True)[:4]))
    assert "4 of 6 samples" in match(tmp_path / "out", MOTION).inventory.notes[0]
