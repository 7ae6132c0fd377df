"""Which files of two folders belong together, by their names alone, and whether their formats fit."""

import uuid

import numpy as np
import pytest

from pdmd.benchmark.compare.pair.folders import pair_folders, summary
from pdmd.benchmark.compare.pair.sides import suite_of
from pdmd.benchmark.judging.align.pair_checks import check_pairs
from pdmd.benchmark.results.saved import is_result
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.samples.frame_format import frame_format, nearly, same_formats
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.matching.pairing import (
    joint_table,
    paired_before,
    without_common_seed,
)
from pdmd.benchmark.suites import NO_PROMPTS, get_suite
from tests.support.paired_names import files, paired, samples

LONG = [
    "A barber flicks a striped cape over a customer, then snips the air twice.",
    "A barber flicks a striped cape over a chair; it's late, and the street is quiet.",
]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (["c1.mp4", "c2.mp4"], ["c1.webm", "C2.MP4"]),
        (["café.mp4", "b.mp4"], ["cafe\u0301.mp4", "b.mp4"]),
        (["m001_base.mp4", "m002_base.mp4"], ["m001_student.mp4", "m002_student.mp4"]),
        (["m001.mp4", "m002.mp4"], ["dmd-4steps_m001.mp4", "dmd-4steps_m002.mp4"]),
        (["base_0.mp4", "base_1.mp4"], ["student_0.mp4", "student_1.mp4"]),
        (["cat_base.mp4"], ["cat_student.mp4"]),
        (["cat.mp4", "dog.mp4"], ["videos/cat.mp4", "videos/dog.mp4"]),
        (["pets/cat.mp4", "cars/cat.mp4"], ["pets/cat.webm", "cars/cat.webm"]),
        (["clip 1.mp4", "clip 2.mp4"], ["clip_001.mp4", "clip_002.mp4"]),
        ([f"{text}.mp4" for text in LONG], [f"{text[:50].replace(' ', '_')}-0.mp4" for text in LONG]),
        ([f"{text[:100]}.mp4" for text in LONG], [f"{text.replace(',', '').rstrip('.')}.mp4" for text in LONG]),
        (["it's 3:15.mp4", 'a "b"?.mp4'], ["it_s_3_15.mp4", "a _b__.mp4"]),
        (["ComfyUI_00001_.mp4", "ComfyUI_00002_.mp4"], ["ComfyUI_00003_.mp4", "ComfyUI_00004_.mp4"]),
        (["cat_00001_.mp4", "dog_00001_.mp4"], ["cat_00002_.mp4", "dog_00007_.mp4"]),
        (["cat_20261201_120304.mp4", "dog_20261201_120402.mp4"], ["cat_20261202_090001.mp4", "dog.mp4"]),
        (
            ["20261201_120304_cat_cfg7.5.mp4", "20261201_120402_dog_cfg7.5.mp4"],
            ["20261202_090001_cat_cfg7.5.mp4", "20261202_090117_dog_cfg7.5.mp4"],
        ),
        (["cat_20261201_120304_7.5.mp4", "dog_20261201_120402_4.5.mp4"], ["cat_7.5.mp4", "dog_4.5.mp4"]),
        (["cat.mp4", "dog.mp4"], ["000_student_cat.mp4", "001_student_dog.mp4"]),
        ([f"{text}.mp4" for text in LONG], [f"student_{text[:50]}.mp4" for text in LONG]),
    ],
)
def test_names_of_one_clip(old, new) -> None:
    found = paired(old, new)
    assert files(found) == list(zip(old, new, strict=True))
    assert found.alone == ([], [])


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (["a.mp4", "b.mp4"], ["c.mp4", "d.mp4"]),
        (["cat.mp4"], ["dog.mp4"]),
        (
            ["ComfyUI_00001_.mp4", "ComfyUI_00002_.mp4"],
            ["ComfyUI_00002_.mp4", "ComfyUI_00003_.mp4", "ComfyUI_00004_.mp4"],
        ),
    ],
)
def test_names_that_say_nothing_are_not_paired(old, new) -> None:
    assert not paired(old, new).pairs


