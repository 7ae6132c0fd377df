"""Media made by anything else: matched to prompts, odd cases named, nothing in the folder touched."""

import json
import re
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import av
import numpy as np
import pandas as pd
import pytest

from pdmd import media
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.judging.align.comparable import check_comparable
from pdmd.benchmark.judging.align.pair_metrics import pair_values
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.results import provenance, schema
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.values import values
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.frame_format import frame_format, usual_format
from pdmd.benchmark.samples.manifest import read_manifest
from pdmd.benchmark.samples.matching.file_names import in_file_name
from pdmd.benchmark.samples.matching.prompts import Match, how_matched, match_names
from pdmd.benchmark.scoring.items import Item
from pdmd.benchmark.scoring.means import odd_formats
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import Suite, get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_set import Prompt, PromptSet
from pdmd.sprites import grammar, world
from tests.support.measured import measure
from tests.support.read_folders import match

MOTION, DIVERSITY = get_suite("motion"), get_suite("diversity")
PROMPTS = load_prompts(MOTION, "sprites").prompts
LONG = "A barber flicks a striped cape over a customer and / or snips the air twice."


def clip(prompt: Prompt, frames: int = 3) -> np.ndarray:
    return world.render(world.sample_scene(np.random.default_rng(prompt.number), grammar.parse(prompt.text)), frames)


def measured(suite: Suite, folder: Path, out: Path, **options: Any) -> list[Path]:
    """The results of a folder, without reports."""
    return run_suite(Request(suite, [], out, media=[folder], quiet=True, reports=False, **options))


def state(folder: Path) -> dict[str, tuple[bytes, int]]:
    files = [path for path in sorted(folder.rglob("*")) if path.is_file()]
    return {str(path): (path.read_bytes(), path.stat().st_mtime_ns) for path in files}


def write_manifest(folder: Path, rows: Sequence[Mapping[str, object]]) -> None:
    """Write a manifest, and delete the files that it does not list."""
    for path in folder.iterdir():
        if path.is_file() and path.name not in [row["file"] for row in rows]:
            path.unlink()
    (folder / "manifest.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("m003.mp4", ("m003", None)),
        ("m003_seed5.png", ("m003", 5)),
        ("m003-seed-5.png", ("m003", 5)),
        ("m003-5.webm", ("m003", 5)),
        ("clips/m003_5.mp4", ("m003", 5)),
        ("m003/5.png", ("m003", 5)),
        ("m003/seed_05.png", ("m003", 5)),
        ("a-1.mp4", ("a-1", None)),
        ("a-1-2.mp4", ("a-1", 2)),
        ("A cat runs.-0.mp4", ("m003", 0)),
        ("m0031.mp4", None),
        ("xm003.mp4", None),
        ("other/5.png", None),
        ("m003_00005_.mp4", ("m003", 5)),  # ComfyUI
        ("A_cat_runs..mp4", ("m003", None)),
        ("t2v-A14B_832*480_1_A_cat_runs._20261201_120304.mp4", ("m003", None)),  # Wan2.2
        ("ti2v-5B_1280x704_8_A_cat_runs._20261201_120304.mp4", ("m003", None)),
        ("t2v-1.3B_832*480_1_1_A_cat_runs._20261201_120304.mp4", ("m003", None)),  # Wan2.1
        ("t2i-14B_1024*1024_1_1_A_cat_runs._20261201_120304.png", ("m003", None)),
        (f"i2v-A14B_832x480_1_{LONG[:50].replace(' ', '_').replace('/', '_')}_20261201_120304.mp4", ("long", None)),
        ("t2v-A14B_832*480_1_A_cat_20261201_120304.mp4", None),
    ],
)
def test_what_a_file_name_states(name: str, expected: tuple[str, int | None] | None) -> None:
    samples = named_after([name], [("m003", "A cat runs."), ("a-1", "A dog."), ("long", LONG)]).samples
    assert [(s.id, s.seed if s.states_seed else None) for s in samples] == ([expected] if expected else [])


