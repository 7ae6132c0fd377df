"""A new metric takes one function and one row, as docs/extend.md shows."""

from __future__ import annotations

import re
from pathlib import Path
from textwrap import dedent

import pandas as pd
import pytest

from pdmd.benchmark.compare import compare
from pdmd.benchmark.media.sample_folder import read_media
from pdmd.benchmark.metrics import table
from pdmd.benchmark.results import result
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import get_suite

PAGE = Path(__file__).parents[3] / "docs" / "extend.md"


def test_the_documented_metric_is_in_results_reports_and_comparisons(make_renderer, tmp_path, monkeypatch) -> None:
    section = PAGE.read_text(encoding="utf-8").partition("## Add a metric\n")[2].partition("\n## ")[0]
    function, row = (dedent(block) for block in re.findall(r"(?:^ {4}.*\n)+", section, re.MULTILINE))
    names = dict(vars(table))
    exec(function, names)
    for name, kind in eval(f"{{{row}}}", names).items():
        monkeypatch.setitem(table.METRICS, name, kind)

    models = [make_renderer("one"), make_renderer("two")]
    paths = run_suite(Request(get_suite("motion"), models, tmp_path, limit=2, quiet=True))
    metric = result.load(paths[0]).metric("brightness")
    media = read_media(tmp_path / "one", "motion")
    assert metric.value == pytest.approx(sum(media.read(s).frames.mean() / 255 for s in media.samples) / 2)
    assert metric.value == pytest.approx(pd.read_csv(tmp_path / "one" / "items.csv")["brightness"].mean())
    assert "**brightness**: Higher is brighter" in (tmp_path / "one" / "report.md").read_text()
    assert "share of white; higher is brighter" in (tmp_path / "report.html").read_text()
    assert "brightness: no change" in str(compare(*paths))
