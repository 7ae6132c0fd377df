"""Most people bring a few samples. They are told what to look at, and can check the figures that they are shown."""

import re
import tarfile
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.artefacts.faults import FAULTS
from pdmd.benchmark.judge import judge_all
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.evidence import Basis
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats.reporter import Medium
from pdmd.benchmark.render.record.paper import how_to_run
from pdmd.benchmark.render.record.report import report_of
from pdmd.benchmark.render.record.rows import rows_of
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.render.wording.shares import STILL_BASE
from pdmd.benchmark.results.saved import read_saved
from pdmd.media import write_png, write_video
from tests.support import wording
from tests.support.film_clips import film
from tests.support.html_pages import worst_prompts
from tests.support.viewer_students import levels
from tests.support.wording import says

REPORTS = Path(__file__).parents[3] / "reports"


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def stored(archive: str, *folders: str) -> list[Path]:
    with tarfile.open(REPORTS / archive) as files:
        prefixes = tuple(f"{folder}/" for folder in folders)
        files.extractall("stored", [member for member in files if member.name.startswith(prefixes)])
    return [Path("stored", folder) for folder in folders]


def published(name: str, model: str) -> Comparison:
    return pdmd.compare(*stored("real/results.tar.xz", f"{name}/{model}/base", f"{name}/{model}/{model}"))


def picture(number: int, blur: float = 0.0, contrast: float = 1.0) -> np.ndarray:
    """A frame of the film, float32 (96, 224, 3), mixed with this share of a blurred copy."""
    sharp = film(number)[0, :96].astype(np.float32)
    mixed = (1 - blur) * sharp + blur * cv2.GaussianBlur(sharp, (0, 0), 1.5)
    return mixed + (contrast - 1) * (mixed.mean(axis=-1, keepdims=True) - mixed.mean())


def pans(name: str, speeds: list[int], blurs: list[float] | None = None, turned: bool = False) -> str:
    for number, speed in enumerate(speeds):
        scene = picture(number, blurs[number] if blurs else 0.0)
        frames = np.stack([scene[:, speed * frame : speed * frame + 96] for frame in range(5)])
        frames = frames.swapaxes(1, 2) if turned else frames  # another scene with the same statistics
        write_video(Path(name, f"{'abcde'[number]}.mp4"), np.ascontiguousarray(levels(frames)), 16)
    return name


def images(name: str, blur: float, contrasts: list[float], turned: bool = False) -> str:
    for number, contrast in enumerate(contrasts):
        square = picture(number, blur, contrast)[:, :96]
        square = square.swapaxes(0, 1) if turned else square
        write_png(Path(name, f"{'abcde'[number]}.png"), np.ascontiguousarray(levels(square)))
    return name


def test_a_counted_artefact_opens_the_page() -> None:
    comparison = published("turbodiffusion-wan", "fastvideo")
    garish = next(count.prompts for count in comparison.faults if count.name == "garish")
    assert comparison.verdict == "undecided"
    assert worst_prompts(comparison).ids[0] == garish[0]
    assert FAULTS["garish"].description in worst_prompts(comparison).reason
    assert "at least 20 prompts with several seeds each" in next_step(comparison).text
    assert next_step(comparison).text.startswith(f"look at the clips that {FAULTS['garish'].description} ({garish[0]}")


def test_a_loss_of_mean_flow_opens_with_the_clip_that_lost_most_pixels() -> None:
    comparison = published("sfv-svd", "sfv")
    flow = next(change for change in comparison.changes if change.metric == "optical_flow_dis")
    worst = max(flow.prompts, key=lambda prompt: prompt.base - prompt.student).id
    assert worst_prompts(comparison).ids[0] == worst
    assert says(next_step(comparison).text, wording.MORE_PROMPTS)
    headline = str(headline_of(comparison))
    assert says(headline, wording.TOO_FEW_PROMPTS, count=9)


def test_the_typical_row_has_no_means() -> None:
    """The means had a floor that depends on the other side, so one base showed other values for each student."""
    comparison = published("sfv-svd", "sfv")
    mean, typical, *_ = rows_of(comparison)
    assert mean.cells[1] == f"{pdmd.results(comparison.results.base.path).optical_flow_dis.mean():.4g}"
    assert typical.cells[:3] == ["optical flow (DIS), typical", "", ""]