def named_after(names: Sequence[str], prompts: Sequence[tuple[str, str]]) -> Match:
    rows = tuple(Prompt(key, text, (), number) for number, (key, text) in enumerate(prompts))
    return match_names(names, PromptSet("own.csv", "open", 0, "", rows))


@pytest.mark.parametrize("suite", [MOTION, DIVERSITY, get_suite("motion-i2v")], ids=lambda suite: suite.name)
def test_wan_s_names_tell_all_prompts_of_a_suite_apart(suite) -> None:
    prompts = load_prompts(suite, "open")
    cut = [in_file_name(prompt.text)[:50] for prompt in prompts.prompts]
    files = [f"t2v-A14B_832*480_1_{start}_20261201_120304.mp4" for start in cut]
    assert [sample.id for sample in match_names(files, prompts).samples] == [prompt.id for prompt in prompts.prompts]


def test_prompts_that_begin_alike_are_refused() -> None:
    name = f"t2v-A14B_832*480_1_{in_file_name(LONG)[:50]}_20261201_120304.mp4"
    found = named_after([name], [("a", LONG), ("b", LONG + " Again.")])
    assert [(entry.file, entry.why) for entry in found.unmatched] == [
        (name, "fits several prompts (a, b); name the files after their ids")
    ]


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (["0_student_A_cat_runs.mp4", "1_student_A_dog.mp4"], [("1", None), ("2", None)]),
        (["the 1 base.mp4", "the 2 base.mp4"], [("1", None), ("2", None)]),
        (["m3-5_base.mp4", "m4-5_base.mp4"], [("m3", 5), ("m4", 5)]),
        (["seed5/m3_seed5_base.mp4", "seed5/m4_seed5_base.mp4"], [("m3", 5), ("m4", 5)]),
        (["student_m3_0_v2.mp4", "student_m3_1_v2.mp4"], [("m3", 0), ("m3", 1)]),
        (["clip_1.mp4", "clip_2.mp4"], []),  # a number alone is not a name: tools count from 0 or from 1
    ],
)
def test_words_that_all_names_share_do_not_matter(names, expected) -> None:
    prompts = [("1", "A cat runs."), ("2", "A dog."), ("m3", "A hen."), ("m4", "A cow.")]
    found = named_after(names, prompts).samples
    assert [(sample.id, sample.seed if sample.states_seed else None) for sample in found] == expected


def test_a_file_of_a_later_prompt_than_the_limit_is_called_so(tmp_path) -> None:
    for name in ("m002.mp4", "m150.mp4"):
        media.write_video(tmp_path / name, clip(PROMPTS[0]), 8)
    found = match(tmp_path, MOTION, limit=5, domain="open")
    assert [sample.id for sample in found.samples] == ["m002"]
    assert found.left_out == {"m150.mp4": "its prompt is not one of the first 5"}


def test_folders_by_wan_s_generate_py(tmp_path) -> None:
    """Matched by the suite's prompts if there are any, else named by their own, so that two folders pair up."""
    prompt = load_prompts(MOTION, "open").prompts[7]
    start = in_file_name(prompt.text)[:50]
    for name in (
        f"t2v-A14B_832*480_1_{start}_20261201_120304.mp4",
        "t2v-A14B_832*480_1_2_dogs_[x]_20261201_120304.mp4",
    ):
        media.write_video(tmp_path / "known" / name, clip(PROMPTS[0]), 8)
    known = match(tmp_path / "known", MOTION)
    assert [(s.id, s.seed) for s in known.samples] == [("m007", 7)]
    assert how_matched(known).startswith("matched by prompt text; of the prompts, 219 of 220 have no")
    for folder, task in (("base", "t2v-14B_832*480_1_1"), ("student", "t2v-A14B_832x480_8")):
        for time in (1, 2):
            media.write_video(tmp_path / folder / f"{task}_2_dogs_[x]_20261201_12030{time}.mp4", clip(PROMPTS[0]), 8)
        unknown = match(tmp_path / folder, MOTION)
        assert [(s.id, s.seed) for s in unknown.samples] == [("2_dogs_[x]", 0), ("2_dogs_[x]", 1)]
        assert how_matched(unknown) == "no prompt known: grouped by name into 1"


