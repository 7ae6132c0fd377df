"""`pdmd compare` on folders of videos and images, and the benchmark's functions in Python."""

import json
import os
import shlex
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.artefacts.faults import detectors
from pdmd.benchmark.compare.pair.sides import suite_of
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.gate_files import default_gates
from pdmd.benchmark.render.wording.failure import diagnosis_of
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.running.request import distinct_names
from pdmd.benchmark.suites import SUITES, get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.media import write_png, write_video
from tests.support.added_metrics import without_added
from tests.support.moving_squares import NAMES, clips, moving
from tests.support.read_folders import match
from tests.support.systems import needs_linux


def test_a_missing_folder_is_not_blamed_on_an_option_that_compare_lacks(cli, refused, tmp_path) -> None:
    """A result gives the suite, so the other side is first opened by code that `pdmd bench --media` shares."""
    clips(tmp_path / "base", 6, NAMES[:1])
    assert cli("bench", "--suite", "motion", "--media", "base") == 0
    message = refused("compare", "bench/motion/base", "missing")
    assert "missing: there is no such folder" in message
    assert "--media" not in message


@pytest.mark.integration
def test_two_folders_of_clips_are_measured_and_compared(cli, tmp_path, capsys) -> None:
    clips(tmp_path / "base/clips", 6, NAMES)
    clips(tmp_path / "student/clips", 3, NAMES)
    assert cli("compare", "base/clips", "student/clips") == 1
    said = " ".join(capsys.readouterr().out.split())
    assert "student-clips against base-clips: FAILED" in said
    assert "-20 % FAILED" in said
    how = "8 pairs of files with the same name"
    assert how not in said
    assert how in (tmp_path / "bench/motion/compare.html").read_text()
    assert cli("compare", "bench/motion/base-clips", "bench/motion/student-clips") == 1
    without_page = " ".join(capsys.readouterr().out.split())
    assert without_page.startswith(said.partition(" What to do")[0])
    assert not pdmd.compare("student/clips", "bench/motion/base-clips").failed  # a folder and a result: more motion


def test_a_student_that_made_the_base_s_files_is_reported(cli, tmp_path, capsys) -> None:
    clips(tmp_path / "base", 6, NAMES[:3])
    shutil.copytree(tmp_path / "base", tmp_path / "student")
    assert cli("compare", "base", "student") == 0
    first, *others = capsys.readouterr().out.splitlines()
    assert first.endswith("passed, but both folders hold the same files: was the student's LoRA applied?")
    assert any(line.startswith("dynamic degree") and line.rstrip().endswith("passed") for line in others)


@pytest.mark.integration
def test_a_result_keeps_what_its_clips_had(cli, tmp_path, capsys) -> None:
    """The student writes its clips into the folder that the baseline was measured in."""
    clips(tmp_path / "clips", 6, NAMES)
    assert cli("bench", "--media", "clips", "--quiet") == 0
    assert cli("compare", "baseline", "bench/motion/clips", "--accept", "--reason", "a good one") == 0
    capsys.readouterr()
    assert cli("compare", "baseline", "bench/motion/clips") == 0
    assert "passed: it is unchanged" in capsys.readouterr().out
    shutil.rmtree(tmp_path / "clips")
    clips(tmp_path / "clips", 2, NAMES)
    assert cli("compare", "baseline", "clips") == 1
    assert "the same files" not in capsys.readouterr().out
    with pytest.raises(UserError, match=r"clip 0\.mp4 was changed since it was measured"):
        (saved := read_saved(tmp_path / "baseline")).file_of(saved.items[0])


def test_what_cannot_be_judged_is_refused_before_it_is_measured(cli, tmp_path, capsys) -> None:
    clips(tmp_path / "base", 6, NAMES[:2])
    clips(tmp_path / "student", 3, NAMES[:2])
    (tmp_path / "broken.toml").write_text("suite = motion")
    (tmp_path / "images.toml").write_text("suite = 'diversity'\n[gate.lpips]\nmargin = 0.1")
    (tmp_path / "lpips.toml").write_text("[gate.lpips]\nmargin = 0.1")
    for gates, said in {
        "nosuch.toml": "cannot read the gates",
        "broken.toml": "not TOML",
        "images.toml": "are for the suite 'diversity'",
        "lpips.toml": "there is a gate for 'lpips', but no such metric",
    }.items():
        assert cli("compare", "base", "student", "--gates", gates) == 2
        assert said in capsys.readouterr().err
    assert cli("compare", "base", "student", "--junit", "base") == 2
    assert "base: no file can be written there" in capsys.readouterr().err
    assert not (tmp_path / "bench").exists()