@pytest.mark.parametrize("model", [("sfv-svd", "sfv"), ("mogan-wan", "mogan"), ("turbodiffusion-wan", "fastvideo")])
def test_the_change_of_the_mean_flow_follows_from_the_means_beside_it(model: tuple[str, str]) -> None:
    """Corrections, as for noise, moved the change to +3 % beside means that gave +7 %."""
    comparison = published(*model)
    row = rows_of(comparison)[0]
    assert row.means[1] / row.means[0] - 1 == pytest.approx(row.change, rel=0.05)  # it has two digits
    stored = [saved.result.metric(row.metric).value for saved in (comparison.results.base, comparison.results.student)]
    if abs(stored[1] / stored[0] - 1 - row.change) > 0.01:
        assert row.title != "optical flow (DIS), mean"
        assert any(f"it would have {100 * stored[1] / stored[0]:.0f} % of" in note for note in comparison.notes)


def test_a_base_without_motion_gets_no_ratio() -> None:
    """The floor would make any moving student ten times as fast."""
    comparison = pdmd.compare(pans("base", [0] * 4), pans("student", [3] * 4, turned=True), quiet=True)
    assert rows_of(comparison)[0].cells[3] == wording.STILL_BASE_CELL
    assert not re.search(r"10 times|1000 %|900 %", str(comparison))
    assert STILL_BASE in str(comparison)


def test_a_second_probable_loss_is_said_above_the_table() -> None:
    student = pans("student", [5, 7, 5, 5, 5], [0.15, 0.6, 0.65, 0.55, 0.6], turned=True)
    comparison = pdmd.compare(pans("base", [8] * 5), student, quiet=True)
    findings = ComparisonReporter(comparison).findings(Medium.SCREEN)
    said = " ".join([findings.headline, *findings.answers])
    assert comparison.verdict == "undecided"
    assert any(says(said, wording.PROBABLY_LOST, topic=topic) for topic in ("motion", "typical motion"))
    assert says(said, wording.PROBABLY_LOST, topic="sharpness")


def test_a_student_with_more_contrast_shows_both_rows_of_sharpness() -> None:
    base, student = images("base", 0.15, [0.6] * 3), images("student", 0.45, [1.0] * 3, turned=True)
    comparison = pdmd.compare(base, student, quiet=True)
    plain, at_equal_contrast = (row for row in rows_of(comparison) if row.title.startswith("sharpness"))
    assert plain.change > 0 > at_equal_contrast.change
    assert says(str(headline_of(comparison)), wording.MAY_HAVE_LOST, topic="equal-contrast sharpness")
    topic = f"sharpness {Basis.AT_EQUAL_CONTRAST}"
    assert worst_prompts(comparison).reason == wording.GREATEST_LOSS.format(topic=topic)


@pytest.mark.parametrize(
    ("settings", "remedy"),
    [
        ({}, "Add --fetch"),
        ({"flow": "dis-2"}, "Leave out --flow, and add --fetch"),
        ({"base": "first/base"}, "so measure both models"),
    ],
)
def test_a_report_says_how_to_get_the_paper_s_metrics(settings: dict, remedy: str) -> None:
    pdmd.compare(pans("base", [3] * 4), pans("student", [3] * 4, [0.01] * 4), out="first", quiet=True)
    settings = {"base": "base", **settings}
    comparison = pdmd.compare(settings.pop("base"), "student", out="second", quiet=True, **settings)
    assert comparison.passed
    assert remedy in how_to_run(comparison.results.student.result)


@pytest.mark.integration
def test_a_world_that_reads_its_prompts_shows_no_count_of_similar_prompts() -> None:
    base, student = stored("gates/values.tar.xz", "results/1-seeds/pans", "results/1-seeds/pans-sgts-seed1")
    results = {"base": read_saved(base), "student": read_saved(student)}
    verdicts = judge_all(results)
    assert any(count.name == "twin" and count.base for count in verdicts["student"].comparison.faults)
    assert FAULTS["twin"].description not in [row[0] for row in report_of(results, verdicts).artefact_table.rows]
