"""A headline names the cause that a viewer would name, and the table and the advice have its figures."""

import re
import tarfile
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.artefacts.decay import END_TONES, START_TONES, colour_changes
from pdmd.benchmark.artefacts.faults import FAULTS, TITLES
from pdmd.benchmark.judge import judge_all
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.evidence import Basis
from pdmd.benchmark.render.page.plots import forest
from pdmd.benchmark.render.record.report import report_of
from pdmd.benchmark.render.record.rows import Row, rows_of
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.results.saved import SavedResult, read_saved
from pdmd.benchmark.stats import Interval
from pdmd.media import write_png
from tests.support import wording
from tests.support.film_clips import film, folder, unchanged
from tests.support.wording import says

REPORTS = Path(__file__).parents[3] / "reports"
#: How the titles of each topic's rows begin.
ROWS = {
    "motion": "optical flow",
    "sharpness": "sharpness",
    "diversity": ("LPIPS", "sprites"),
    "prompt accuracy": "prompt",
}


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def compared(base: str, student: str, **settings: object) -> Comparison:
    return pdmd.compare(base, student, out="results", quiet=True, **settings)


def unpacked(archive: str) -> Path:
    with tarfile.open(REPORTS / archive) as files:
        files.extractall("stored")
    return Path("stored")


def real_models() -> Iterator[tuple[SavedResult, SavedResult]]:
    for pair in unpacked("real/results.tar.xz").glob("*/*"):
        yield read_saved(pair / "base"), read_saved(pair / pair.name)


def toy_models() -> Iterator[tuple[SavedResult, SavedResult]]:
    for student in unpacked("gates/values.tar.xz").glob("results/*/*-*"):
        yield read_saved(student.with_name(student.name.partition("-")[0])), read_saved(student)


def stated_shares(headline: str) -> dict[str, int]:
    """The percentage that a headline says is kept, by its topic."""
    shares = {}
    for topic, message in product(ROWS, wording.SHARES_KEPT + wording.SHARES_LOST):
        stated = says(re.sub("typical |equal-contrast ", "", headline), message, topic=topic)
        if stated:
            percent = int(stated["percent"])
            shares[topic] = 100 - percent if message in wording.SHARES_LOST else percent
    return shares


@pytest.mark.parametrize(
    "models",
    [pytest.param(real_models, marks=pytest.mark.integration), pytest.param(toy_models, marks=pytest.mark.long)],
)
def test_both_tables_and_the_advice_have_the_headline_s_figures(models) -> None:
    checked = 0
    for base, student in models():
        results = {"base": base, "student": student}
        verdicts = judge_all(results)
        comparison, report = verdicts["student"].comparison, report_of(results, verdicts)
        headline, rows = str(headline_of(comparison)), rows_of(comparison)
        for topic, share in stated_shares(headline).items():
            in_table = []
            for row in rows:
                if row.title.startswith(ROWS[topic]):
                    in_table.append(100 + 100 * row.change / (1 if row.scale == "ratio" else row.means[0]))
            assert pytest.approx(share, abs=0.51) in in_table, headline
            in_bench = [kept.percent for name, kept in report.students[0].kept.items() if name.endswith(topic)]
            assert f"{share} %" in in_bench or not in_bench, headline
            checked += 1
        assert "margin" not in next_step(comparison).text
    assert checked > 5


@pytest.mark.integration
def test_a_moving_camera_is_no_artefact_on_pans_and_a_slight_rise_is_not_listed() -> None:
    results = unpacked("gates/values.tar.xz") / "results/1-seeds"
    comparison = pdmd.compare(results / "pans", results / "pans-sgts-seed1")
    counts = {count.name: count.student - count.base for count in comparison.faults}
    assert ("dead" in counts, counts["twin"]) == (False, 2)
    assert TITLES["twin"] not in str(comparison)
    assert comparison.failed == ["optical_flow_dis", "dynamic_degree_dis"]


@pytest.mark.parametrize(
    ("ends", "ways"),
    [
        ([(120, 170), (120, 180)], ["grow more saturated"]),
        ([(120, 128), (120, 130)], ["grow greyer"]),
        ([(60, 140), (70, 140)], ["darken"]),
        ([(60, 140), (200, 140)], []),
    ],
)
def test_clips_are_only_said_to_change_in_a_way_that_all_of_them_share(ends, ways: list[str]) -> None:
    def tones(luma: int, chroma: int) -> str:
        return " ".join(map(str, [luma] * 4 + [chroma] * 8))

    assert colour_changes([{START_TONES: tones(120, 140), END_TONES: tones(*end)} for end in ends]) == ways
    assert colour_changes([{}]) == []  # as stored by 0.9.0