def test_wan_s_images_of_a_prompt_count_as_its_seeds(tmp_path) -> None:
    prompts = load_prompts(DIVERSITY, "open").prompts
    for text, expected in ((prompts[1].text, ("d01", range(8, 11))), ("A cat", ("A_cat", range(3)))):
        folder = tmp_path / expected[0]
        for time in range(3):
            name = f"t2i-14B_1024*1024_1_1_{in_file_name(text)[:50]}_20261201_12030{time}.png"
            media.write_png(folder / name, clip(PROMPTS[0])[0])
        assert [(s.id, s.seed) for s in match(folder, DIVERSITY).samples] == [(expected[0], k) for k in expected[1]]


def test_images_with_a_time_in_their_names_are_seeds_of_a_prompt(tmp_path) -> None:
    for time in range(3):
        (tmp_path / f"Cat_20261201_12030{time}.png").touch()
    assert [(s.id, s.seed) for s in match(tmp_path, DIVERSITY).samples] == [("Cat", 0), ("Cat", 1), ("Cat", 2)]


def test_prompts_that_no_file_is_named_after_are_refused(odd, tmp_path) -> None:
    own = tmp_path / "own.jsonl"
    own.write_text('{"id": "x1", "text": "a red circle on sand"}\n')
    with pytest.raises(UserError, match=r"own.jsonl: no file in .*theirs is named after one of them"):
        match(odd, MOTION, own)


@pytest.fixture
def odd(tmp_path) -> Path:
    """Ten prompts' folder: two valid clips, and one of each odd case."""
    folder = tmp_path / "theirs"
    folder.mkdir()
    for number, name in ((0, "m000.mp4"), (1, "m001_seed1.mp4"), (7, "m007.mp4"), (8, "../outside.mp4")):
        media.write_video(folder / name, clip(PROMPTS[number]), 8)
    (folder / "m002.mp4").write_bytes((folder / "m000.mp4").read_bytes()[:900])
    media.write_video(folder / "m003.mp4", clip(PROMPTS[3]).repeat(2, axis=1), 8)
    media.write_video(folder / "m004.mp4", clip(PROMPTS[4]), 24)
    media.write_video(folder / "m005.mp4", clip(PROMPTS[5])[:1], 8)
    with av.open(str(folder / "m006.h264"), "w") as container:  # a bare stream, without times
        stream = container.add_stream("libx264", rate=8)
        stream.width = stream.height = 64
        stream.pix_fmt = "yuv420p"
        for frame in clip(PROMPTS[6]):
            container.mux(stream.encode(av.VideoFrame.from_ndarray(frame, format="rgb24")))
        container.mux(stream.encode())
    media.write_video(folder / "m007_seed7.mkv", clip(PROMPTS[7]), 8, media.LOSSLESS)
    (folder / "m008.mp4").symlink_to("nowhere.mp4")
    media.write_video(folder / "holiday.mp4", clip(PROMPTS[0]), 8)
    return folder


