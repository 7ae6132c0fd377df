"""Suites and prompt files: strict reading, and the shipped file is what its function makes."""

import re
import sys
from importlib.resources import files

import numpy as np
import pytest

from pdmd.benchmark.results import schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.running.networks import load_networks, make_scorer
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.suites import NO_PROMPTS, PROMPT_VERSION, SUITES, Suite, get_suite, load_prompts, suites_for
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_set import parse_prompts
from pdmd.media import write_png
from tests.support.added_metrics import without_added

GOOD = '{"id": "a", "text": "a red circle"}\n'


@pytest.mark.parametrize(
    ("content", "says"),
    [
        (b'{"id": "a", "text": " "}', "line 1: the prompt is empty"),
        (b'{"id": [3], "text": "a"}', "line 1: 'id' is missing or not"),
        ((GOOD * 2).encode(), "line 2: id 'a' is already on line 1"),
        (b'{"id": "../a", "text": "a"}', "names a file"),
        (b'{"id": "a", "text": "a", "tags": "x"}', "list of strings"),
        *(
            (b'{"id": "a", "text": "a", "image": %b}' % image, "line 1: 'image' must be a non-empty string")
            for image in (b'""', b'"  "', b"3", b'["a dog"]')
        ),
    ],
)
def test_a_bad_prompt_file_is_one_clear_line(content: bytes, says: str) -> None:
    with pytest.raises(UserError, match=r"p\.jsonl") as caught:
        parse_prompts(content, "p.jsonl", "sprites", 1)
    assert says in str(caught.value)
    assert "\n" not in str(caught.value)


def test_a_good_file_is_read_in_order_with_its_hash() -> None:
    read = parse_prompts((GOOD + '\n{"id": "b", "text": "two", "tags": ["t"]}').encode(), "p", "sprites", 1)
    assert [(p.id, p.text, p.tags, p.number) for p in read.prompts] == [
        ("a", "a red circle", (), 0),
        ("b", "two", ("t",), 1),
    ]
    assert len(read.sha256) == 64


def test_readme_has_the_number_and_the_hash_of_each_file() -> None:
    prompts = files("pdmd.prompts")
    readme = prompts.joinpath("README.md").read_text(encoding="utf-8")
    stated = {name: rest for name, *rest in re.findall(r"(?m)^\| `(\S+)` \| (\d+) \|.* `(\w{64})` \|$", readme)}
    assert stated.keys() >= {"training.txt"}.union(*(suite.prompt_files.values() for suite in SUITES.values()))
    for name, row in stated.items():
        read = parse_prompts(prompts.joinpath(name).read_bytes(), name, "open", PROMPT_VERSION)
        assert [str(len(read.prompts)), read.sha256] == row, name


def test_unknown_domain_and_file(tmp_path) -> None:
    with pytest.raises(UserError, match="no prompts for 'mixture'"):
        load_prompts(get_suite("motion"), "mixture")
    with pytest.raises(UserError, match="nowhere"):
        load_prompts(get_suite("motion"), "sprites", tmp_path / "nowhere.jsonl")


def test_a_new_suite_of_images_measures_what_its_row_names(tmp_path) -> None:
    suite = Suite("style", {"open": "diversity.jsonl"}, metrics=("pictures_alike",), frames=1)
    for i in range(3):
        pixels = np.random.default_rng(i).integers(0, 256, (32, 32, 3), np.uint8)
        write_png(tmp_path / "images" / f"d0{i}.png", pixels)
    (path,) = run_suite(Request(suite, [], tmp_path / "out", media=[tmp_path / "images"], limit=3, quiet=True))
    metrics = schema.load(path).metrics
    assert without_added(metric.name for metric in metrics) == ["pictures_alike", "sharpness"]
    assert {metric.n for metric in metrics} == {3}


@pytest.mark.parametrize(("name", "count"), [("diversity", 168), ("motion", 220)])
def test_seeds_of_different_prompts_never_meet(name: str, count: int) -> None:
    suite = get_suite(name)
    read = load_prompts(suite, "sprites")
    seeds = [seed for p in read.prompts for seed in suite.seeds_of(p)]
    assert len(seeds) == len(set(seeds)) == count


def test_all_is_every_suite_that_the_models_can_do(renderer, tmp_path, monkeypatch, cli, capsys) -> None:
    monkeypatch.setattr("pdmd.sample.load_source", lambda source, *_: renderer)
    command = "bench", "--suite", "all", "--model", "sprites", "--out", tmp_path, "--limit", 1
    assert cli(*command) == 0
    said = capsys.readouterr().out
    for name, suite in SUITES.items():
        fits = "sprites" in suite.prompt_files and not suite.first_frames
        assert (tmp_path / name / "sprites" / "result.json").is_file() == fits
        assert (str(tmp_path / name / "sprites" / "report.html") in said) == fits
    renderer.domain = "mixture"
    assert cli(*command) == 2
    assert "no suite has prompts for 'mixture' models" in capsys.readouterr().err


def test_a_model_of_images_gets_the_suites_of_images(make_renderer, tmp_path) -> None:
    assert [suite.name for suite in suites_for(["open"], first_frames=False, clips=False)] == ["diversity", "text"]
    with pytest.raises(UserError, match="makes single images, but suite motion needs clips"):
        Request(get_suite("motion"), [make_renderer(frames=1)], tmp_path)


def test_each_built_in_world_has_its_own_dis(tmp_path) -> None:
    for domain, version in ("sprites", "dis-1"), ("pans", "dis-3"), ("open", "dis-2"):
        scorer = make_scorer(Request(get_suite("motion"), [], tmp_path), {}, domain)
        assert scorer.provenance(SampleFolder(tmp_path, "motion", "m", domain, ()))["flow"]["name"] == version


def test_the_folders_of_prompts_say_which_domains_a_suite_has() -> None:
    assert list(get_suite("motion").prompt_files.items()) == [
        ("pans", "pans/motion.jsonl"),
        ("sprites", "sprites/motion.jsonl"),
        ("open", "motion.jsonl"),
    ]
    assert get_suite("text").prompt_files == {"open": "text.jsonl"}


@pytest.mark.parametrize("name", SUITES)
def test_only_the_suite_text_loads_the_text_reader(name, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("pdmd.benchmark.running.networks.load", lambda *_: None)  # the networks with cached weights
    for domain in "open", "sprites", NO_PROMPTS:
        networks = load_networks(Request(SUITES[name], [], tmp_path), [SampleFolder(tmp_path, name, "m", domain, ())])
        assert ("ocr" in networks) == (name == "text")


@pytest.mark.parametrize("name", ["motion", "diversity"])
def test_other_suites_run_without_rapidocr_and_onnxruntime(name, renderer, tmp_path, monkeypatch) -> None:
    for package in "rapidocr", "onnxruntime":
        monkeypatch.setitem(sys.modules, package, None)  # importing it now fails
    (path,) = run_suite(Request(get_suite(name), [renderer], tmp_path, limit=1, quiet=True))
    assert schema.load(path).metrics
