"""Users can say how their files are named. However names are read, an artefact of nearly all samples fails."""

import json
from itertools import product
from unittest.mock import patch

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.samples.matching import named_prompts
from pdmd.benchmark.samples.matching.name_pattern import parse_pattern, samples_by_pattern
from pdmd.benchmark.samples.matching.pairing import joint_table
from pdmd.benchmark.suites import MOTION
from pdmd.errors import UserError
from tests.support.moving_squares import clips
from tests.support.paired_names import files, paired
from tests.support.read_folders import match


def read(pattern: str, *names: str) -> list[tuple[str, int]]:
    matches = {name: parse_pattern(pattern).read(name) for name in names}
    return [(sample.id, sample.seed) for sample in samples_by_pattern(matches)]


@pytest.mark.parametrize(
    ("pattern", "name", "expected"),
    [
        ("{category}/{prompt}_{seed}", "spatial/0012_3.mp4", ("spatial/12", 3)),
        ("{prompt}_{seed}.png", "2_dogs_on_1_sofa_42.PNG", ("2_dogs_on_1_sofa", 42)),
        ("rank*_{prompt}", "run/Rank3_a_red_fox.webp", ("a_red_fox", 0)),
        ("{seed}-{id:04d}*", "7-0031final.mp4", ("31", 7)),
        ("{prompt}_*", "a_cat_00001_.png", ("a_cat", 0)),  # not the prompt a_cat_00001, with nothing for *
        ("{prompt}_*", "12_.png", ("12", 0)),
        ("{prompt}_*", "room_12_3.png", ("room_12", 0)),
        ("{prompt+1}", "0000.mp4", ("1", 0)),
        ("{prompt}\\{seed}", "a cat (v1.5)/9.png", ("a cat (v1.5)", 9)),
    ],
)
def test_a_pattern_gives_the_prompt_and_the_seed(pattern, name, expected):
    assert read(pattern, name) == [expected]


def test_folders_above_a_pattern_tell_prompts_apart_and_files_without_seeds_are_numbered():
    assert read("{prompt}-*", "a/1-x.png", "a/1-y.png", "b/1-x.png") == [("a/1", 0), ("a/1", 1), ("b/1", 0)]


def test_files_without_seeds_are_numbered_as_people_count():
    """As text, 10 comes before 9, which paired each sample with the wrong one of the other folder."""
    matches = {name: parse_pattern("{prompt}-*").read(name) for name in ("cat-10.png", "cat-11.png", "cat-9.png")}
    assert {sample.seed: sample.file for sample in samples_by_pattern(matches)}[0] == "cat-9.png"


@pytest.mark.parametrize("pattern", ["{promt}", "{prompt", "{seed}", "{prompt}{seed}{seed}", "{prompt}" + "*_" * 9])
def test_a_bad_pattern_is_refused(pattern):
    with pytest.raises(UserError, match="--names"):
        parse_pattern(pattern)


def test_a_name_that_fits_in_countless_ways_but_for_its_end_is_rejected_at_once():
    assert parse_pattern("{prompt}_*_*_*_*_*_*_*!").read("_" * 240 + ".png") is None


@pytest.mark.parametrize(
    ("pattern", "name", "advice"),
    [
        ("{prompt}_{seed}_*", "{prompt}_{seed}_20250301_10{n}", "{prompt}_{seed}_*_*"),
        ("{prompt}_{seed}_*.mp4", "{prompt}_{seed}_euler_20_final", "{prompt}_{seed}_*_*.mp4"),
        ("*-{seed}-{prompt}", "20250301-10{n}-{seed}-{prompt}", "*-*-{seed}-{prompt}"),
        ("{prompt}_*", "{prompt}_20250301_10{n}_0", "{prompt}_*_*"),
        ("*_{prompt}", "20250301_10{n}_{prompt}", "*_*_{prompt}"),
        ("{prompt}_{seed}_*_*", "{prompt}_{seed}_20250301_10{n}", ""),
        ("{prompt}_{seed}_*", "{prompt}_1_{seed}_final", ""),
        ("{prompt}_*", "a_{prompt}_{seed}", ""),
    ],
)
def test_a_star_that_may_stand_for_several_parts_is_named(tmp_path, capsys, pattern, name, advice):
    """With one * for a date and a time, each seed counted as a prompt, and the date as its seed."""
    for n, (prompt, seed) in enumerate(product(("red_fox", "red_boat", "tall_tower"), (42, 43))):
        (tmp_path / f"{name.format(prompt=prompt, seed=seed, n=n)}.mp4").write_bytes(bytes([n]))
    match(tmp_path, MOTION, pattern=parse_pattern(pattern))
    warning = capsys.readouterr().err
    assert warning.endswith(f'one of 3, write --names "{advice}"\n') if advice else not warning


