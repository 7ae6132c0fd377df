"""A new metric takes one file, one line in the table, and for a metric of seeds or of flow its name in a suite."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from textwrap import dedent

import numpy as np
import pandas as pd
import pytest

from pdmd.benchmark.compare import compare
from pdmd.benchmark.media.sample_folder import read_media
from pdmd.benchmark.metrics import table
from pdmd.benchmark.metrics.common.inputs import ClipView, PairFlow, SeedsView
from pdmd.benchmark.metrics.common.spec import MetricSpec, bounded
from pdmd.benchmark.results import result
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import Suite, get_suite
from pdmd.errors import UserError

PAGE = Path(__file__).parents[3] / "docs" / "extend.md"


def documented_file() -> str:
    """The page's example of a metric's file, whether it is fenced or indented."""
    page = PAGE.read_text(encoding="utf-8")
    blocks = re.findall(r"```\w*\n(.*?)```", page, re.DOTALL) + re.findall(r"\n\n((?: {4}.*\n|\n)+)", page)
    return dedent(next(block for block in blocks if "SPEC = MetricSpec(" in block and "def brightness" in block))


def test_the_documented_metric_is_in_results_reports_and_comparisons(make_renderer, tmp_path, monkeypatch) -> None:
    module = {}
    exec(documented_file(), module)
    monkeypatch.setitem(table.METRICS, "brightness", module["SPEC"])

    models = [make_renderer("one"), make_renderer("two")]
    paths = run_suite(Request(get_suite("motion"), models, tmp_path, limit=2, quiet=True))
    metric = result.load(paths[0]).metric("brightness")
    media = read_media(tmp_path / "one", "motion")
    assert metric.value == pytest.approx(sum(media.read(s).frames.mean() / 255 for s in media.samples) / 2)
    assert metric.value == pytest.approx(pd.read_csv(tmp_path / "one" / "items.csv")["brightness"].mean())
    assert "**brightness**: Higher is brighter" in (tmp_path / "one" / "report.md").read_text()
    assert "share of white; higher is brighter" in (tmp_path / "report.html").read_text()
    assert "brightness: no change" in str(compare(*paths))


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
    images = np.stack([media.read(sample).frames[0] for sample in media.samples])
    expected = [by_seed.std(axis=0).mean() / 255 for by_seed in np.split(images, 2)]
    assert pd.read_csv(tmp_path / "one" / "prompts.csv")["pixel_spread"].tolist() == pytest.approx(expected)
    assert result.load(paths[0]).metric("pixel_spread").value == pytest.approx(np.mean(expected))
    assert "Higher is more varied" in (tmp_path / "one" / "report.md").read_text()
    assert "pixel spread: no change" in str(compare(*paths, gate_on("pixel_spread", suite, tmp_path)))


@pytest.mark.parametrize("alone", [False, True])
def test_a_new_metric_of_flow(alone, make_renderer, tmp_path, monkeypatch) -> None:
    monkeypatch.setitem(table.METRICS, "largest_flow", LARGEST_FLOW)
    models = [make_renderer("one"), make_renderer("two")]
    suite = suite_with("motion", "largest_flow", alone)
    paths = run_suite(Request(suite, models, tmp_path, limit=2, flow="dis-1", quiet=True))

    values = pd.read_csv(tmp_path / "one" / "items.csv")["largest_flow_dis"]
    assert values.max() > 0
    assert result.load(paths[0]).metric("largest_flow_dis").value == pytest.approx(values.mean())
    assert "Higher is faster" in (tmp_path / "one" / "report.md").read_text()
    assert "largest flow (DIS): no change" in str(compare(*paths, gate_on("largest_flow_dis", suite, tmp_path)))


def test_a_suite_with_metrics_of_seeds_and_of_flow_is_refused(renderer, tmp_path) -> None:
    """Clips are measured one by one, so the metric of seeds would be left out without a word."""
    with pytest.raises(UserError, match="metrics of optical flow and of seeds"):
        run_suite(Request(suite_with("motion", "lpips"), [renderer], tmp_path, limit=1, quiet=True))