@pytest.mark.integration
def test_flow_is_measured_like_that_of_an_old_result(cli, refused, tmp_path, capfd) -> None:
    clips(tmp_path / "base", 6, NAMES[:3])
    clips(tmp_path / "student", 6, NAMES[:3])
    assert cli("bench", "--media", "base", "--flow", "dis-1", "--out", "old") == 0
    capfd.readouterr()
    assert cli("compare", "old/base", "student") == 0
    assert "flow is measured by dis-1, as in old/base/result.json" in " ".join(capfd.readouterr().err.split())
    assert load(tmp_path / "bench/motion/student/result.json").provenance["flow"]["name"] == "dis-1"
    assert cli("bench", "--media", "student", "--out", "new") == 0
    before = (tmp_path / "new/student/result.json").read_bytes()
    assert cli("compare", "old/base", "new/student") == 0
    assert "flow is measured by dis-1" in capfd.readouterr().err
    assert (tmp_path / "new/student/result.json").read_bytes() == before
    (tmp_path / "student").rename(tmp_path / "gone")
    (tmp_path / "new").rename(tmp_path / "my new")
    line = refused("compare", "old/base", "my new/student")
    command = shlex.split(line.partition("put its clips back, and compare the result of: pdmd ")[2])
    (tmp_path / "gone").rename(tmp_path / "student")
    assert cli(*command) == 0
    assert cli("compare", "old/base", "my new/dis-1/student") == 0
    (tmp_path / "my new").rename(tmp_path / "new")
    capfd.readouterr()
    assert cli("compare", "new/student", "base") == 0
    assert "flow is measured" not in capfd.readouterr().err


@pytest.mark.integration
def test_a_student_that_lacks_clips_of_its_base_fails(tmp_path) -> None:
    base = clips(tmp_path / "base", 6, [f"m{i:03}" for i in range(1, 9)])
    student = clips(tmp_path / "student", 6, [f"m{i:03}" for i in range(1, 7)])
    comparison = pdmd.compare(base, student, out=tmp_path / "out", quiet=True)
    assert not comparison.passed
    assert comparison.failed == ["missing"]
    assert "2 of 8 clips are missing: m007, m008" in str(comparison)
    assert "prompts on both sides: 6 (base: 8, student: 6, suite: 220)" in comparison.notes
    assert not pdmd.compare(student, base, out=tmp_path / "out", quiet=True).failed  # a base may have fewer


@pytest.mark.integration
def test_damaged_clips_and_pairs_of_other_sizes_are_left_out_and_named(tmp_path) -> None:
    names = [f"clip {i:02}" for i in range(20)]
    base, student = (clips(tmp_path / name, 6, names) for name in ("base", "student"))
    (student / "clip 07.mp4").write_bytes(b"torn")
    write_video(student / "clip 03.mp4", moving(6, 0)[:, :, :80], 8)
    comparison = pdmd.compare(base, student, out=tmp_path / "out", quiet=True)
    assert not comparison.failed
    notes = "\n".join(comparison.notes)
    assert [gap.student_file for gap in comparison.ledger.gaps] == ["clip 03.mp4", "clip 07.mp4"]
    assert "1 pair is left out for another size or frame rate: clip 03.mp4 is 96x64" in notes
    (student / "clip 08.mp4").write_bytes(b"torn")
    assert not pdmd.compare(base, student, out=tmp_path / "out", quiet=True).passed


@pytest.mark.integration
def test_seeds_count_one_by_one(tmp_path) -> None:
    """Half of the base's clips move faster, so a seed without its partner would change the mean."""
    base, student, one = (tmp_path / name for name in ("base", "student", "one"))
    animals = "ant bee cat cow dog elk fox hen owl pig".split()
    for seed in range(2):
        clips(base if seed else one, 3 + 3 * seed, [f"{animal}_seed{seed}" for animal in animals])
    shutil.copytree(one, base, dirs_exist_ok=True)
    shutil.copytree(base, student)

    def compared(old: Path, new: Path) -> Comparison:
        return pdmd.compare(old, new, out=tmp_path / "out", quiet=True)

    (student / "cat_seed1.mp4").write_bytes(b"torn")
    for comparison, note in (
        (compared(base, student), "1 of 20 clips was not judged (1 unreadable: cat_seed1.mp4)"),
        (compared(one, base), "only seeds that both sides have are in the table; left out: 10 samples of the student"),
    ):
        assert not comparison.failed
        assert {(change.n, change.change) for change in comparison.changes} == {(10, 0)}
        assert note in "\n".join([*comparison.caveats, *comparison.notes])
    (student / "cat_seed0.mp4").write_bytes(b"torn")
    assert compared(base, student).failed == ["missing"]  # a tenth, though of one prompt
    assert not compared(base, one).failed


