"""A run encodes no more of a long list of prompts than it can draw."""

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pdmd.config import Config, make_config
from pdmd.teachers import MODULE, Prompts
from pdmd.train.data import training_prompts
from pdmd.train.data.long_lists import training_subset
from pdmd.train.data.training_prompts import checksum, prompts_of
from tests.support.foreign_models import tiny_wan
from tests.support.short_settings import TINY_OPTIONS

PROMPTS = [f"a red circle, number {number}" for number in range(150)]


@pytest.fixture
def file(tmp_path) -> Path:
    (tmp_path / "prompts.txt").write_text("\n".join(PROMPTS))
    return tmp_path / "prompts.txt"


@pytest.mark.parametrize(
    ("settings", "count"), [((), 360 * 3 * 16), (("generator_steps=4",), 2048), (("prompt_count=5",), 5)]
)
def test_a_file_gives_as_many_prompts_as_the_run_draws(file, settings, count) -> None:
    assert make_config(None, "wan2.1-1.3b", None, [f"prompts={file}", *settings]).prompt_count == count


def test_the_seed_chooses_from_the_whole_list() -> None:
    """A public list is often sorted, so its first prompts would be of one subject."""
    config = Config(prompt_count=20)
    subset = training_subset(range(1000), config)
    assert len(set(subset)) == 20
    assert max(subset) > 500
    assert subset == training_subset(range(1000), config) != training_subset(range(1000), replace(config, seed=1))
    assert training_subset(range(20), config) == range(20)


def test_a_run_that_began_with_the_whole_list_resumes_with_it(file) -> None:
    teacher = SimpleNamespace(kind=MODULE, domain="open", first_frames=False)
    config = Config(prompts=str(file), prompt_count=5)
    assert prompts_of(config, teacher, [1], None, checksum([Prompts(PROMPTS)]))[1].texts == PROMPTS


@pytest.mark.integration
def test_a_run_encodes_only_its_subset_and_resumes_with_it(cli, tmp_path, file, monkeypatch) -> None:
    encoded, encode = [], training_prompts.EncodedPrompts.__init__

    def watched_encode(self, teacher, prompts, progress) -> None:
        encoded.append(prompts.texts)
        encode(self, teacher, prompts, progress)

    monkeypatch.setattr(training_prompts.EncodedPrompts, "__init__", watched_encode)
    assert (
        cli("train", "--teacher", tiny_wan(tmp_path / "wan"), *TINY_OPTIONS, f"--set=prompts={file}", "--out=run") == 0
    )
    assert cli("train", "--resume", "--out=run", "--set=generator_steps=3") == 0
    first, second = encoded
    assert first == second
    assert len(first) == json.loads(Path("run/config.json").read_text())["config"]["prompt_count"] == 2