def test_a_pattern_finds_the_prompts_of_a_suite(tmp_path):
    folder = clips(tmp_path / "clips", 1, ["x7-m001-5", "x8-m002-5", "notes"])
    media = match(folder, MOTION, pattern=parse_pattern("*-{prompt}-{seed}"))
    assert [(sample.id, sample.seed, bool(sample.prompt)) for sample in media.samples] == [
        ("m001", 5, True),
        ("m002", 5, True),
    ]
    assert media.left_out == {"notes.mp4": "does not fit --names"}


def test_a_number_in_a_pattern_is_a_line_of_a_list_without_ids(tmp_path):
    (tmp_path / "list.txt").write_text("A fox runs.\nA hare jumps.\n")
    folder = clips(tmp_path / "clips", 1, ["0-0_ema", "1-0_ema"])
    media = match(folder, MOTION, tmp_path / "list.txt", pattern=parse_pattern("{prompt+1}-{seed}_*"))
    assert [sample.prompt for sample in media.samples] == ["A fox runs.", "A hare jumps."]


def test_each_folder_may_have_its_own_pattern(cli, tmp_path, refused):
    clips(tmp_path / "base", 6, [f"{kind}_{number:04}" for kind in ("walk", "jump") for number in (1, 2, 3)])
    clips(tmp_path / "student", 6, [f"{number} of {kind}" for kind in ("walk", "jump") for number in (0, 1, 2)])
    patterns = "--names={category}_{prompt}", "--names={prompt+1} of {category}"
    assert cli("compare", "base", "student", *patterns, "--json", "answer.json") == 0
    answer = json.loads((tmp_path / "answer.json").read_text())
    assert answer["same_files"]
    assert answer["changes"][0]["n"] == 6
    assert "such as 0 of jump.mp4" in refused("compare", "base", "student", patterns[0])
    assert "once for each folder" in refused("compare", "base", "student", *patterns, patterns[0])


def test_a_pattern_pairs_files_in_folders_with_a_flat_folder_unless_the_prompt_is_in_several():
    def paired_ids(*sides: list[str]) -> list[tuple[str, str]]:
        pattern, tables = parse_pattern("{prompt}-{seed}"), []
        for names in sides:
            tables.append(samples_by_pattern({f"{name}.png": pattern.read(f"{name}.png") for name in names}))
        return [(base.id, student.id) for base, student in joint_table(*tables).pairs]

    in_folders, flat = ["a/cat-0", "a/cat-1", "b/dog-0", "a/fox-0", "b/fox-0"], ["Cat-0", "dog-0", "fox-0"]
    assert paired_ids(in_folders, flat) == [("a/cat", "Cat"), ("b/dog", "dog")]
    assert paired_ids(flat, in_folders) == [("Cat", "a/cat"), ("dog", "b/dog")]
    assert paired_ids(in_folders, ["c/cat-0", "d/dog-0"]) == []


def test_clips_that_all_stand_still_fail_although_their_categories_are_taken_for_prompts(tmp_path):
    names = [f"{kind}_{number}" for kind in ("walk", "jump") for number in (1, 2, 3)]
    comparison = pdmd.compare(clips(tmp_path / "a", 6, names), clips(tmp_path / "b", 0, names), out=tmp_path / "out")
    assert comparison.changes[0].n == 2
    assert "still" in comparison.failed
    assert any('--names "{prompt}"' in note for note in comparison.notes)


def test_numbers_after_an_s_are_seeds_only_if_the_prompts_share_them():
    names = [f"p{prompt}_s{seed}.png" for prompt in range(3) for seed in (4, 7)]
    assert [(sample.id, sample.seed) for sample in paired(names, names).sides[0][:2]] == [("p0", 4), ("p0", 7)]
    assert len(paired(["cat_s4.png", "dog_s4.png"], ["cat_s50.png", "dog_s50.png"]).pairs) == 2