def test_folders_without_a_pair_of_one_format_are_refused_before_measuring(cli, tmp_path, capsys) -> None:
    for side, rate in ("base", 8), ("student", 12):
        write_video(tmp_path / side / "clip.mp4", moving(6, 0), rate)
    assert cli("compare", "base", "student") == 2
    assert "no pair has the same size and frame rate" in capsys.readouterr().err
    assert not (tmp_path / "bench").exists()


def test_files_named_after_prompts_of_the_built_in_world_are_of_its_domain(tmp_path) -> None:
    suite = get_suite("motion")
    texts = [prompt.text for prompt in load_prompts(suite, "sprites", limit=2).prompts]
    assert match(clips(tmp_path / "by text", 6, texts), suite).domain == "sprites"
    assert match(clips(tmp_path / "by id", 6, ["m001", "m002"]), suite).domain == "open"  # both domains have these


def test_folders_without_a_common_name_are_refused(cli, tmp_path, capsys) -> None:
    clips(tmp_path / "base", 6, ["a", "b"])
    clips(tmp_path / "student", 6, ["c", "d"])
    assert cli("compare", "base", "student") == 2
    assert "no prompt or file name is in both" in capsys.readouterr().err


@pytest.mark.integration
def test_images_are_compared_without_a_network(cli, tmp_path, capsys) -> None:
    """A good student makes other images. Another student repeats its first image for each prompt."""
    rng = np.random.default_rng(0)
    for folder, kind in (("base", "png"), ("sound", "webp"), ("repeats", "png")):
        (tmp_path / folder).mkdir()
        for animal in "cat", "dog", "cow", "hen", "pig", "ant":
            pictures = [cv2.resize(rng.integers(0, 256, (4, 4, 3), np.uint8), (96, 96)) for _ in range(2)]
            for seed, picture in enumerate(pictures[:1] * 2 if folder == "repeats" else pictures):
                cv2.imwrite(str(tmp_path / folder / f"{animal}_{seed}.{kind}"), picture)
    assert suite_of([tmp_path / "base"]) == "diversity"
    assert cli("compare", "base", "sound", "--allow-undecided") == 0
    assert "DINOv3" in capsys.readouterr().out
    shutil.copytree(tmp_path / "base", tmp_path / "more")
    for file in (tmp_path / "base").iterdir():
        shutil.copy(file, tmp_path / "more" / f"old {file.name}")
    assert cli("compare", "base", "more", "--json", "more.json", "--allow-undecided") == 0
    changes = {row["metric"]: row["change"] for row in json.loads((tmp_path / "more.json").read_text())["changes"]}
    assert changes["pictures_alike"] == 0  # images for further prompts do not make the others more alike
    assert cli("compare", "base", "repeats", "--json", "repeats.json") == 1
    repeats = json.loads((tmp_path / "repeats.json").read_text())
    assert {"repeat", "pictures_alike"} <= {failure.partition(":")[0] for failure in repeats["failures"]}
    assert [(count["new"], count["of"]) for count in repeats["odd"] if count["name"] == "repeat"] == [(12, 12)]