def test_less_contrast_is_named_beside_the_loss_of_sharpness_that_it_causes() -> None:
    def paler(frames: np.ndarray) -> np.ndarray:
        return frames.mean() + 0.7 * (frames - frames.mean())

    comparison = compared(folder("base", unchanged, 6, images=True), folder("student", paler, 6, images=True))
    headline = headline_of(comparison)
    assert headline.verdict == "failed"
    assert "30 % less contrast" in str(comparison)
    assert says(headline.finding, wording.KEEPS_ONLY, topic="sharpness")
    assert f"sharpness, {Basis.AT_EQUAL_CONTRAST}" in [row.title for row in rows_of(comparison)]


def test_a_loss_at_equal_contrast_has_its_row() -> None:
    for number, share in enumerate([0.8, 0, 0.7, 0, 0, 0]):
        picture = film(number)[0, :, :128].astype(np.float32)
        blurred = cv2.GaussianBlur(picture, (0, 0), 1.5)
        base = picture + share * (blurred - picture)
        student = picture + (0.8 if not share and number != 1 else 0) * (blurred - picture)
        write_png(Path(f"base/{'abcdef'[number]}.png"), np.uint8(base.mean() + 0.76 * (base - base.mean())))
        write_png(Path(f"student/{'abcdef'[number]}.png"), np.uint8(student.swapaxes(0, 1)).copy())
    Path("gates.toml").write_text("[gate.sharpness]\nmargin = 0.2")
    comparison = compared("base", "student", gates="gates.toml")
    assert "equal-contrast sharpness" in str(headline_of(comparison))
    assert f"sharpness, {Basis.AT_EQUAL_CONTRAST}" in [row.title for row in rows_of(comparison)]


def test_heavy_blur_is_not_called_another_scene() -> None:
    def blurred(frames: np.ndarray) -> np.ndarray:
        return cv2.GaussianBlur(frames[0], (0, 0), 5)[None]

    comparison = compared(folder("base", count=6, images=True), folder("student", blurred, 6, images=True))
    headline = str(headline_of(comparison))
    assert FAULTS["soft"].description in headline or "sharpness" in headline
    assert not says(str(comparison), wording.ANOTHER_SCENE)

    other_scenes = folder("one", count=1, images=True), folder("other", count=1, images=True, first=4)
    assert says(str(pdmd.compare(*other_scenes, same_seed=True, quiet=True)), wording.ANOTHER_SCENE)


@pytest.mark.integration
def test_missing_frames_and_prompts_come_before_the_number_of_prompts() -> None:
    base = folder("base", count=5)
    short = folder("short", lambda x: x[:-4], 5, first=2)
    assert says(str(headline_of(compared(base, short))), wording.LACK_FRAMES, count=5, total=5)
    folder("cropped", lambda frames: frames[:, :, :160], 5)
    folder("cropped", unchanged, 1)
    assert "4 of 5 clips have another size or frame rate" in str(headline_of(compared(base, "cropped")))


def test_a_tiny_value_keeps_its_digits_and_a_metric_without_a_diagnosis_gets_advice() -> None:
    Path("mine.py").write_text(
        "from pdmd.benchmark.metrics.common.spec import MetricSpec\n"
        "error = MetricSpec('u', 'lower', of_sample=lambda sample: 1e-8 * sample.frames[0, 0, 0, 0], margin=1e-8)"
    )
    for number in range(5):
        for name, offset in ("base", 0), ("student", 5):
            picture = cv2.resize(
                np.random.default_rng([number, offset]).integers(0, 255, (6, 6, 3), np.uint8), (64, 64)
            )
            picture[0, 0] = offset
            write_png(Path(name, f"{'abcde'[number]}.png"), picture)
    comparison = compared("base", "student", metrics=["mine.py:error"])
    assert says(str(headline_of(comparison)), wording.ROSE, metric="error", amount="5e-08")
    assert next_step(comparison).text.startswith(wording.LOOK_AT_WORST.format(metric="error", prompt="a"))


def test_a_small_change_without_a_gate_is_drawn_small() -> None:
    row = Row("contrast", "", (50, 50), "ratio", 0.0, Interval(0.0, 0.001, 0.95, ""))
    places = forest(row)
    assert places["high"] - places["low"] < 1