def test_names_are_read_once(monkeypatch) -> None:
    """What was paired stays so, also with a third folder that was paired with one of both. A seed that no name states
    is that of the partner, whichever it is."""
    base = samples(["cat.mp4", "dog.mp4"])
    first = joint_table(base, samples(["0001_dog_seed7.mp4", "0002_cat_seed7.mp4"]))
    second = joint_table(first.sides[0], samples(["my dog seed5.mp4", "my cat seed5.mp4"]))
    assert paired_before(base, base) is None
    monkeypatch.setattr("pdmd.benchmark.samples.matching.pairing.read_names", None)
    for old in base, first.sides[0]:
        for new in first.sides[1], second.sides[1]:
            table = paired_before(old, new)
            assert [a.id for a, _ in table.pairs] == ["cat.mp4", "dog.mp4"]
            assert all(a.id[:3] in b.samples[0].file for a, b in table.pairs)
            assert not without_common_seed(*table.sides)
    assert without_common_seed(*paired_before(first.sides[1], second.sides[1]).sides) == ["cat.mp4", "dog.mp4"]


def test_clips_of_other_numbers_are_other_clips() -> None:
    found = paired(["clip_1.mp4", "clip_2.mp4", "clip_3.mp4"], ["clip_1.mp4", "clip_2.mp4", "clip_4.mp4"])
    assert files(found) == [("clip_1.mp4", "clip_1.mp4"), ("clip_2.mp4", "clip_2.mp4")]


def test_a_name_that_fits_two_files_is_left_alone() -> None:
    found = paired(["cat.mp4", "dog.mp4"], ["Cat.webm", "cat.mkv", "dog.mp4"])
    assert files(found) == [("dog.mp4", "dog.mp4")]
    assert [unit.id for unit in found.alone[1]] == ["Cat.webm", "cat.mkv"]
    assert found.readings == ["cat.mp4 has no partner, since its name fits several files: Cat.webm, cat.mkv"]


@pytest.mark.parametrize(
    ("names", "prompts"),
    [
        ([f"scene {p}-{s}.mp4" for p in range(3) for s in range(4)], 3),
        ([f"{p}/{s}.mp4" for p in ("cat", "dog") for s in range(4)], 2),
        ([f"seed{s}/{p}.mp4" for p in ("cat", "dog") for s in range(4)], 2),
        ([f"t2v-A14B_832*480_1_A_{p}_20261201_12030{s}.mp4" for p in ("cat", "dog") for s in range(4)], 2),
        ([f"{p}_{s}_base.mp4" for p in ("cat", "dog") for s in range(4)], 2),
        ([f"scene_seed{s}.mp4" for s in range(4)], 1),
        ([f"clip {s}.mp4" for s in range(8)], 8),  # nothing else tells them apart
        ([f"part{i // 4}/{i:04}.mp4" for i in range(8)], 8),  # the numbers run on
        ([f"{i}.mp4" for i in range(8)], 8),
        ([f"2024-12-03-10:0{s}:00_seed{s}_a {p}.mp4" for p in ("cat", "dog") for s in range(4)], 2),
    ],
)
def test_seeds_of_a_prompt_count_once(names, prompts) -> None:
    found = paired(names, names[:-1])
    assert len(found.pairs) == (prompts if prompts < 8 else 7)
    assert bool(found.readings) == (names[0] != "0.mp4")


TIMES = [f"20250714-10{minute}12" for minute in range(20, 26)]


@pytest.mark.parametrize(
    ("base", "student"),
    [
        ([f"{style}/{i:05}.jpg" for style in ("anime", "photo") for i in range(20)], None),
        ([f"rank{i % 2}_{i:04}.png" for i in range(12)], [f"rank{i % 4}_{i:04}.png" for i in range(12)]),
        ([f"{time}_42.mp4" for time in TIMES], [f"{time.replace('14', '15')}_42.mp4" for time in TIMES]),
        ([f"output_{time}.mp4" for time in TIMES], [f"output_{time.replace('14', '15')}.mp4" for time in TIMES]),
        ([f"IMG_{time}.mp4" for time in TIMES], None),
        ([f"age_{strength}.mp4" for strength in ("-1.5", "-1.0", "1.0", "1.5")], None),
        ([f"{move} {angle}.mp4" for move in ("pan", "tilt") for angle in ("-30", "+30")], None),
        ([f"pan {angle}_seed1.mp4" for angle in ("-30", "30")], None),
    ],
    ids=["categories", "processes", "time and seed", "time", "photos", "strengths", "angles", "angles with a seed"],
)
def test_numbers_that_are_not_seeds_give_a_prompt_each(base, student) -> None:
    """If they counted as seeds, a few "prompts" would be left, and a gate could hardly fail."""
    student = student or base
    assert set(files(paired(sorted(base), sorted(student)))) == set(zip(base, student, strict=True))