def test_odd_files_are_named_in_a_line_each_and_the_run_continues(odd, tmp_path, cli, capsys) -> None:
    before = state(odd)
    assert cli("bench", "--media", odd, "--domain", "sprites", "--limit", 10, "--out", "out") == 0
    assert state(odd) == before
    folder = tmp_path / "out" / "theirs"
    assert "2 of other sizes or frame rates are not in the means" in capsys.readouterr().out
    made = schema.load(folder / "result.json")
    lines = {key: set(problems.values()) for key, problems in made.problems.items()}
    assert all(len(reasons) == 1 for key, reasons in lines.items() if key != "m003-3")  # no fidelity at its size
    for key, says in {
        "m002-2": "not a readable video",
        "m003-3": "it is 64x128 at 8 fps, the mean is over 64x64 at 8 fps",
        "m004-4": "it is 64x64 at 24 fps, the mean is over 64x64 at 8 fps",
        "m005-5": "a clip of one frame has no flow",
        "m006-6": "states no frame rate",
        "m007-7": "seed 7 comes 2 times (m007.mp4, m007_seed7.mkv)",
        "m008.mp4": "is a link that leads nowhere",
        "holiday.mp4": "not named after a prompt of sprites/motion.jsonl",
        "prompts": "2 of 10 have no sample: m008, m009",
    }.items():
        assert says in " ".join(lines.pop(key)), key
    assert not lines
    items = pd.read_csv(folder / "items.csv").set_index("id")
    flow, dynamic, fidelity = (made.metric(name) for name in ("optical_flow_dis", "dynamic_degree_dis", "fidelity"))
    measured = items["optical_flow_dis"].dropna()
    assert list(measured.index) == ["m000", "m001", "m003", "m004", "m006"]
    assert (flow.n, flow.missing) == (3, 7)
    assert flow.value == pytest.approx(measured[["m000", "m001", "m006"]].mean())
    assert (dynamic.n, dynamic.missing) == (3, 7)  # VBench calls one frame never dynamic, and so do we
    assert (fidelity.n, fidelity.missing) == (4, 6)
    assert made.generation["prompts"]["file"] == "sprites/motion.jsonl"
    assert "holiday.mp4" in (folder / "report.md").read_text()


def mixed(folder: Path, seed: int, formats: Sequence[tuple[int, float]]) -> Path:
    """Clips a.mp4, b.mp4 ... with sides of 64 pixels times a factor, each at its own frame rate."""
    for name, (factor, fps) in zip("abcd", formats, strict=False):
        frames = world.render(world.sample_scene(np.random.default_rng(seed + factor)), 4)
        media.write_video(folder / f"{name}.mp4", frames.repeat(factor, 1).repeat(factor, 2), fps)
    return folder


def test_clips_of_any_format_keep_their_values_and_pair_up(tmp_path) -> None:
    """No size and rate is common to two of these clips, though two share a size and two a rate."""
    formats = [(1, 8), (1, 16), (2, 24), (3, 24)]
    folders = [mixed(tmp_path / name, seed, formats) for seed, name in enumerate(("base", "student"))]
    base, student = run_suite(Request(MOTION, [], tmp_path / "out", media=folders, quiet=True, reports=False))
    saved = read_saved(base)
    assert saved.result.metric("optical_flow_dis").n == 1
    assert len(values(saved, "optical_flow_dis").means) == 4
    joined = pair_values(check_comparable(saved, read_saved(student)), "optical_flow_dis")
    assert (joined.ids, joined.problem) == (("a.mp4", "b.mp4", "c.mp4", "d.mp4"), None)


def test_the_mean_is_over_the_commonest_pair_of_size_and_rate() -> None:
    def usual(*formats: tuple[int, str]) -> str:
        return str(usual_format(frame_format(side, side, fps) for side, fps in formats))

    assert (
        usual((64, "8"), (64, "24"), (64, "24"), (128, "8"), (128, "8"), (128, "8"), (96, "24")) == "128x128 at 8 fps"
    )
    assert usual((64, "24"), (96, "24000/1001"), (96, "24")) == "96x96 at 23.976 fps"  # containers round
    assert usual((64, ""), (64, "8"), (64, "24"), (64, "24")) == "64x64 at 24 fps"
    assert usual((64, ""), (64, ""), (96, "24")) == "64x64"
    clips = [Item(prompt, 0, "", "", 4, 64, 64, fps) for prompt, fps in [*[("a", "24")] * 3, ("b", "8"), ("c", "8")]]
    assert [*odd_formats(clips)] == [0, 1, 2]  # a prompt counts once


