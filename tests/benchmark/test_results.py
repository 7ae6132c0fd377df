"""result.json: every result is of its schema, which refuses what `load` refuses, and says what made it and where."""

import copy
import json
import os
import subprocess
from collections.abc import Callable
from dataclasses import fields
from importlib.resources import files
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from jsonschema import Draft202012Validator

from pdmd.benchmark import stats
from pdmd.benchmark.results import embeddings, provenance, schema
from pdmd.benchmark.results.causes import Causes, causes_of, causes_record
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.manifest import NotASample
from pdmd.benchmark.suites import get_suite
from pdmd.errors import UserError
from pdmd.io import json_schema
from pdmd.media import write_png
from tests.support.hostile_inputs import places
from tests.support.result_folders import flow, put, write

SCHEMA = json.loads(files("pdmd.benchmark").joinpath("result.schema.json").read_text(encoding="utf-8"))
VALIDATOR = Draft202012Validator(SCHEMA)


@pytest.fixture(scope="module")
def made(make_renderer, tmp_path_factory) -> list[dict[str, Any]]:
    """Results of either suite: of a model, and of its files as media; one of them is damaged."""
    out, found = tmp_path_factory.mktemp("schema"), []
    for name in ("diversity", "motion"):
        (path,) = run_suite(Request(get_suite(name), [make_renderer(name)], out, limit=2, quiet=True, reports=False))
        medium = sorted((path.parent / "media").iterdir())[0]
        medium.rename(medium.with_name(f"other{medium.suffix}"))
        media = {"media": [path.parent / "media"], "domain": "sprites", "reports": False}
        given = run_suite(Request(get_suite(name), [], out / "given" / name, limit=2, quiet=True, **media))
        found += [json.loads(p.read_bytes()) for p in (path, *given)]
    return found


def test_the_schema_is_one_and_names_every_field() -> None:
    Draft202012Validator.check_schema(SCHEMA)
    assert SCHEMA["properties"]["schema_version"] == {"type": "integer", "const": schema.SCHEMA_VERSION}
    parts = {schema.Result: SCHEMA} | {
        cls: SCHEMA["$defs"][cls.__name__.lower()] for cls in (schema.Metric, schema.Missing, stats.Interval)
    }
    for cls, part in parts.items():
        assert set(part["required"]) == set(part["properties"]) == {f.name for f in fields(cls)}


def test_results_are_of_the_schema(made) -> None:
    for row in made:
        VALIDATOR.validate(row)
    assert any(row["problems"] for row in made)
    assert any(row["missing"] for row in made)
    for path in Path("reports/baselines").glob("*/result.json"):
        VALIDATOR.validate(json.loads(path.read_bytes()))


LARGE = [2**63 - 4 + i for i in range(8)]  # as ComfyUI draws them; no type of NumPy's has them all


@pytest.mark.parametrize("seeds", [range(8), LARGE, [0, 2**64, 2**70]])
def test_seeds_of_any_size_are_kept(tmp_path, seeds) -> None:
    vectors = {"a": {seed: np.array([i, 1], np.float32) for i, seed in enumerate(seeds)}}
    embeddings.save(vectors, tmp_path / embeddings.DINOV2)
    stored = embeddings.load(tmp_path / embeddings.DINOV2)["a"]
    assert {seed: vector.tolist() for seed, vector in stored.items()} == {s: [i, 1] for i, s in enumerate(seeds)}


def test_samples_stay_apart_in_files_whose_seeds_were_rounded(tmp_path) -> None:
    np.savez(tmp_path / embeddings.DINOV2, id=["a"] * 8, seed=LARGE, embedding=np.eye(8))  # as pdmd 0.1 did
    assert np.array_equal([*embeddings.load(tmp_path / embeddings.DINOV2)["a"].values()], np.eye(8))


@pytest.mark.parametrize("content", [b"", b"version https://git-lfs", b"PK\x03\x04 cut off"])
def test_damaged_embeddings_are_refused_without_advice_to_unpickle_them(tmp_path, content: bytes) -> None:
    (tmp_path / embeddings.DINOV2).write_bytes(content)
    with pytest.raises(UserError, match=r"\(it is not a whole \.npz file\); run the benchmark again$"):
        embeddings.load(tmp_path / embeddings.DINOV2)


def test_a_result_of_files_on_another_drive_of_windows_names_their_whole_path(made, tmp_path, monkeypatch) -> None:
    def relpath(path: Path, start: Path) -> str:
        raise ValueError("path is on mount 'D:', start on mount 'C:'")

    monkeypatch.setattr(os.path, "relpath", relpath)
    row, file = copy.deepcopy(made[1]), tmp_path / "result.json"
    row["generation"]["model"]["path"] = str(tmp_path / "clips")
    schema.save(schema.from_json(row, file), file)
    assert schema.media_folder(schema.load(file), file) == tmp_path / "clips"


