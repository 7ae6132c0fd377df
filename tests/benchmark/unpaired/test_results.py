"""Samples without prompts give ordinary results: compare, gates, baselines, reports and model cards work on them."""

import json
import shutil
from pathlib import Path

import jsonschema
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.metrics.sets.jackknife import SMOOTH, pseudo_values
from pdmd.benchmark.metrics.sets.kernel_distance import kernel_distance
from pdmd.benchmark.render.formats.charts import figure
from pdmd.benchmark.results.schema import load, load_all
from pdmd.benchmark.stats import t_interval
from pdmd.io.markers import ownership_of
from tests.support.embeddings import draw
from tests.support.tiny_pipelines import unconditional

ROOT = Path(__file__).parents[3]
SHORT = "--set=generator_steps=1", "--set=batch=2", "--set=probe_every=0"
SMALL = "--limit=40", "--steps=4", "--batch-size=16", "--dtype=float32"


def test_the_t_interval_of_the_pseudo_values_is_the_jackknife_s():
    reference, samples = draw(60, 0), draw(60, 1, groups=6)
    value, replicates = kernel_distance(reference, samples), SMOOTH.replicates(kernel_distance, reference, samples)
    interval, expected = t_interval(pseudo_values(value, replicates)), SMOOTH.interval(value, replicates)
    assert (interval.low, interval.high) == pytest.approx((expected.low, expected.high))


@pytest.mark.integration
def test_the_action_fails_a_worse_unconditional_student_against_an_accepted_one(cli, tmp_path, encoder, act, refused):
    teacher = unconditional(tmp_path / "teacher", "v_prediction")
    assert cli("train", "--teacher", teacher, "--out", "good", *SHORT, "--set=lr=1e-6") == 0
    assert cli("train", "--teacher", teacher, "--out", "ruined", *SHORT, "--set=lr=0.3", "--set=ema=0") == 0
    for name in "good", "ruined":
        assert cli("bench", "--model", name, *SMALL, "--out", f"bench/{name}") == 0
    schema = json.loads((ROOT / "benchmark/result.schema.json").read_text())
    jsonschema.validate(json.loads((tmp_path / "bench/good/good/result.json").read_text()), schema)

    assert cli("compare", "baseline", "bench/good", "--accept", "--reason", "the first") == 0
    assert cli("compare", "baseline", "bench/good/good") == 0
    done = act(base="baseline", student="bench/ruined")
    assert (done.code, done.outputs["verdict"]) == (1, "failed"), done.log
    assert done.outputs["summary"].startswith("unconditional: ruined against good: FAILED: its kernel distance rose")
    assert "prompt" not in done.summary

    (tmp_path / "gates.toml").write_text("[gate.frechet_distance]\nmargin = 0.001\n")
    assert pdmd.compare(tmp_path / "baseline", tmp_path / "bench/ruined", tmp_path / "gates.toml").failed
    assert cli("report", "bench/good", "bench/ruined", "bench/good/teacher") == 0
    assert "ruined against teacher" in (tmp_path / "report/report.md").read_text()
    assert cli("history", "baseline", "bench") == 0
    assert "the first" in (tmp_path / "history/history.html").read_text()
    assert "another model" in refused("export", "good", "exported", "--result", "bench/ruined")
    assert cli("export", "good", "exported", "--result", "bench/good") == 0
    distance = load(tmp_path / "bench/good/good/result.json").metric("kernel_distance").value
    assert f"{distance:.4g}" in (tmp_path / "exported/README.md").read_text()

    assert cli("bench", "--model", "good", "--model", "ruined", *SMALL, "--limit=20", "--out", "fewer") == 0
    overview = json.loads((tmp_path / "fewer/sets.json").read_text())
    del overview["results"]  # as earlier versions wrote it
    (tmp_path / "sets.json").write_text(json.dumps(overview))
    assert cli("export", "ruined", "second", "--result", "sets.json") == 0
    assert (
        f"{overview['sets']['ruined']['kernel_distance']['value']:.4g}" in (tmp_path / "second/README.md").read_text()
    )
    assert "name one, such as fewer/good" in refused("compare", "baseline", "fewer")
    assert "40 images" in refused("compare", "baseline", "fewer/good")
    assert "a benchmark's own folder" in refused("compare", "bench/good", "bench/ruined", "--accept", "--reason", "x")


@pytest.mark.integration
def test_students_of_the_mixture_are_gated_by_their_modes(cli, tmp_path):
    assert cli("train", "--teacher", "mixture", "--out", "untrained", *SHORT, "--set=generator_steps=2") == 0
    assert cli("bench", "--model", "untrained", "--with-teacher", "--json", "modes.json") == 0
    comparison = pdmd.compare(tmp_path / "bench/mixture/mixture", tmp_path / "bench/mixture/untrained")
    assert comparison.failed == ["mode_weights", "mode_spread"]
    stated = json.loads((tmp_path / "modes.json").read_text())["untrained"]["weights_tv"]
    assert comparison.changes[0].student == pytest.approx(stated)
    points = pdmd.results(tmp_path / "bench/mixture/mixture")
    assert "mode_weights" not in points  # prompts.csv has only its pseudo-values
    assert np.std(points["x0"]) == pytest.approx(1, abs=0.1)
    assert all(ownership_of(tmp_path / name).is_disposable for name in ("modes.json", "bench/mixture/groups.png"))
    (tmp_path / "untrained/student/expert_0.safetensors").write_bytes(b"damaged")
    assert cli("bench", "--model", "untrained", "--with-teacher") == 2
    assert [file.parent.name for file in tmp_path.rglob("stale.txt")] == ["untrained"]


@pytest.mark.integration
def test_the_sets_file_of_an_earlier_version_opens(cli, tmp_path, refused):
    (tmp_path / "old").mkdir()
    shutil.copy(ROOT / "reports/cifar/no-warm-start.json", tmp_path / "old/sets.json")
    stored = json.loads((tmp_path / "old/sets.json").read_text())["sets"]["path-0"]["kernel_distance"]
    metric = load(tmp_path / "old/sets.json").metric("kernel_distance")
    assert (metric.value, metric.interval.low, metric.interval.high) == tuple(stored.values())
    assert cli("report", "old") == 0
    assert cli("history", ".") == 0
    results = load_all(tmp_path / "old/sets.json")
    assert len(results) == 10
    for result in results:
        assert figure(result.metric("kernel_distance").value) in (tmp_path / "report/report.md").read_text()
        assert result.model in (tmp_path / "history/history.html").read_text()
    assert "repeat its benchmark: pdmd bench --model race/path-0 " in refused("compare", "old", "old/sets.json")