def test_a_folder_that_cannot_be_measured_is_one_line_and_leaves_the_older_result(tmp_path) -> None:
    folder = mixed(tmp_path / "clips", 0, [(1, 8)])
    request = Request(MOTION, [], tmp_path / "out", media=[folder], quiet=True, reports=False)
    (path,) = run_suite(request)
    before = state(path.parent)
    (folder / "a.mp4").write_bytes(b"")
    with pytest.raises(
        UserError, match=r"clips: no sample could be scored \(.*a.mp4 is not a readable video"
    ) as caught:
        run_suite(request)
    assert "\n" not in str(caught.value)
    assert "pdmd bench" not in str(caught.value)
    assert state(path.parent) == before


def test_a_manifest_says_which_file_is_which(odd, tmp_path) -> None:
    inside = {"file": "holiday.mp4", "seed": 0}
    rows = [
        inside | {"id": "m000", "prompt": PROMPTS[0].text},
        {"file": "m007.mp4", "seed": 3, "id": "m001"},
        inside | {"id": "m002", "prompt": "something else"},
        inside | {"id": "x"},
        inside | {"id": "m003", "file": "../outside.mp4"},
        inside | {"id": "m004", "file": str(tmp_path / "outside.mp4")},
        inside | {"id": "m005", "file": "none.mp4"},
    ]
    write_manifest(odd, rows)
    found = match(odd, MOTION, limit=10)
    assert [s.id for s in found.samples] == ["m000", "m001", "m003", "m004", "m005"]
    assert (found.domain, found.prompts) == ("sprites", 10)  # by the text that it states
    assert found.samples[1].prompt == PROMPTS[1].text
    made = measure(found, Scorer(MOTION, {"dis": Dis()}), tmp_path / "out")
    assert (made.metric("optical_flow_dis").n, made.expected) == (2, 10)
    for key in ("m003-0", "m004-0"):
        assert "leads out of" in made.problems[key]["optical_flow_dis"]
    assert "does not exist" in made.problems["m005-0"]["optical_flow_dis"]
    assert made.problems["holiday.mp4"]["left out"] == "sprites/motion.jsonl has no prompt x"


@pytest.mark.parametrize("seed", ["NaN", "-Infinity", "1e999"])
def test_a_seed_that_is_no_number_is_not_blamed_on_the_syntax(seed, tmp_path) -> None:
    """pandas has NaN for an empty cell, and Python's json writes it."""
    (tmp_path / "manifest.jsonl").write_text(f'{{"id": "a", "seed": {seed}, "file": "0.mp4"}}\n')
    with pytest.raises(UserError, match=r"line 1: a value is NaN, .* each seed as a whole number"):
        read_manifest(tmp_path / "manifest.jsonl")


@pytest.mark.parametrize(("seed", "read"), [(3, 3), (3.0, 3), ("3", 3), ("3.0", 3), (3.5, None), ("x", None)])
def test_seeds_and_ids_of_a_manifest_as_programs_for_tables_write_them(seed, read, tmp_path) -> None:
    row = {"id": 7, "seed": seed, "prompt": "a cat", "file": "0.mp4"}
    write_manifest(tmp_path, [row | {"identity": 3, "check": "ok", "sha256": 1, "score": 0.5}])
    if read is None:
        with pytest.raises(UserError, match=r"manifest.jsonl, line 1: not a manifest line"):
            read_manifest(tmp_path / "manifest.jsonl")
    else:
        (sample,) = read_manifest(tmp_path / "manifest.jsonl")
        assert (sample.id, sample.seed) == ("7", read)


def test_a_manifest_of_other_prompts_is_a_set_of_its_own(odd, tmp_path) -> None:
    write_manifest(odd, [{"id": "x", "seed": 7, "prompt": "a city at night", "file": "m000.mp4"}])
    made = measure(match(odd, MOTION), Scorer(MOTION, {"dis": Dis()}), tmp_path / "out")
    assert (made.metric("optical_flow_dis").n, made.expected) == (1, 1)
    assert made.generation["prompts"] == {}
    assert "prompts of its own" in made.generation["model"]["matched"]


