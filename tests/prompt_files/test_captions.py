"""The captions that a run trains on by default, and the summary of a run's prompts."""

import hashlib
import json
import re
from importlib.resources import files
from types import SimpleNamespace

import pytest

from pdmd.config import Config, make_config
from pdmd.domains.captions import compose, read_scenes
from pdmd.io.prompt_files.prompt_summary import count_words, short_warning, summary
from pdmd.teachers import PIPELINE, Prompts, load_teacher
from pdmd.train.data.batches import Batches
from pdmd.train.data.training_prompts import checksum, prompts_of
from pdmd.upgrade.prompts import built_in_captions
from tests.support import tiny_pipelines

PARTS = {"main", "place", "light", "view", "move", "short", "together", "drawn"}


def test_a_seed_has_the_same_captions_everywhere_and_always():
    """Runs resume with the captions that they began with. Once pdmd is released with prompts/scenes.txt, a better file
    needs another name."""
    text = "\n".join([*compose(2048, 0, clips=True), *compose(2048, 0, clips=False)])
    assert hashlib.sha256(text.encode()).hexdigest()[:16] == "bacf3f29eeea706e"
    assert compose(100, 1, clips=True) != compose(100, 0, clips=True) == compose(2048, 0, clips=True)[:100]


def test_captions_are_long_and_none_comes_twice():
    words = sorted(map(count_words, compose(1000, 0, clips=True)))
    assert words[50] < 15
    assert words[200] > 50
    assert words[500] > 75
    assert words[-1] < 220
    assert len({*compose(10_000, 0, clips=True)}) == 10_000 < len(compose(10**6, 0, clips=True))


def test_every_scene_has_its_parts_full_sentences_and_well_formed_choices():
    for scene in read_scenes():
        assert {"main", "light", "view", "short"} <= scene.keys() <= PARTS
        for line in (line for part in PARTS - {"short", "together", "drawn"} for line in scene.get(part, ())):
            assert re.search(r"[.!?。][\"”]?$", line), line
            choices = re.findall(r"\{(?:(\d):)?([^{}]*)\}", line)
            counts = {(number, options.count("|")) for number, options in choices if number}
            assert len(counts) == len({number for number, _ in counts}), line
            assert len(choices) == line.count("{") == line.count("}"), line
            assert all("|" in options for _, options in choices), line


def test_images_have_no_moving_camera_and_the_benchmark_keeps_its_prompts():
    moves = {line for scene in read_scenes() for line in scene.get("move", ())}
    assert not any(line in caption for caption in compose(500, 0, clips=False) for line in moves)
    phrases = {phrase for scene in read_scenes() for part in scene.values() for text in part for phrase in runs(text)}
    for name in ("motion.jsonl", "diversity.jsonl", "text.jsonl", "camera.jsonl"):
        for line in files("pdmd.prompts").joinpath(name).read_text(encoding="utf-8").splitlines():
            assert not phrases & runs(json.loads(line)["text"]), line


def runs(text: str) -> set[str]:
    """All runs of eight words."""
    words = re.findall(r"\w+", text.lower())
    return {" ".join(words[i : i + 8]) for i in range(len(words) - 7)}


def test_a_run_resumes_with_the_prompts_that_it_began_with(tmp_path):
    teacher = load_teacher(str(tiny_pipelines.wan(tmp_path / "wan", domain="open")))
    config = make_config(teacher=str(tmp_path / "wan"), overrides=["prompt_count=5"])
    for prompts in built_in_captions(5, 0, clips=True):
        begun = checksum([Prompts(prompts)])
        assert Batches(teacher, config, resumed_sha256=begun).main_prompts.prompts.texts == prompts
    assert Batches(teacher, config).main_prompts.prompts == teacher.training_prompts(5, 0, False)


def test_the_summary_has_how_long_the_prompts_are_and_how_often_each_is_used():
    assert summary(["a dog", "a dog runs"], 20) == "2 prompts of 2 to 3 words (median 3); each is used about 10 times"
    assert summary(["a dog"] * 30, 10).endswith("(median 2); most are used once or never")
    assert "at most 13 words" in short_warning(built_in_captions(2000, 0, clips=True)[1])
    assert short_warning(compose(100, 0, clips=True)) == ""


@pytest.mark.parametrize(("text", "words"), [("", 0), ("a  dog's tail", 3), ("一只猫", 2), ("我们 like cats 吧", 4)])
def test_chinese_is_counted_too(text, words):
    assert count_words(text) == words


def test_a_run_that_asks_for_more_captions_than_there_are_is_warned(
    capsys,
):
    teacher, said = (
        SimpleNamespace(kind=PIPELINE, domain="open", frames=1, token_limits=list, negative_prompt_text=""),
        [],
    )
    teacher.training_prompts = lambda n, seed, image: Prompts(compose(n, seed, clips=False))
    prompts = prompts_of(Config(prompt_count=10_000), teacher, [1], said.append)[1]
    assert not said
    assert f"pdmd has {len(prompts):,} different captions" in capsys.readouterr().err