@pytest.mark.integration
def test_python_compares_and_measures(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    base, student = clips(tmp_path / "base", 4, NAMES), clips(tmp_path / "student", 2, NAMES)
    comparison = pdmd.compare(base, student, out=tmp_path / "results", quiet=True)
    assert not comparison.passed
    assert "less motion" in str(comparison)
    fast, slow = (pdmd.optical_flow_dis(folder / "clip 0.mp4") for folder in (base, student))
    assert fast == pytest.approx(2 * slow, rel=0.2)
    assert pdmd.optical_flow_dis(moving(2, 0)) == pytest.approx(slow, rel=0.1)


def test_a_metric_says_what_it_needs(tmp_path) -> None:
    with pytest.raises(UserError, match="give weights=FILE, or download them with fetch=True"):
        pdmd.optical_flow(moving(3, 0), fetch=False)
    with pytest.raises(UserError, match=r"cannot fetch the RAFT-large weights \(HF_HUB_OFFLINE"):
        pdmd.optical_flow(moving(3, 0))
    with pytest.raises(UserError, match="two or more images of one size"):
        pdmd.lpips([moving(0, 0)[0]])
    with pytest.raises(UserError, match="floats must run from 0 to 1"):
        pdmd.optical_flow_dis(moving(3, 0).astype(float))
    with pytest.raises(UserError, match=r"single frame|one frame"):
        pdmd.optical_flow_dis(moving(3, 0)[:1])


def test_results_of_folders_of_one_name_are_both_kept(tmp_path, monkeypatch, make_renderer) -> None:
    out = tmp_path / "out"
    for side in ("base", "student"):
        clips(tmp_path / side / "my:videos", 6, NAMES[:1])
    monkeypatch.chdir(tmp_path / "base")
    run_suite(Request(get_suite("motion"), [], out, media=[Path("my:videos")], quiet=True, reports=False))
    monkeypatch.chdir(tmp_path / "student")
    assert distinct_names([Path("my:videos")], out) == ["student-my-videos"]
    assert distinct_names([tmp_path / "base/my:videos"], out) == ["my-videos"]
    with pytest.raises(UserError, match="my-videos holds the result of another folder; give another --out"):
        Request(get_suite("motion"), [make_renderer("my-videos")], out)
    shutil.rmtree(tmp_path / "base")  # its result may be replaced
    assert distinct_names([tmp_path / "student/my:videos"], out) == ["my-videos"]


@needs_linux
def test_a_report_has_pictures_of_a_folder_whose_name_is_not_utf_8(tmp_path) -> None:
    folder = tmp_path / os.fsdecode(b"caf\xe9")
    for i in range(4):
        write_png(folder / f"cat_{i}.png", np.full((32, 32, 3), i, np.uint8))
    (path,) = run_suite(Request(get_suite("diversity"), [], tmp_path / "out", media=[folder], quiet=True))
    assert path.with_name("seeds.png").is_file()


def test_a_folder_may_be_called_first_frames(tmp_path) -> None:
    folder = clips(tmp_path / "mine" / "first-frames", 6, NAMES[:1])
    request = Request(get_suite("motion"), [], tmp_path / "out", media=[folder])
    assert request.names == ["mine-first-frames"]


@pytest.mark.integration
def test_every_answer_says_what_to_do_after_a_failure(cli, tmp_path, capfd) -> None:
    clips(tmp_path / "base", 4, NAMES)
    clips(tmp_path / "student", 0, NAMES)
    assert cli("compare", "base", "student", "--json", "a.json", "--markdown", "a.md", "--html", "a.html") == 1
    answers = [capfd.readouterr().out, *((tmp_path / f"a.{end}").read_text() for end in ("json", "md", "html"))]
    assert all("the student moves too little: compare an earlier" in answer for answer in answers)


def test_every_artefact_and_default_gate_has_a_remedy() -> None:
    gated = {gate.metric.removesuffix("_dis") for suite in SUITES for gate in default_gates(suite).gates}
    assert [name for name in {*detectors(), *without_added(gated)} - {"missing"} if not diagnosis_of(name)] == []


def test_a_first_look_may_lack_clips_and_copies_of_the_base_are_named(tmp_path) -> None:
    base, student = clips(tmp_path / "base", 4, NAMES), clips(tmp_path / "student", 5, NAMES[:5])
    shutil.copy(base / "clip 0.mp4", student)
    (tmp_path / "gates.toml").write_text(
        'suite = "motion"\nallow = ["missing"]\n[gate.optical_flow_dis]\nmargin = 0.2\n'
    )
    comparison = pdmd.compare(base, student, tmp_path / "gates.toml", out=tmp_path / "out", quiet=True)
    assert comparison.failed == []
    assert "1 of the student's files are identical to the base's: clip 0.mp4" in comparison.notes


def test_frames_directly_in_a_folder_are_one_clip(tmp_path) -> None:
    for side, speed in ("base", 4), ("student", 0):
        for number, frame in enumerate(moving(speed, 0), start=1):
            write_png(str(tmp_path / side / f"frame_{number:04}.png"), frame)
    comparison = pdmd.compare(tmp_path / "base", tmp_path / "student", out=tmp_path / "out", quiet=True)
    assert comparison.suite == "motion"
    assert "1 of 1 clips stand still" in str(comparison)


def test_quiet_leaves_only_the_answer(cli, tmp_path, capfd) -> None:
    for side in "base", "student":
        clips(tmp_path / side, 2, ["a", "b"])
    assert cli("compare", "base", "student", "--quiet") == 0
    printed = capfd.readouterr()
    assert printed.out.startswith("motion: student against base: ")
    assert printed.err == ""