BROKEN: dict[str, Callable[[dict[str, Any]], object]] = {
    "a part is missing": lambda row: row.pop("problems"),
    "a part too many": lambda row: row.update(extra=1),
    "a newer schema": lambda row: row.update(schema_version=2),
    "a field is missing": lambda row: row["metrics"][0].pop("unit"),
    "a text for a number": lambda row: row["metrics"][0].update(value="0.5"),
    "a huge number": lambda row: row["metrics"][0].update(value=1e13),
    "less than none": lambda row: row["metrics"][0].update(n=-1),
    "no direction": lambda row: row["metrics"][0].update(direction="up"),
    "a torn interval": lambda row: row["metrics"][0]["interval"].pop("low"),
    "a command that is none": lambda row: row["missing"][0].update(command=None),
    "a problem that is no text": lambda row: row["problems"].update(x={"lpips": 3}),
}


@pytest.mark.parametrize("case", BROKEN)
def test_schema_and_reader_refuse_the_same(made, tmp_path, case) -> None:
    row = copy.deepcopy(made[0])
    BROKEN[case](row)
    assert not VALIDATOR.is_valid(row)
    (tmp_path / "result.json").write_text(json.dumps(row))
    with pytest.raises(UserError):
        schema.load(tmp_path / "result.json")


def fits_schema(content: dict[str, Any]) -> bool:
    try:
        json_schema.checked(content, SCHEMA, "result.json")
    except UserError:
        return False
    return True


@pytest.mark.integration
def test_the_check_agrees_with_jsonschema_on_any_value_in_any_place(made) -> None:
    content = copy.deepcopy(made[2])
    del content["metrics"][1:], content["missing"][1:]
    content["provenance"]["judging"] = dict([content["provenance"]["judging"].popitem()])
    for container, key in places(content):
        original = container[key]
        for value in None, True, -1, 0, 4.0, 0.5, 10**12, -1e12, "x", [], ["x"], {}, {"x": 1}:
            container[key] = value
            assert fits_schema(content) == VALIDATOR.is_valid(content), (key, value)
        container[key] = original


def subschemas(part: dict[str, Any]) -> list[dict[str, Any]]:
    children = [*part.get("properties", {}).values(), *part.get("$defs", {}).values()]
    children += [part[key] for key in ("items", "additionalProperties") if part.get(key)]
    parts = [part]
    for child in children:
        parts += subschemas(child)
    return parts


def test_the_check_knows_every_keyword_of_the_schema() -> None:
    """It would ignore another keyword, and also one beside a reference."""
    without_effect = {"$schema", "$defs", "title", "description", "examples"}
    for part in subschemas(SCHEMA):
        keywords = part.keys() - without_effect
        assert keywords <= ({"$ref"} if "$ref" in part else set(json_schema.KEYWORDS))


def test_a_checkout_is_changed_by_its_code_and_not_by_what_reports_say(tmp_path, monkeypatch) -> None:
    def git(*words: str) -> None:
        own = ("-c", "user.name=n", "-c", "user.email=e", "-c", "commit.gpgsign=false")
        subprocess.run(["git", "-C", str(tmp_path), *own, *words], check=True, capture_output=True)

    code, report = tmp_path / "benchmark" / "provenance.py", tmp_path / "reports" / "paper" / "README.md"
    for path in (code, report):
        path.parent.mkdir(parents=True)
        path.write_text("as committed\n")
    monkeypatch.setattr(provenance, "__file__", str(code))
    git("init")
    assert provenance.git_commit() is None
    git("add", ".")
    git("commit", "-m", "x")
    report.write_text("written since\n")
    (tmp_path / "new.txt").write_text("untracked\n")
    made = provenance.git_commit()
    assert made is not None
    assert len(made["commit"]) == 40
    assert made["changed"] is False
    code.write_text("changed since\n")
    made = provenance.git_commit()
    assert made is not None
    assert made["changed"] is True