def test_other_tools_files_and_a_folder_inside_do_not_count(tmp_path) -> None:
    base, student = tmp_path / "clips", tmp_path / "clips" / "student"
    for folder in base, student, base / "@eaDir":
        folder.mkdir()
        for name in "cat.mp4", "dog.mp4":
            (folder / name).touch()
    (base / "result.json").write_text('{"fvd": 123.4}')
    (base / "generation.json").write_text('{"steps": 4}')
    (base / "manifest.jsonl").write_text('{"video": "cat.mp4", "seconds": 12.5}\n')
    request = Request(get_suite("motion"), [], tmp_path / "out", media=(base, student))
    assert (suite_of([base]), is_result(base)) == ("motion", False)
    assert [*summary(pair_folders((base, student), {}, request)[0], ["a", "b"])] == ["2 pairs of a and b"]


WORDS = "cat dog cow hen pig ant fox owl elk bee yak emu runs sits jumps sleeps eats on under 3 1969 red blue".split()
#: How tools name files, by prompt, its number, seed, a counter, and a time, a step and an id of the run.
TOOLS = {
    "VBench": "{prompt}-{seed}.mp4",
    "numbers": "samples/{number:04}.mp4",
    "ids": "p{number}_seed{seed}.png",
    "web UI": "{count:05}-{noise}.png",
    "web UI with prompts": "{count:05}-{noise}-{prompt}.png",
    "ComfyUI": "{prompt}_{count:05}_.png",
    "folders of prompts": "{prompt}/{seed}.png",
    "folders of seeds": "seed_{seed}/{number:03}.mp4",
    "Wan": "t2v-A14B_832*480_1_{prompt}_20261201_{time}.mp4",
    "HunyuanVideo": "2026-12-01-{time}_seed{seed}_{prompt}.mp4",
    "Midjourney": "somebody_{prompt}_{id}.png",
    "processes": "rank{rank}_step{step}_{prompt}_{seed}.mp4",
}


@pytest.mark.parametrize("tool", TOOLS)
def test_files_of_any_tool_are_paired_rightly_or_called_unclear(tool) -> None:
    """Random prompts, seeds and missing files. Each run has a time, a step, ids and a counter of its own."""
    pattern = TOOLS[tool]
    for trial in range(12):
        rng = np.random.default_rng(trial)
        texts = {" ".join(rng.choice(WORDS[:12], 1).tolist() + rng.choice(WORDS, 4).tolist()) for _ in range(9)}
        several = int(rng.integers(1, 4)) if "{seed}" in pattern else 1
        wanted = [(i, text, seed) for i, text in enumerate(sorted(texts)) for seed in range(several)]
        sides, truth = [], []
        for run in range(2):
            start, lost = int(rng.integers(0, 30)), {*rng.choice(len(wanted), trial % 3).tolist()}
            made = {
                pattern.format(
                    prompt=text.replace(" ", "_"),
                    number=i,
                    seed=seed,
                    noise=1_000_003 * (i + 7) % 99_991,
                    count=start + place,
                    time=120000 + 60 * run + place,
                    step=500 * (run + 1),
                    rank=(place + run) % 3,
                    id=uuid.UUID(bytes=rng.bytes(16)),
                ): (text, seed)
                for place, (i, text, seed) in enumerate(wanted)
                if place not in lost
            }
            truth.append(made)
            sides.append(samples(sorted(made)))
        found = joint_table(*sides)
        old, new = ({(s.id, s.seed): t[s.file] for s in side} for side, t in zip(found.sides, truth, strict=True))
        assert all(old[key] == new[key] for key in old.keys() & new.keys()), (trial, found.readings)
        both = {*truth[0].values()} & {*truth[1].values()}
        assert len(old.keys() & new.keys()) == len(both) or found.readings, trial


def test_prompts_count_before_names() -> None:
    manifest = [Sample("0", "A cat.", 3, "x.mp4"), Sample("1", "A dog.", 3, "y.mp4")]
    shuffled = [Sample("0", "a dog", 3, "x.mp4"), Sample("1", "a cat", 3, "y.mp4")]
    assert [(a.id, b.id) for a, b in joint_table(manifest, shuffled).pairs] == [("0", "1"), ("1", "0")]
    found = joint_table(manifest, samples(["a_dog-3.mp4", "a_cat-3.mp4"]))
    assert files(found) == [("x.mp4", "a_cat-3.mp4"), ("y.mp4", "a_dog-3.mp4")]
    assert len(joint_table(manifest, samples(["0001_A_dog.mp4", "0000_A_cat.mp4"])).pairs) == 2


