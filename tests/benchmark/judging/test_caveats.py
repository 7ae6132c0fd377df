"""A plain "passed" means that the samples were checked, and only samples decide a verdict."""

import json
import shutil
from dataclasses import replace
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.artefacts.faults import FAULTS
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.thumbnails import NEEDS_NETWORK
from pdmd.benchmark.metrics.common.spec import MetricSpec, bounded
from pdmd.benchmark.metrics.table import METRICS
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats.reporter import Medium
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.results import embeddings
from pdmd.benchmark.results.schema import Result, load
from pdmd.benchmark.samples.rounds import Round
from pdmd.media import read_video, write_png
from tests.support import wording
from tests.support.embeddings import record_as_embedded
from tests.support.read_folders import images_in
from tests.support.wording import says

ANIMALS = "cat", "dog", "cow", "hen", "pig", "ant"
RESULTS = "out/base", "out/student"
TINY_RATIO = MetricSpec(
    "", "higher", "more", "less", bounded(0, 1), "ratio", of_sample=lambda sample: sample.frames.mean() / 1e6
)


def picture(prompt: int, seed: int, side: int = 48) -> np.ndarray:
    return cv2.resize(np.random.default_rng([prompt, seed]).integers(0, 256, (4, 4, 3), np.uint8), (side, side))


def images(folder: str, gain: float = 1, prompts: int = 6, seeds: int = 3) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    for prompt, animal in enumerate(ANIMALS[:prompts]):
        for seed in range(seeds):
            write_png(Path(folder, f"{animal}_seed{seed}.png"), (gain * picture(prompt, seed)).astype(np.uint8))


def swap_seeds(folder: str) -> None:
    """Give each seed the picture of the next, so that the images stay as diverse, but are unlike their partners."""
    for prompt, seed in np.ndindex(6, 3):
        write_png(Path(folder, f"{ANIMALS[prompt]}_seed{seed}.png"), picture(prompt, (seed + 1) % 3))


