"""Samples are made again after a change of the files that a model's identity leaves out, and only then."""

import json
import re
from pathlib import Path

import pytest

from tests.support import tiny_pipelines

pytestmark = pytest.mark.integration
PROMPT = "a red circle"


def swap_two_words(model: Path) -> None:
    file = model / "tokenizer/tokenizer.json"
    file.write_text(re.sub('"red"|"blue"', lambda word: '"blue"' if word[0] == '"red"' else '"red"', file.read_text()))


def move_the_boundary(model: Path) -> None:
    file = model / "model_index.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"boundary_ratio": 0.3}))


@pytest.fixture
def model(tmp_path) -> Path:
    (tmp_path / "prompts.txt").write_text(PROMPT)
    return tiny_pipelines.wan(tmp_path / "wan", boundary=0.9, domain="open", frames=1)


@pytest.mark.parametrize("change", [swap_two_words, move_the_boundary])
@pytest.mark.parametrize("scheduler", ["euler", "FlowMatchEulerDiscreteScheduler"])
def test_a_changed_model_is_sampled_again(model, cli, tmp_path, change, scheduler) -> None:
    def sampled(out: str) -> bytes:
        assert cli("sample", model, "--prompts=prompts.txt", "--scheduler", scheduler, "--out", out) == 0
        return (tmp_path / out / "media/p001-0.png").read_bytes()

    before = sampled("samples")
    change(model)
    assert before != sampled("samples") == sampled("fresh")


def test_samples_without_these_checksums_are_kept(model, cli, tmp_path) -> None:
    assert cli("sample", model, "--prompts=prompts.txt") == 0
    record, sample = tmp_path / "samples/generation.json", tmp_path / "samples/media/p001-0.png"
    content, written_at = json.loads(record.read_text()), sample.stat().st_mtime_ns
    del content["other_files"]
    record.write_text(json.dumps(content))
    assert cli("sample", model, "--prompts=prompts.txt") == 0
    assert sample.stat().st_mtime_ns == written_at