def test_without_prompts_each_file_is_an_item(odd, tmp_path) -> None:
    for name in ("m003.mp4", "m004.mp4", "m006.h264", "m007_seed7.mkv", "m008.mp4"):
        (odd / name).unlink()
    for i, path in enumerate(sorted(odd.iterdir())):
        path.rename(odd / f"clip {i}.mp4")
    found = match(odd, MOTION)
    fewer = match(odd, MOTION, limit=2)
    assert (fewer.samples, fewer.prompts) == (found.samples[:2], 2)
    made = measure(found, Scorer(MOTION, {"dis": Dis()}), tmp_path / "out")
    assert (made.metric("optical_flow_dis").n, made.expected) == (4, 6)
    assert not made.metric("optical_flow_dis").comparable_with_paper
    assert "prompts of these files are not known" in next(m.reason for m in made.missing if m.metric == "fidelity")
    assert all(m.command.startswith(provenance.command()) for m in made.missing if m.metric != "fidelity")
    assert "no prompts: each file is an item of its own" in (tmp_path / "out" / "report.md").read_text()


def test_images_of_several_seeds(tmp_path) -> None:
    prompts = load_prompts(DIVERSITY, "sprites").prompts[:2]
    folder = tmp_path / "images"
    for prompt in prompts:
        scene = grammar.parse(prompt.text)
        for seed in range(3):
            drawn = world.sample_scene(np.random.default_rng(seed), scene)
            media.write_png(folder / f"{prompt.id}_seed{seed}.png", world.render(drawn, 1)[0])
    (path,) = measured(DIVERSITY, folder, tmp_path / "out", domain="sprites", limit=2)
    made = schema.load(path)
    assert (made.metric("factor_diversity").n, made.metric("fidelity").value) == (2, 1)
    assert made.metric("factor_diversity").details["seeds_a_prompt"] == 3
    found = match(folder, DIVERSITY, domain="open")  # the ids of both worlds are the same
    assert (found.prompts, len(found.samples)) == (21, 6)
    more = Path(shutil.copy(folder / "d00_seed2.png", folder / "d00_seed10.png"))
    assert len(match(folder, DIVERSITY, domain="open").samples) == 7
    more.unlink()
    for path in list(folder.iterdir()):
        path.rename(folder / path.name.replace("d", "cat ", 1))
    with pytest.raises(UserError, match="images has no video, only images: use --suite diversity"):
        match(folder, MOTION)
    found = match(folder, DIVERSITY)
    assert {(s.id, s.seed) for s in found.samples} == {(f"cat 0{i}", seed) for i in (0, 1) for seed in range(3)}
    assert (found.domain, found.prompts) == ("none", 2)


@pytest.mark.parametrize("name", ["scene {prompt}-{seed}.mp4", "m00{prompt}_seed{seed}.mp4"])
def test_each_prompt_counts_once_however_many_clips_it_has(name, tmp_path) -> None:
    """By unknown prompts and by the suite's."""
    for prompt in range(3):
        for seed in range(prompt + 1):
            file = tmp_path / "clips" / name.format(prompt=prompt, seed=seed)
            media.write_video(file, np.roll(clip(PROMPTS[prompt]), seed, 2), 8)
    (path,) = measured(MOTION, tmp_path / "clips", tmp_path / "out")
    saved = read_saved(path)
    flow = saved.result.metric("optical_flow_dis")
    flows = [float(row["optical_flow_dis"]) for row in saved.items]
    means = [flows[0], sum(flows[1:3]) / 2, sum(flows[3:]) / 3]
    assert (flow.n, flow.details["samples"], len(flows)) == (3, 6, 6)
    assert flow.value == pytest.approx(sum(means) / 3)
    assert flow.interval == spec("optical_flow_dis").interval(means)
    row = json.loads(path.read_text())  # an older result is over clips
    row["expected"] *= 2
    row["metrics"] = [asdict(flow) | {"value": sum(flows) / 6, "n": 6, "missing": row["expected"] - 6}]
    path.write_text(json.dumps(row))
    older = read_saved(path)
    assert values(older, "optical_flow_dis") == values(saved, "optical_flow_dis")
    if older.result.generation["prompts"]:
        assert (older.result.metrics[0].n, older.result.expected) == (3, saved.result.expected)