@pytest.fixture(autouse=True)
def sound_student(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    images("base")
    images("student", 0.99)


def compare(base: str = "base", student: str = "student", gates: str | None = None) -> Comparison:
    return pdmd.compare(base, student, gates=gates, out="out", quiet=True)


def only_caveat(comparison: Comparison) -> str:
    """The caveat of a comparison that would pass if thumbnails were enough. Every format has to show it."""
    assert [check for check in comparison.checks if check.blocks_pass] in ([], [NEEDS_NETWORK])
    (caveat,) = comparison.caveats
    assert type(caveat) is str  # yaml.safe_dump refuses a subclass
    claim = comparison.short_caveats[comparison.caveats.index(caveat)]
    assert caveat.startswith(f"{claim} (")
    if comparison.passed:
        assert ", but " in comparison.summary[0]
    for text in str(comparison), ComparisonReporter(comparison).junit():
        assert caveat in text
    return caveat


@pytest.mark.parametrize("gates", [None, 'extends = "default"'])
def test_thumbnails_alone_cannot_pass_the_default_gates(gates: str | None) -> None:
    Path("gates.toml").write_text(gates or "")
    swap_seeds("student")
    comparison = compare(gates=gates and "gates.toml")
    assert (comparison.verdict, bool(comparison)) == ("undecided", False)
    assert "thumbnails" in comparison.summary[0]
    assert "LPIPS" in next_step(comparison).text
    assert not next_step(comparison).seeds


@pytest.mark.parametrize("first_line", ["", 'extends = "default"'])
def test_a_file_that_names_the_gate_on_thumbnails_can_pass(first_line: str) -> None:
    Path("gates.toml").write_text(f"{first_line}\n[gate.pictures_alike]\nmargin = 0.2")
    assert compare(gates="gates.toml").passed


def test_turning_off_the_gate_on_thumbnails_does_not_pass_a_collapse() -> None:
    for prompt, seed in np.ndindex(6, 3):
        write_png(Path("student", f"{ANIMALS[prompt]}_seed{seed}.png"), picture(prompt, 0))
    Path("gates.toml").write_text('extends = "default"\n[gate.pictures_alike]\nenabled = false')
    assert NEEDS_NETWORK in compare(gates="gates.toml").checks


@pytest.mark.parametrize("quality", [None, 90, 60])
def test_images_that_nearly_equal_the_bases_need_no_network(quality: int | None) -> None:
    """Another engine or format gives other bytes, but cannot have lost any diversity."""
    for file in Path("student").iterdir() if quality else ():
        _, jpeg = cv2.imencode(".jpg", cv2.imread(str(file)), [cv2.IMWRITE_JPEG_QUALITY, quality])
        cv2.imwrite(str(file), cv2.imdecode(jpeg, cv2.IMREAD_COLOR))
    assert NEEDS_NETWORK not in compare().checks


def test_seeds_that_differ_in_a_small_thing_can_collapse_with_little_change() -> None:
    for prompt, seed in np.ndindex(6, 3):
        image = picture(prompt, 0)
        write_png(Path("student", f"{ANIMALS[prompt]}_seed{seed}.png"), image)
        image[:4, 8 * seed : 8 * seed + 4] ^= 64
        write_png(Path("base", f"{ANIMALS[prompt]}_seed{seed}.png"), image)
    assert NEEDS_NETWORK in compare().checks


def test_a_missing_network_asks_for_more_prompts_but_not_for_more_seeds() -> None:
    swap_seeds("student")
    comparison = compare()
    with mock.patch.object(Result, "round", Round(16, 21)):
        assert comparison.is_unfinished  # the other prompts may fail it
    with mock.patch.object(Result, "round", Round(21, 21, seeds=1, planned_seeds=4)):
        assert not comparison.is_unfinished


def test_further_seeds_of_the_student_are_no_reason_to_doubt() -> None:
    images("base", seeds=1)
    assert compare().passed


def test_a_pass_counts_the_students_unreadable_files_in_its_headline() -> None:
    images("base", seeds=4)
    images("student", 0.99, seeds=4)
    Path("student", "cat_seed3.png").write_bytes(b"")
    comparison = compare()
    assert comparison.passed
    assert "1 of 24 images was not judged" in comparison.summary[0]
    assert "1 unreadable: cat_seed3.png" in comparison.summary[1]


def test_a_folder_with_a_part_of_the_suites_prompts_has_lost_no_rows() -> None:
    for side in "base", "student":
        shutil.rmtree(side)
        for prompt, seed in np.ndindex(6, 3):
            write_png(Path(side, f"d{prompt + 1:02}_seed{seed}.png"), picture(prompt, seed))
    comparison = compare()
    assert load(Path("out/base/result.json")).expected == 21
    assert comparison.passed


def test_a_prompt_without_a_readable_sample_has_no_limit_of_its_own() -> None:
    """The 2 files are under 5 % of all."""
    for side, gain in ("base", 1), ("student", 0.99):
        shutil.rmtree(side)
        for prompt, seed in np.ndindex(24, 2):
            write_png(Path(side, f"scene{prompt}_seed{seed}.png"), (gain * picture(prompt, seed)).astype(np.uint8))
    for seed in range(2):
        Path("student", f"scene5_seed{seed}.png").write_bytes(b"")
    comparison = compare()
    assert comparison.passed
    assert "2 of 48 images were not judged" in comparison.summary[0]


def test_an_unreadable_file_of_the_base_is_not_the_students_fault() -> None:
    Path("base", "cat_seed2.png").write_bytes(b"")
    comparison = compare()
    assert comparison.verdict == "undecided"
    assert "the base's cat_seed2.png" in next_step(comparison).text


def test_prompts_that_the_base_lacks_rule_out_a_pass_unless_they_are_allowed() -> None:
    images("base", prompts=4)
    comparison = compare()
    assert comparison.verdict == "undecided"
    assert "6 of 18 images have no partner" in comparison.summary[0]
    Path("gates.toml").write_text('allow = ["missing"]')
    assert compare(*RESULTS, gates="gates.toml").passed


def test_a_prompt_whose_images_differ_in_size_is_judged_pair_by_pair() -> None:
    for side in "base", "student":
        write_png(Path(side, "cat_seed2.png"), picture(0, 2, side=32))
    comparison = compare()
    assert not comparison.ledger.gaps
    assert {change.n for change in comparison.changes} == {6}


def test_diversity_needs_seeds_if_somebody_has_asked_for_it() -> None:
    images("base", seeds=1)
    images("student", 0.99, seeds=1)
    assert compare().passed  # any two folders of images get this suite
    assert "seeds" in only_caveat(compare())
    asked = pdmd.compare("base", "student", suite="diversity", out="out", quiet=True)
    assert asked.verdict == compare(*RESULTS).verdict == "undecided"
    assert "--names" in next_step(asked).text


@pytest.mark.parametrize(("prompts", "verdict"), [(1, "passed"), (2, "undecided"), (6, "undecided")])
def test_seeds_that_the_student_lacks_count_as_missing_beyond_a_twentieth(prompts: int, verdict: str) -> None:
    images("base", seeds=4)
    images("student", 0.99, seeds=4)
    for animal in ANIMALS[:prompts]:
        Path("student", f"{animal}_seed3.png").unlink()
    comparison = compare()
    assert comparison.verdict == verdict
    assert (f"{prompts} of 24 images are missing" in comparison.summary[0]) == (verdict == "undecided")
    Path("gates.toml").write_text('allow = ["missing"]')
    assert compare(*RESULTS, gates="gates.toml").passed


def test_a_baseline_without_sharpness_passes_and_says_so() -> None:
    with mock.patch.dict(METRICS):
        del METRICS["sharpness"]
        compare()
    assert "sharpness" in only_caveat(compare("out/base"))


def test_embeddings_that_the_base_lacks_are_waived_unless_it_has_lost_them() -> None:
    compare()
    embeddings.save({"cat": {0: np.ones(4)}}, Path("out/student", embeddings.DINOV2))
    record_as_embedded(Path("out/student"))
    assert not compare(*RESULTS).caveats

    record_as_embedded(Path("out/base"))
    comparison = compare(*RESULTS)
    assert not comparison.passed
    assert [embeddings.DINOV2 in check.text for check in comparison.lost_parts] == [True]


def test_a_failed_benchmark_marks_its_earlier_result_until_it_succeeds(cli) -> None:
    compare()
    Path("student").rename("away")
    command = "bench", "--suite", "diversity", "--media", "student", "--out", "out"
    assert cli(*command) == 2
    for side, results in ("student", RESULTS), ("base", RESULTS[::-1]):
        comparison = compare(*results)
        assert comparison.verdict == "undecided"
        assert says(comparison.summary[0], wording.STALE_RESULT, side=side)
    assert cli("compare", *RESULTS, "--same-seed") == 2
    Path("away").rename("student")
    assert compare().passed


def test_a_model_that_does_not_load_marks_its_earlier_result(cli) -> None:
    compare()
    file = Path("out/student/result.json")
    content = json.loads(file.read_text())
    content["generation"]["model"] |= {"kind": "student", "path": "runs/night/student"}
    file.write_text(json.dumps(content))
    assert cli("bench", "--suite", "diversity", "--model", "runs/night", "--out", "out") == 2
    assert "runs/night" in next_step(compare(*RESULTS)).text


def test_junit_and_comment_agree_with_the_exit_code(cli) -> None:
    images("base", prompts=2)
    images("student", 0.99, prompts=2)
    command = "compare", "base", "student", "--junit", "ci.xml", "--markdown", "ci.md", "--json", "ci.json"
    for code, options in (1, ()), (1, ("--fail-if-undecided",)), (0, ("--allow-undecided",)):
        assert cli(*command, *options) == code
        assert ElementTree.parse("ci.xml").getroot().get("failures") == str(code)
        assert Path("ci.md").read_text("utf-8").count("has not passed") == code
    shutil.rmtree("student")
    assert cli(*command) == 2
    assert not list(Path().glob("ci.*"))


@pytest.mark.integration
def test_an_error_removes_the_default_pages_of_the_same_comparison_only(cli) -> None:
    images("other", 0.98)
    for student in "other", "student":
        assert cli("compare", "base", student) == 0
    shutil.rmtree("student")
    assert cli("compare", "base", "student") == 2
    assert [page.name for page in Path("bench").glob("*/compare*.html")] == ["compare-base-other.html"]


def test_a_failed_benchmark_keeps_its_results_but_not_their_verdicts(cli) -> None:
    command = "bench", "--suite=diversity", "--media=base", "--media=student", "--out=out", "--json=out/report.json"
    assert cli(*command, "--report-only") == 0
    assert len(list(Path("out").glob("report.*"))) == 3
    shutil.rmtree("student")
    assert cli(*command) == 2
    assert not list(Path("out").glob("report.*"))
    assert cli("report", *RESULTS) == 0


def test_grids_and_copies_are_named_and_left_out() -> None:
    extras = {
        "grid-0001.png": np.hstack([picture(0, 0), picture(0, 1)]),
        "cat_seed0-before-highres-fix.png": picture(0, 0, 24),
        "cat_seed1_upscaled.png": picture(0, 1, 96),
        "thumbs/cat_seed2.png": picture(0, 2, 24),
        "hen.png": np.pad(np.vstack([picture(3, seed) for seed in range(3)]), [(5, 2), (2, 2), (0, 0)]),
        "overview.png": np.hstack([picture(5, 0), picture(0, 0), picture(2, 0)]),
        "contact_sheet.png": cv2.resize(np.hstack([picture(1, 0), picture(1, 1)]), (64, 32)),
        "pig_seed1 for the slides.png": picture(4, 1, 80),
    }
    for name, pixels in extras.items():
        write_png(Path("base", name), pixels)
    comparison = compare()
    assert not comparison.caveats
    assert any("cat_seed1_upscaled.png" in note for note in comparison.notes)

    write_png(Path("base", "a power grid.png"), picture(7, 0))
    write_png(Path("base", "dog_seed0_small.png"), picture(8, 0, 24))
    write_png(Path("base", "dog_seed3.png"), picture(1, 3, 96))
    assert images_in(Path("base")).stored_reasons().keys() == extras.keys()


def test_originals_are_not_taken_for_copies_of_their_thumbnails() -> None:
    images("both/samples")
    for file in Path("both/samples").iterdir():
        write_png(Path("both/web", file.name), cv2.resize(read_video(file).frames[0], (32, 32)))
    assert not any(file.startswith("samples") for file in images_in(Path("both")).stored_reasons())


def test_black_images_are_named_and_change_no_mean() -> None:
    images("base", seeds=2)
    expected = [change.base for change in compare().changes]
    for animal in ANIMALS:
        write_png(Path("base", f"{animal}_seed2.png"), 0 * picture(0, 0))
    comparison = compare()
    assert [change.base for change in comparison.changes] == pytest.approx(expected)
    assert [count.name for count in comparison.faults if count.student] == ["missing"]
    assert any("ant_seed2.png" in note for note in comparison.notes)


def test_a_prompt_that_is_all_black_in_the_base_is_not_judged() -> None:
    for seed in range(3):
        write_png(Path("base", f"cat_seed{seed}.png"), 0 * picture(0, 0))
    comparison = compare()
    assert comparison.verdict == "undecided"
    assert "3 of 18 images are noise or blank in the base" in comparison.summary[0]


def test_no_line_below_the_headline_repeats_it() -> None:
    images("base", 0.3)
    findings = ComparisonReporter(compare()).findings(Medium.SCREEN)
    assert FAULTS["bright"].description in findings.headline
    assert not any(FAULTS["bright"].description in line for line in findings.answers)


def test_too_bright_fails_like_too_dark_unless_the_gates_start_from_none() -> None:
    images("base", 0.3)
    assert "bright" in compare().failed
    assert "dim" in compare("student", "base").failed
    Path("gates.toml").write_text('extends = "none"\nallow = []\n[gate.pictures_alike]\nmargin = 0.2\n')
    assert compare(gates="gates.toml").statuses["bright"] == "passed"


@pytest.mark.parametrize(
    ("metric", "margin"),
    [
        (TINY_RATIO, 0.1),
        (replace(TINY_RATIO, scale="difference", max_margin=255, of_sample=lambda sample: sample.frames.mean()), 5),
    ],
)
def test_a_user_s_metric_is_judged_alike_without_its_program(metric: MetricSpec, margin: float) -> None:
    images("student", 0.7)
    Path("gates.toml").write_text(f'extends = "none"\n[gate.glow]\nmargin = {margin}\n')
    with mock.patch.dict(METRICS, glow=replace(metric, version=int(10 * margin))):
        with_program = compare(gates="gates.toml")
    assert with_program.failed == ["glow"]
    assert compare(*RESULTS, gates="gates.toml").outcomes == with_program.outcomes


def test_a_changed_metric_is_named(monkeypatch) -> None:
    monkeypatch.setitem(METRICS, "glow", TINY_RATIO)
    compare()
    monkeypatch.setitem(METRICS, "glow", replace(TINY_RATIO, version=2))
    assert says(only_caveat(compare("out/base")), wording.METRIC_CHANGED, metric="glow", before=1, after=2)