def test_folders_that_count_from_0_and_from_1_are_paired_in_their_order():
    base, student = ([f"{number:04}.mp4" for number in np.arange(12) + first] for first in (1, 0))
    assert files(paired(base, student)) == list(zip(base, student, strict=True))


CAPTIONS = {"a dog.mp4": "A dog runs, then sits.", "b/7.mp4": "Two boats.", "c/7.mp4": "Two boats."}


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("tabs.txt", "".join(f"{file}#0\t{caption}\n{file}#1\tAnother.\n" for file, caption in CAPTIONS.items())),
        ("commas.txt", "video,caption\n" + "".join(f'{file},"{caption}"\n' for file, caption in CAPTIONS.items())),
        ("plain.json", json.dumps(CAPTIONS)),
        ("nested.json", json.dumps({f"D:/data/{file[:-4]}": {"caption": text} for file, text in CAPTIONS.items()})),
        ("paths.json", json.dumps([{"path": f"/data/{file}", "cap": [text]} for file, text in CAPTIONS.items()])),
    ],
)
def test_a_list_of_captions_names_its_files(tmp_path, name, text):
    for file in CAPTIONS:
        (tmp_path / "clips" / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "clips" / file).write_bytes(file.encode())
    (tmp_path / name).write_text(text)
    media = match(tmp_path / "clips", MOTION, tmp_path / name)
    assert {sample.file: sample.prompt for sample in media.samples} == CAPTIONS


def test_a_users_list_is_indexed_once_if_the_names_are_plain(tmp_path):
    """Each index of 100,000 prompts takes a second."""
    (tmp_path / "prompts.txt").write_text("a castle\na dog\na fox\n")
    with patch.object(named_prompts, "TextIndex", wraps=named_prompts.TextIndex) as index:
        media = match(clips(tmp_path / "clips", 1, ["a castle", "a fox"]), MOTION, tmp_path / "prompts.txt")
    assert [sample.id for sample in media.samples] == ["p001", "p003"]
    assert (media.domain, index.call_count) == ("open", 1)


def test_a_prompt_may_stand_twice_in_a_list(tmp_path):
    (tmp_path / "prompts.txt").write_text("a castle\na dog\na castle\n")
    media = match(clips(tmp_path / "clips", 1, ["a castle", "a dog"]), MOTION, tmp_path / "prompts.txt")
    assert [sample.id for sample in media.samples] == ["p001", "p002"]
    assert not media.lacking


@pytest.mark.parametrize("ids", [["m000", "m001", "m002"], None])
@pytest.mark.parametrize(("first", "pattern"), [(0, "video_{prompt}"), (0, "video_{prompt+1}"), (1, "video_{prompt}")])
def test_clips_may_be_numbered_by_the_line_of_their_prompt(tmp_path, ids, first, pattern):
    """A list with ids, as that of `pdmd prompts`, had "no prompt 1"."""
    rows = [{"text": text} | ({"id": ids[i]} if ids else {}) for i, text in enumerate(["a cat", "a dog", "a fox"])]
    (tmp_path / "list.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    folder = clips(tmp_path / "clips", 1, [f"video_{first + line}" for line in range(3)])
    media = match(folder, MOTION, tmp_path / "list.jsonl", pattern=parse_pattern(pattern))
    assert [sample.prompt for sample in media.samples] == ["a cat", "a dog", "a fox"]
    assert not any(sample.prompt for sample in match(folder, MOTION, pattern=parse_pattern(pattern)).samples)


@pytest.mark.parametrize(
    ("lines", "expected"), [("1 2 0", "0 1 2"), ("2 7 1 0", "0 1 2"), ("1 2 3", "1 2 3"), ("cat 2 fox", "cat 2 fox")]
)
def test_a_number_is_a_prompts_text_unless_lines_explain_more_files(tmp_path, lines, expected):
    """Classes were taken for line numbers."""
    (tmp_path / "list.txt").write_text("\n".join(lines.split()))
    folder = clips(tmp_path / "clips", 1, ["video_0", "video_1", "video_2"])
    media = match(folder, MOTION, tmp_path / "list.txt", pattern=parse_pattern("video_{prompt}"))
    assert [sample.prompt for sample in media.samples] == expected.split()
