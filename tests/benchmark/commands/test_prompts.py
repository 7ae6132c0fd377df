"""`pdmd prompts`, and the examples in docs/evaluate.md that turn its file into a folder of clips."""

import csv
from importlib.resources import files

import pytest

from pdmd.benchmark.samples.matching.prompts import how_matched
from pdmd.benchmark.suites import SUITES, get_suite, load_prompts
from pdmd.io.prompt_files.prompt_file import read_rows
from tests.acceptance.manual import documented_code
from tests.support import tiny_pipelines, wording
from tests.support.read_folders import match


@pytest.mark.parametrize(("suite", "domain"), [(s.name, domain) for s in SUITES.values() for domain in s.prompt_files])
def test_json_lines_are_the_suite_s_own_file(suite, domain, cli, tmp_path, capsys) -> None:
    assert cli("prompts", suite, "--domain", domain, "--out", tmp_path / "p.jsonl") == 0
    own = files("pdmd.prompts").joinpath(SUITES[suite].prompt_files[domain])
    assert (tmp_path / "p.jsonl").read_bytes() == own.read_bytes()
    assert f"pdmd bench --suite {suite} --media samples" in capsys.readouterr().out


def test_text_and_csv(cli, tmp_path, capsys) -> None:
    prompts = load_prompts(get_suite("motion-i2v"), "open").prompts
    assert cli("prompts", "motion-i2v") == 0
    assert capsys.readouterr().out.splitlines() == [p.text for p in prompts]
    assert cli("prompts", "motion-i2v", "--out", tmp_path / "p.csv") == 0
    rows = list(csv.DictReader((tmp_path / "p.csv").open(encoding="utf-8", newline="")))
    assert rows == [{"id": p.id, "text": p.text, "image": p.image} for p in prompts]
    assert [row["text"] for _, row in read_rows(tmp_path / "p.csv")] == [p.text for p in prompts]


def test_the_diffusers_example_makes_a_folder_that_is_understood(cli, tmp_path) -> None:
    assert cli("prompts", "motion", "--out", "prompts.jsonl") == 0
    path, tiny = tmp_path / "prompts.jsonl", tiny_pipelines.wan(tmp_path / "tiny")
    path.write_text("".join(path.read_text(encoding="utf-8").splitlines(keepends=True)[:2]), encoding="utf-8")
    code = documented_code("docs/evaluate.md", "prompts.jsonl")
    changes = {"Wan-AI/Wan2.1-T2V-1.3B-Diffusers": str(tiny), '.to("cuda")': "", "bfloat16": "float32"}
    changes |= {"height=480, width=832, num_frames=81": "height=32, width=32, num_frames=5, num_inference_steps=2"}
    for old, new in changes.items():
        assert old in code
        code = code.replace(old, new)
    exec(code, {})
    found = match(tmp_path / "clips", get_suite("motion"), limit=2)
    assert how_matched(found) == wording.FILES_MATCHED_BY_ID
