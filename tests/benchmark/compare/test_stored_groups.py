"""A stored result may group its files otherwise than today's rules for names do. Its values hold for its own groups."""

import json
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.align.ledger import Cause
from pdmd.benchmark.metrics.common.spec import MetricSpec
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.samples.matching import name_labels, name_rule
from pdmd.media import write_png, write_video

PROMPTS = ["a heron in reeds", "one tram on a bridge", "the kite", "red fox", "a misty valley", "A misty valley"]


def spread(seeds):
    return seeds.images.std(axis=0).mean()


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("pdmd.benchmark.running.networks.load", lambda *_: None)  # the networks with cached weights


def write_samples(folder: str, name: str) -> None:
    for number, prompt in enumerate(PROMPTS):
        for seed in range(2):
            cells = np.random.default_rng([number, seed]).integers(40, 200, (4, 6, 3), np.uint8)
            scene, file = cells.repeat(8, 0).repeat(8, 1), Path(folder, name.format(prompt, seed))
            if file.suffix == ".png":
                write_png(file, scene)
            else:
                write_video(file, np.stack([scene[:, number * frame :][:, :32] for frame in range(3)]), 8)


def measured(folder: str, suite: str, **settings) -> Path:
    (file,) = pdmd.bench(suite, [], Path("results"), media=[folder], quiet=True, **settings)
    return file


@pytest.mark.parametrize(("suite", "name"), [("motion", "{}_seed{}.mp4"), ("diversity", "{}_seed{}.png")])
def test_twin_prompts_that_were_stored_as_one_still_compare(suite: str, name: str, monkeypatch) -> None:
    """Up to 0.10.0, prompts that differ only in case were one prompt. A value of all their seeds fits neither."""
    metrics = [MetricSpec("levels", "higher", of_seeds=spread, margin=1)] if suite == "diversity" else []
    write_samples("base", name)
    write_samples("student", name)
    with monkeypatch.context() as earlier_rule:
        earlier_rule.setattr(name_labels, "_seed_column", lambda *_: None)
        base = measured("base", suite, metrics=metrics)
    assert json.loads(base.read_text())["metrics"][0]["n"] == 5

    comparison = pdmd.compare(base, measured("student", suite, metrics=metrics))
    counts = {change.metric: change.n for change in comparison.changes}
    assert not comparison.failed
    assert counts["sharpness"] == 6
    if metrics:
        assert counts["spread"] == 4
        assert {(gap.cause, gap.metric) for gap in comparison.ledger.gaps} == {(Cause.NO_VALUE, "spread")}
        assert "measure both models again" in next_step(comparison).text


def test_files_that_were_stored_one_by_one_join_their_prompts(monkeypatch) -> None:
    write_samples("base", "{}-{}.png")
    write_samples("student", "{}-{}.png")
    with monkeypatch.context() as earlier_rule:
        earlier_rule.setattr(name_rule, "_ignore_sample_numbers", lambda *_: None)
        base = measured("base", "diversity")
    assert json.loads(base.read_text())["metrics"][0]["n"] == 12
    comparison = pdmd.compare(base, measured("student", "diversity"))
    assert not comparison.failed
    assert all(change.n == 6 and change.change == 0 for change in comparison.changes)