def test_a_running_counter_is_not_a_seed() -> None:
    old, new = ([Sample("m001", "A cat.", seed, f"m001_{seed:05}_.mp4", why="prompt id")] for seed in (1, 7))
    assert [(s.id, s.seed) for side in joint_table(old, new).sides for s in side] == [("m001", 0)] * 2


def test_files_that_no_prompt_of_the_suite_fits_are_paired_too(tmp_path) -> None:
    """Else 17 of 20 clips would be left out, and nobody would see what they lost."""
    names = ["m000.mp4", "m001.mp4", "m002.mp4", *(f"scene {letter}.mp4" for letter in "abcdefghijklmnopq")]
    for side in ("base", "student"):
        (tmp_path / side).mkdir()
        for name in names:
            (tmp_path / side / name).touch()
    sides = tmp_path / "base", tmp_path / "student"
    request = Request(get_suite("motion"), [], tmp_path / "out", media=sides)
    found, media = pair_folders(sides, {}, request)
    assert (len(found.pairs), {folder.domain for folder in media}) == (20, {NO_PROMPTS})
    (tmp_path / "student" / "scene q.mp4").unlink()
    assert [*summary(pair_folders(sides, {}, request)[0], ["base", "student"])] == [
        "19 pairs of base and student; 1 file without a partner",
        "no partner for scene q.mp4 of base (student lacks them; did it stop early?)",
    ]


def test_the_summary_counts_files_and_prompts_in_two_lines() -> None:
    names = [f"{noun}-{seed}.png" for noun in ("cat", "dog", "fox") for seed in range(3)]
    assert summary(paired(names, names[:-1]), ["a", "b"]) == [
        "8 pairs of a and b, for 3 prompts; 1 file without a partner",
        'names: in cat-0.png, 0 is the seed; if it tells the prompt, add --names "{prompt}"',
    ]
    other_noise = ([f"{noun}_seed{seed}.png" for noun in ("cat", "dog") for seed in seeds] for seeds in ("12", "34"))
    assert paired(*other_noise).paired_files == 4


def test_a_seed_that_no_name_states_is_not_compared(tmp_path) -> None:
    for side, seed in (("base", "-0"), ("student", "")):
        (tmp_path / side).mkdir()
        for number in range(3):
            (tmp_path / side / f"m00{number}{seed}.mp4").touch()
    sides = tmp_path / "base", tmp_path / "student"
    found, _ = pair_folders(sides, {}, Request(get_suite("motion"), [], tmp_path / "out", media=sides))
    check_pairs(found, sides)
    assert len(found.pairs) == 3


@pytest.mark.parametrize(
    ("clips", "others", "fit"),
    [
        (["16"], ["16", "16"], True),
        (["30000/1001"], ["30.02"], True),
        (["16"], ["24"], False),
        (["16"], [""], True),  # stands still
        (["16", "24"], ["16"], False),
    ],
)
def test_one_percent_is_no_difference(clips, others, fit: bool) -> None:
    old, new = ({frame_format(64, 64, fps) for fps in side} for side in (clips, others))
    assert same_formats(old, new) == same_formats(new, old) == fit
    assert not same_formats(old, {frame_format(72, 64, "16")})


@pytest.mark.parametrize(
    ("fps", "gif", "fit"),
    [(8, "25/3", True), (16, "50/3", True), (24, "25", True), (30, "100/3", True), (30, "25", False)],
)
def test_a_gif_states_its_rate_only_roughly(fps: int, gif: str, fit: bool) -> None:
    mp4, gifs = frame_format(64, 64, str(fps), "a.mp4"), frame_format(64, 64, gif, "a.GIF")
    assert mp4.fits(gifs) == gifs.fits(mp4) == fit
    assert not frame_format(64, 64, "25", "b.mp4").fits(frame_format(64, 64, "24", "a.mp4"))


def test_settings_that_are_no_numbers_have_to_be_the_same() -> None:
    assert nearly("24000/1001", 24)
    assert nearly("png", "png")
    assert not nearly("png", "jpg")
    assert not nearly("nan", 24)
