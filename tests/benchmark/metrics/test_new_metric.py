"""A new metric takes a function, a row in the table, and for a metric of seeds or of flow its name in a suite."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest import mock

import numpy as np
import pandas as pd
import pytest

import pdmd
from pdmd import compare
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.metrics import table
from pdmd.benchmark.metrics.common.inputs import ClipView, PairFlow, SeedsView
from pdmd.benchmark.metrics.common.spec import UNFINISHED, MetricSpec, bounded
from pdmd.benchmark.render.wording.failure import diagnosis_of
from pdmd.benchmark.results import schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.suites import Suite, get_suite
from pdmd.errors import UserError
from pdmd.media import write_video
from tests.support.advice import remedy

#: As the manual of version 0.10.0 had it.
PROGRAM = """
import pdmd
from pdmd.benchmark.metrics.common.spec import MetricSpec, bounded
from pdmd.benchmark.metrics.table import METRICS


def exposure(sample):
    return sum(frame.mean() for frame in sample.frames) / len(sample.frames) / 255


METRICS["exposure"] = MetricSpec(
    unit="share of white",
    direction="higher",
    better="brighter",
    worse="darker",
    interval=bounded(0, 1),
    of_sample=exposure,
    diagnosis="the samples are too dark",
    version=1,
)
comparison = pdmd.compare("base", "student", gates="gates.toml", out="results")
"""


@pytest.fixture
def program(tmp_path, monkeypatch) -> Iterator[str]:
    """The program, in a folder with its gates and with a student that is darker than its base."""
    monkeypatch.chdir(tmp_path)
    Path("gates.toml").write_text('suite = "motion"\ngate.exposure.margin = 0.1')
    for seed in range(6):
        picture = np.random.default_rng(seed).integers(100, 256, (4, 4, 3), np.uint8).repeat(8, 0).repeat(8, 1)
        clip = np.stack([np.roll(picture, shift, axis=1) for shift in range(3)])
        write_video(Path("base", f"{seed}.mp4"), clip, 8)
        write_video(Path("student", f"{seed}.mp4"), clip // 2, 8)
    with mock.patch.dict(table.METRICS), mock.patch.dict(table.BUILT_IN):
        table.BUILT_IN.pop("exposure", None)  # a reader may have added the example to pdmd itself
        yield PROGRAM


def student_exposure(program: str) -> float:
    return next(change.student for change in compared(program).changes if change.metric == "exposure")


def compared(program: str) -> Comparison:
    names = {}
    exec(program, names)
    return names["comparison"]


def test_the_documented_gate_fails_with_its_diagnosis(program) -> None:
    comparison = compared(program)
    assert "exposure" in comparison.failed
    assert "darker" in str(comparison)
    assert remedy("exposure", comparison.results.student.result) == "the samples are too dark"
    means = pdmd.results("results").groupby("result")["exposure"].mean()
    assert student_exposure(program) == pytest.approx(means["student"]) == pytest.approx(means["base"] / 2, abs=0.01)


def test_a_built_in_diagnosis_brings_its_remedies(program) -> None:
    comparison = compared(program.replace("the samples are too dark", UNFINISHED))
    assert "check its steps" in remedy("exposure", comparison.results.student.result)


def test_a_row_can_limit_the_rise_of_its_metric(program) -> None:
    twice_as_bright = program.replace('"base", "student"', '"student", "base"')
    for limit, is_suspicious in (1.5, True), (2.5, False):
        comparison = compared(twice_as_bright.replace("version=1", f'scale="ratio", max_sound_rise={limit}'))
        assert any("the base's exposure" in count.says for count in comparison.faults) == is_suspicious


def test_a_row_can_make_its_gate_secondary(program) -> None:
    """One prompt decides no gate. The estimate lies within the margin, or a secondary gate would count too."""
    for clip in [*Path().glob("*/[1-5].mp4")]:
        clip.unlink()
    Path("gates.toml").write_text("gate.exposure.margin = 0.5\ngate.sharpness.margin = 0.3")
    for secondary in False, True:
        outcomes = compared(program.replace("version=1", f"{secondary=}")).outcomes
        assert next(outcome.counts for outcome in outcomes if outcome.metric == "exposure") != secondary


def test_a_program_that_replaces_a_built_in_row_keeps_its_advice(monkeypatch) -> None:
    """Programs had a `sharpness` before pdmd did."""
    monkeypatch.setitem(table.METRICS, "sharpness", PIXEL_SPREAD)
    assert diagnosis_of("sharpness") == UNFINISHED


def test_an_edited_metric_is_measured_again_only_with_a_higher_version(program) -> None:
    """pdmd knows nothing of the code behind a row in the table."""
    before = student_exposure(program)
    edited = program.replace("/ 255", "/ 510")
    assert student_exposure(edited) == before
    assert student_exposure(edited.replace("version=1", "version=2")) == pytest.approx(before / 2)


def test_the_documented_metric_is_in_results_reports_and_comparisons(program, make_renderer, tmp_path) -> None:
    exec(program, {})
    models = [make_renderer("one"), make_renderer("two")]
    paths = run_suite(Request(get_suite("motion"), models, tmp_path, limit=2, quiet=True))
    metric = schema.load(paths[0]).metric("exposure")
    media = read_media(tmp_path / "one", "motion")
    means = [media.read_through(sample, lambda clip: clip.whole().mean()) for sample in media.samples]
    assert metric.value == pytest.approx(sum(means) / 255 / 2)
    assert metric.value == pytest.approx(pd.read_csv(tmp_path / "one" / "items.csv")["exposure"].mean())
    assert "higher is brighter" in (tmp_path / "one" / "report.md").read_text()
    assert "share of white, higher is brighter" in (tmp_path / "report.html").read_text()
    assert "exposure: no change" in str(compare(*paths))


def pixel_spread(samples: SeedsView) -> float:
    return float(samples.images.std(axis=0).mean() / 255)


class LargestFlow:
    def __init__(self, clip: ClipView) -> None:
        self.largest = 0.0

    def add(self, pair: PairFlow) -> None:
        if pair.stride == 1:
            self.largest = max(self.largest, float(np.linalg.norm(pair.flow, axis=-1).max()))

    def value(self) -> float:
        return self.largest


PIXEL_SPREAD = MetricSpec(
    "share of white", "higher", "more varied", "less varied", bounded(0, 1), of_seeds=pixel_spread
)
LARGEST_FLOW = MetricSpec("pixels", "higher", "faster", "slower", bounded(0, 100), network="raft", of_flow=LargestFlow)


def suite_with(name: str, metric: str, alone: bool = False) -> Suite:
    """A shipped suite with a further metric, or a new suite on its prompts with that metric `alone`."""
    suite = get_suite(name)
    if alone:
        return replace(suite, name="mine", metrics=(metric,))
    return replace(suite, metrics=(*suite.metrics, metric))


def gate_on(metric: str, suite: Suite, folder: Path) -> Path:
    path = folder / "gates.toml"
    path.write_text(f'suite = "{suite.name}"\n[gate.{metric}]\nmargin = 0.1\n')
    return path


@pytest.mark.parametrize("alone", [False, True])
def test_a_new_metric_of_seeds(alone, make_renderer, tmp_path, monkeypatch) -> None:
    monkeypatch.setitem(table.METRICS, "pixel_spread", PIXEL_SPREAD)
    models = [make_renderer("one"), make_renderer("two")]
    suite = suite_with("diversity", "pixel_spread", alone)
    paths = run_suite(Request(suite, models, tmp_path, limit=2, quiet=True))

    media = read_media(tmp_path / "one", suite.name)
    images = np.stack([media.middle(sample)[1] for sample in media.samples])
    expected = [by_seed.std(axis=0).mean() / 255 for by_seed in np.split(images, 2)]
    assert pd.read_csv(tmp_path / "one" / "prompts.csv")["pixel_spread"].tolist() == pytest.approx(expected)
    assert schema.load(paths[0]).metric("pixel_spread").value == pytest.approx(np.mean(expected))
    assert "higher is more varied" in (tmp_path / "one" / "report.md").read_text()
    assert "pixel spread: no change" in str(compare(*paths, gate_on("pixel_spread", suite, tmp_path)))


@pytest.mark.parametrize("alone", [False, True])
def test_a_new_metric_of_flow(alone, make_renderer, tmp_path, monkeypatch) -> None:
    monkeypatch.setitem(table.METRICS, "largest_flow", LARGEST_FLOW)
    models = [make_renderer("one"), make_renderer("two")]
    suite = suite_with("motion", "largest_flow", alone)
    paths = run_suite(Request(suite, models, tmp_path, limit=2, flow="dis-1", quiet=True))

    values = pd.read_csv(tmp_path / "one" / "items.csv")["largest_flow_dis"]
    assert values.max() > 0
    assert schema.load(paths[0]).metric("largest_flow_dis").value == pytest.approx(values.mean())
    assert "higher is faster" in (tmp_path / "one" / "report.md").read_text()
    assert "largest flow (DIS): no change" in str(compare(*paths, gate_on("largest_flow_dis", suite, tmp_path)))


def test_a_suite_with_metrics_of_seeds_and_of_flow_is_refused(renderer, tmp_path) -> None:
    """Clips are measured one by one, so the metric of seeds would be left out without a word."""
    with pytest.raises(UserError, match="metrics of optical flow and of seeds"):
        run_suite(Request(suite_with("motion", "lpips"), [renderer], tmp_path, limit=1, quiet=True))