def test_a_result_does_not_name_the_home(cli, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("TORCH_HOME")
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    images = tmp_path / "images"
    for name in "abc":
        write_png(images / f"{name}.png", np.random.default_rng(ord(name)).integers(0, 255, (32, 32, 3), np.uint8))
    (images / "c.png").write_bytes((images / "c.png").read_bytes()[:99])
    assert cli("bench", "--suite", "diversity", "--media", images, f"--out={tmp_path}/o", "--quiet") == 0
    missing = json.loads((tmp_path / "o" / "images" / "result.json").read_bytes())["missing"]
    assert any(row["command"].endswith(" --fetch") and "--out=o " in row["command"] for row in missing)
    for written in "result.json", "items.csv", "report.md", "report.html":
        assert str(tmp_path) not in (tmp_path / "o" / "images" / written).read_text()


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("/home/ann/my weights/raft.pth", "raft.pth"),
        ("C:\\Users\\ann\\raft.pth", "raft.pth"),
        (f"{Path.cwd()}/runs/a", "runs/a"),
        ("pdmd bench --media '/mnt/ann/my clips' --out=/tmp/b", "pdmd bench --media 'my clips' --out=b"),
        ("24/1 fps, a / b, runs/a, https://example.org/a/b", "24/1 fps, a / b, runs/a, https://example.org/a/b"),
    ],
)
def test_a_result_names_no_folder_of_its_machine(written: str, expected: str) -> None:
    assert provenance.without_folders({"a": [written, 1]}) == {"a": [expected, 1]}


def test_a_result_records_why_it_lacks_a_metric_or_a_file() -> None:
    missing = (
        schema.NoWeights("lpips", "no AlexNet weights in the caches", "pdmd weights"),
        schema.FailedNetwork("content", "DINOv2 has failed", "none: remove that cause, and repeat the command"),
        schema.UnusableFiles("sharpness", "no prompt could be scored", "none: correct the files that Problems lists"),
    )
    left_out = {"grid.png": NotASample("is not a sample but a grid"), "cat.png": "does not fit --names"}
    new = schema.Result(1, "diversity", "a", {}, causes_record(missing, left_out, "option"), 1, (), (), {})
    expected = Causes(("lpips",), ("content",), ("sharpness",), ("grid.png",), True, "option", unavailable=("dinov2",))
    assert causes_of(new) == expected


def test_a_result_gives_each_sampling_setting_under_its_own_name(tmp_path) -> None:
    settings = {"sampler": "euler", "steps": 4, "shift": 5.0, "guidance": 1.5}
    folder = write(tmp_path / "model", flow(0), change=lambda content: content["generation"]["model"].update(settings))
    sampling = read_saved(folder).result.sampling
    assert {name: getattr(sampling, name) for name in settings} == settings


@pytest.mark.parametrize(
    ("key", "value", "says"),
    [
        ("provenance.flow", 3, "provenance.flow = 3 is not a table"),
        ("provenance.flow.name", ["dis"], "provenance.flow.name = ['dis'] is not text"),
        ("provenance.dinov2", {"name": 2}, "provenance.dinov2.name = 2 is not text"),
        ("provenance.accepted", [None], "provenance.accepted[0] = None is not a table"),
        ("provenance.judging", {"a\nb": []}, "provenance.judging.'a\\nb' = [] is not a table"),
        ("generation.model.domain", ["open"], "generation.model.domain = ['open'] is not text"),
        ("generation.model.steps", True, "generation.model.steps = True is not a whole number"),
        ("generation.prompts.n", -1, "generation.prompts.n = -1 is out of range"),
        ("metrics.0.details.quirks", 5, "metrics[0].details.quirks = 5 is not a list"),
    ],
)
def test_a_wrong_value_is_refused_with_its_key(tmp_path, key: str, value: object, says: str) -> None:
    folder = write(tmp_path / "a", flow(0), change=lambda content: put(*key.split("."))(content, value))
    with pytest.raises(UserError) as refusal:
        read_saved(folder)
    assert str(refusal.value) == f"{folder / 'result.json'}: {says}; run the benchmark again"


def test_a_whole_number_may_be_written_with_a_point(tmp_path) -> None:
    folder = write(tmp_path / "a", flow(0), change=lambda content: put("generation", "model", "steps")(content, 4.0))
    assert repr(read_saved(folder).result.sampling.steps) == "4"


def test_a_result_that_could_not_be_read_is_not_written(tmp_path) -> None:
    """A result copies its generation.json, which may be damaged."""
    result = schema.Result(1, "motion", "a", {"model": {"name": "a", "sampler": ["euler"]}}, {}, 1, (), (), {})
    with pytest.raises(UserError, match=r"generation\.model\.sampler = \['euler'\] is not text"):
        schema.save(result, tmp_path / "result.json")
    assert not (tmp_path / "result.json").exists()


@pytest.mark.parametrize("length", ["long", "1" * 20])
def test_a_length_that_no_clip_has_is_refused(tmp_path, length: str) -> None:
    def damage(rows: list[list[object]]) -> None:
        rows[0][4] = length

    with pytest.raises(UserError, match=f"'{length}' in its column frames"):
        read_saved(write(tmp_path / "a", flow(0), rows=damage))