def test_a_folder_of_ours_scores_the_same_as_when_it_was_made(renderer, tmp_path) -> None:
    (path,) = run_suite(Request(MOTION, [renderer], tmp_path / "bench", limit=4, quiet=True, reports=False))
    copy = Path(shutil.copytree(path.parent, tmp_path / "copy"))
    (again,) = measured(MOTION, copy, tmp_path / "again")
    ours, theirs = schema.load(path), schema.load(again)
    assert theirs.metrics == ours.metrics
    assert theirs.generation["prompts"] == ours.generation["prompts"]
    assert theirs.expected == ours.expected == 4
    (fewer,) = measured(MOTION, copy, tmp_path / "fewer", limit=3)
    assert (schema.load(fewer).expected, schema.load(fewer).generation["prompts"]["n"]) == (3, 3)
    assert len(schema.load(fewer).problems) == 0
    own = tmp_path / "own.jsonl"
    own.write_text('{"id": "m000", "text": "a red circle on sand"}\n')
    for suite, said, options in (
        (DIVERSITY, "names suite 'motion', not 'diversity'", {}),
        (MOTION, "names domain 'sprites'", {"domain": "open"}),
        (MOTION, "names other prompts", {"prompts": own}),
    ):
        with pytest.raises(UserError, match=said):
            run_suite(Request(suite, [], tmp_path / "other", media=[copy], quiet=True, **options))


def test_bad_folders_end_in_one_line(odd, tmp_path) -> None:
    def says(folder: Path, out: Path = tmp_path / "out", **options: object) -> str:
        with pytest.raises(UserError) as caught:
            run_suite(Request(MOTION, [], out, media=[folder], quiet=True, **options))
        assert "\n" not in str(caught.value)
        return str(caught.value)

    (tmp_path / "empty").mkdir()
    assert "no such folder" in says(tmp_path / "none")
    assert "empty has no video" in says(tmp_path / "empty")
    assert "has no prompts for 'sprite' models" in says(odd, domain="sprite")
    assert "only read" in says(odd, odd)
    assert "only read" in says(odd, tmp_path)  # the result's folder would be the media's
    (odd / "manifest.jsonl").write_text('{"id": 3}\n')
    assert "line 1: not a manifest line" in says(odd)
    assert not (tmp_path / "out").exists()


def test_the_command_ends_in_a_table_and_names_what_was_left_out(cli, tmp_path, capsys) -> None:
    for i in range(8):
        media.write_video(tmp_path / "clips" / f"clip {i}.mp4", clip(PROMPTS[i]), 8)
    for i in range(4):
        (tmp_path / "clips" / f"clip {i}.mp4").write_bytes(b"no video")
    assert cli("bench", "--media", "clips", "--out", "out") == 0
    lines = capsys.readouterr().out.splitlines()
    assert any(re.match(r"optical flow \(DIS\) +\d\.\d+ +\d\.\d+ to \d\.\d+ +4 of 8$", line) for line in lines)
    (left_out,) = [line for line in lines if line.startswith("- left out: clip ")]
    assert left_out.endswith("and 1 more")


@pytest.mark.parametrize("form", ["{row},\n{row}\n", "[{row}]", "[\n{row}\n]"])
def test_a_manifest_with_all_its_keys_is_not_said_to_lack_them(form: str, tmp_path: Path) -> None:
    file = tmp_path / "manifest.jsonl"
    file.write_text(form.format(row='{"id": "a", "prompt": "a cat", "seed": 0, "file": "a.png"}'))
    with pytest.raises(UserError, match=r"line 1: .* one JSON object on each line"):
        read_manifest(file)
