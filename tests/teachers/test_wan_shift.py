"""Wan's 14B models have a shift of 3 for 480p, and of 5 for 720p. Version 0.5.0 gave them 3 at every size."""

import json
from pathlib import Path

import pytest

from pdmd.benchmark.render.wording.summary import other_sampling
from pdmd.benchmark.results.schema import Result
from pdmd.config import make_config
from pdmd.sample import load_source
from pdmd.teachers.load import load_teacher
from pdmd.teachers.load_pipeline import planned_teacher
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.spec import ModelSpec
from pdmd.train.preparation import prepare
from tests.support import tiny_pipelines
from tests.support.short_settings import TINY

LARGE = {"height": 720, "width": 1280}


@pytest.fixture(scope="module")
def like_14b(tmp_path_factory) -> Path:
    """A tiny pipeline with the heads by which pdmd recognises Wan2.1-14B, and with enough positions for 720p."""
    folder = tiny_pipelines.wan21(tmp_path_factory.mktemp("wan") / "wan", heads=40)
    file = folder / "transformer/config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"rope_max_seq_len": 1024}))
    return folder


@pytest.mark.parametrize(("name", "shift"), [("wan2.2-i2v-a14b", 5), ("wan2.1-1.3b", 8)])
def test_only_the_shift_for_480p_follows_the_size(name, shift):
    assert planned_teacher(ModelSpec.of(find_planned(name), LARGE)).shift == shift


def test_the_shift_follows_a_new_size_unless_it_is_stated(like_14b):
    teacher, stated = load_teacher(str(like_14b), settings=LARGE), load_teacher(str(like_14b), settings={"shift": 3.0})
    assert teacher.shift == 5
    teacher.resize({"height": 832, "width": 480})
    assert teacher.shift == 3
    for model in teacher, stated:
        model.resize(LARGE)
    assert (teacher.shift, stated.shift) == (5, 3)


def test_a_run_takes_the_shift_of_its_size(like_14b):
    assert prepare(make_config("sgts", str(like_14b), None, [*TINY.split(), "sizes=[720x1280]"])).teacher.shift == 5


@pytest.mark.parametrize("scheduler", [None, "euler"])
def test_a_benchmark_takes_the_shift_of_its_size_and_names_that_of_an_earlier_baseline(like_14b, scheduler):
    source = find_planned(str(like_14b)).with_options(scheduler=scheduler)
    now = load_source(source.with_options(**LARGE)).identity
    models = now | {"shift": 3.0}, now
    baseline, result = (Result(1, "motion", "wan", {"model": model}, {}, 0, (), (), {}) for model in models)
    assert other_sampling(baseline, result) == ["the time shifts differ: 5, and 3 for the base"]
    assert other_sampling(result, result) == []
