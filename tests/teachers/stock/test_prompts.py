"""All of a prompt and all of its images reach the teacher, or are named; earlier runs resume as they began."""

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from PIL import Image

from pdmd.commands.training.preflight import _advise_longer_prompts
from pdmd.config import Config, make_config
from pdmd.domains.captions import compose
from pdmd.errors import UserError
from pdmd.media import write_png
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.teachers import Prompts, load_teacher
from pdmd.teachers.interface import TokenLimit
from pdmd.teachers.prompt_text import pipeline_limits, prompt_warnings
from pdmd.train.data.training_prompts import checksum, prompts_of
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from tests.support import stock_pipelines
from tests.support.stock_pipelines import picture, tokenizer

SHORT = ["generator_steps=1", "batch=1", "accumulate=1", "steps=2", "ema=0", "student_rank=2", "probe_every=0"]


def config_of(teacher: Path, tmp_path: Path, *settings: str) -> Config:
    return make_config("trajectory", str(teacher), None, [*SHORT, f"embeddings={tmp_path / 'cache'}", *settings])


def edits_file(folder: Path, images: dict[str, np.ndarray], **cells: object) -> Path:
    """A file with one prompt and these further cells, beside its images."""
    for name, image in images.items():
        write_png(folder / name, image)
    (folder / "edits.jsonl").write_text(json.dumps({"prompt": "make it rain"} | cells))
    return folder / "edits.jsonl"


# Text


def test_clip_keeps_its_limit_beside_a_longer_encoder() -> None:
    pipeline, _ = stock_pipelines.flux1()
    for call, tokens in ({}, 512), ({"max_sequence_length": 40}, 40):
        limits = pipeline_limits(pipeline, call)
        assert [(limit.encoder, limit.tokens) for limit in limits] == [("text_encoder", 12), ("text_encoder_2", tokens)]


def test_a_processor_in_the_place_of_the_tokenizer_counts_tokens() -> None:
    """FLUX.2-dev has one."""
    pipeline, _ = stock_pipelines.klein_edit()
    pipeline.tokenizer = stock_pipelines.qwen_edit()[0].processor
    (limit,) = pipeline_limits(pipeline, {"max_sequence_length": 4})
    assert [limit.cuts("a red fox"), limit.cuts("a red fox at")] == [False, True]


def test_each_encoder_that_cuts_a_prompt_or_the_negative_prompt_is_named() -> None:
    limits = [TokenLimit(name, tokenizer(), tokens) for name, tokens in [("a", 4), ("b", 4), ("c", 6)]]
    assert prompt_warnings([("line 1", "a fox"), ("line 2", "a red fox at")], limits, "blurry " * 6) == [
        "line 2: longer than the 4 tokens of a and b, so the end is cut",
        "the negative prompt: longer than the 4 tokens of a and b, so the end is cut",
        "the negative prompt: longer than the 6 tokens of c, so the end is cut",
    ]


@pytest.mark.parametrize("syntax", ["(red:1.2)", "(red fox: 2)", "((red))", "(red)++", "[a:b:0.5]", "<lora:ink:1>"])
def test_the_syntax_of_web_uis_is_named(syntax: str) -> None:
    warnings = prompt_warnings([("line 1", f"a {syntax} fox")], [], syntax)
    assert [warning.split(": a web UI")[0] for warning in warnings] == ["line 1", "the negative prompt"]
    assert all(syntax in warning for warning in warnings)


def test_brackets_of_prose_are_no_weights() -> None:
    texts = ["a fox (red)", "a screen (16:9)", "a clock (at 9:05)", "a man (age: 30)", *compose(300, 0, clips=True)]
    assert prompt_warnings([("", text) for text in texts], []) == []


def test_shortened_captions_keep_whole_sentences_and_the_action() -> None:
    whole, short = compose(100, 0, clips=True), compose(100, 0, True, lambda caption: len(caption) <= 350)
    assert max(map(len, short)) <= 350 < max(map(len, whole))
    assert np.median([len(caption) for caption in short]) > 250
    for before, after in zip(whole, short, strict=True):
        assert after == before or len(before) > 350
        assert all(sentence in before for sentence in after.split(". "))


def test_default_captions_fit_every_encoder_and_an_earlier_run_keeps_its_long_ones(changed) -> None:
    folder = changed("flux1", "tokenizer/tokenizer_config.json", model_max_length=77)
    teacher = load_teacher(str(folder), settings={"call": {"max_sequence_length": 512}}, check_parity=False)
    teacher.frames, config, warnings = 1, Config(prompt_count=24), list[str]()
    captions = prompts_of(config, teacher, [1], warnings.append)[1].texts
    assert 60 < max(len(teacher.pipeline.tokenizer(caption).input_ids) for caption in captions) <= 77
    assert (len(captions), warnings) == (24, [])
    for begun in captions, compose(24, 0, clips=False):
        assert prompts_of(config, teacher, [1], None, checksum([Prompts(begun)]))[1].texts == begun


@pytest.mark.parametrize(("tokens", "images", "advised"), [(512, False, True), (77, False, False), (512, True, False)])
def test_long_captions_are_advised_only_where_they_help(tokens: int, images: bool, advised: bool, capsys) -> None:
    limits = [TokenLimit("text_encoder", None, tokens), TokenLimit("text_encoder_2", None, 512)]
    teacher = SimpleNamespace(kind="pipeline", domain="open", first_frames=images, token_limits=lambda: limits)
    batches = SimpleNamespace(main_prompts=SimpleNamespace(prompts=Prompts(["a fox"])))
    _advise_longer_prompts(SimpleNamespace(config=Config(prompts="p.txt"), teacher=teacher, batches=batches))
    assert ("60 to 150 words" in capsys.readouterr().err) == advised


@pytest.mark.integration
def test_a_teacher_without_guidance_logs_no_share_of_guidance(stock, tmp_path) -> None:
    (tmp_path / "p.txt").write_text("a red fox")
    config = config_of(stock("flux1"), tmp_path, "probe_every=1", f"prompts={tmp_path / 'p.txt'}")
    rows = []
    train(Run.create(tmp_path / "run", config), prepare(config), False, Reporter(lambda *step: rows.append(step[-1])))
    assert "probe/distance" in rows[-1]
    assert "moved" not in rows[-1]


# Images


def test_editing_trains_on_the_sources_and_an_earlier_run_keeps_the_results(stock, tmp_path, capfd) -> None:
    images = {"a.png": picture(0), "b.png": picture(1), "after.png": picture(2)}
    file = edits_file(tmp_path, images, image="after.png", edit_image=["a.png", "b.png"])
    teacher, warnings = load_teacher(str(stock("klein_edit")), check_parity=False), list[str]()
    teacher.frames, config = 1, Config(prompts=str(file))
    prompts = prompts_of(config, teacher, [1], warnings.append)[1]
    assert np.array_equal(prompts.images[0], [picture(0), picture(1)])
    assert not warnings
    assert "the files in 'image' are not used, because the teacher starts from 'edit_image'" in capfd.readouterr().err

    begun = checksum([Prompts(["make it rain"], [picture(2)])])
    assert np.array_equal(prompts_of(config, teacher, [1], warnings.append, begun)[1].images[0], picture(2))
    assert "older pdmd" in warnings[-1]


def test_several_references_give_the_stock_pipeline_s_sample(stock, tmp_path) -> None:
    teacher = load_teacher(str(stock("klein_edit")), guidance=1, embeddings=tmp_path)
    references = picture(0, 64, 64), picture(1, 64, 96)
    x = torch.randn(1, *teacher.shape(1), generator=torch.Generator().manual_seed(0))
    velocities = []
    for images in references[0], (references[0], picture(2)), references:
        velocities.append(teacher.guided(x, torch.ones(1), teacher.encode(["make it rain"], [images])))
    assert not torch.allclose(velocities[2], velocities[0], atol=1e-3)
    assert not torch.allclose(velocities[2], velocities[1], atol=1e-3)

    pipeline = teacher.pipeline_class.from_pretrained(stock("klein_edit"))
    arguments = {"image": list(map(Image.fromarray, references)), "num_inference_steps": 1, "output_type": "pt"}
    noise = x.permute(0, 2, 1).reshape(1, -1, 4, 4)
    expected = pipeline(prompt="make it rain", latents=noise, **arguments, **teacher.stock_arguments).images[0]
    pixels = teacher.pixels(x - velocities[2], teacher.encode(["make it rain"], [references]))[0, 0]
    assert np.abs(pixels - 255 * expected.permute(1, 2, 0).numpy()).max() < 1


def test_a_pipeline_that_takes_one_image_refuses_two(stock, tmp_path) -> None:
    teacher = load_teacher(str(stock("instruct_pix2pix")))
    with pytest.raises(UserError, match="takes one image with a prompt, not 2"):
        teacher.encode(["make it rain"], [(picture(0), picture(1))])
    file = edits_file(tmp_path, {}, edit_image=["a.png", "b.png"])
    with pytest.raises(UserError, match="line 1: it names 2 images"):
        prompts_of(Config(prompts=str(file)), teacher, [1])


@pytest.mark.integration
def test_portraits_train_a_student_of_portraits_and_an_earlier_run_stays_square(changed, tmp_path) -> None:
    folder = changed("instruct_pix2pix")
    (folder / "pdmd.json").write_text('{"steps": 2}')
    file = edits_file(tmp_path, {"a.png": picture(0, 128, 64)}, image="a.png")
    config, warnings = config_of(folder, tmp_path, f"prompts={file}"), list[str]()
    task = prepare(config, warnings.append)
    assert (task.teacher.size, task.config.aspect_ratio, warnings) == ((48, 24), 0.5, [])
    assert prepare(task.config, None, task.batches.sha256).teacher.identity() == task.teacher.identity()
    assert prepare(config, None, task.batches.sha256).teacher.size == (32, 32)

    student = load_model(str(train(Run.create(tmp_path / "run", task.config), task, False, Reporter())))
    assert student.generate(["make it rain"], [0], None, [picture(0, 128, 64)]).shape == (1, 1, 48, 24, 3)
    student.teacher.set_aspect_ratio(2.0)
    assert student.generate(["make it rain"], [0], None, [picture(0, 64, 128)]).shape == (1, 1, 24, 48, 3)


@pytest.mark.integration
def test_a_size_that_is_set_stays_and_other_shapes_are_cropped(stock, tmp_path) -> None:
    file = edits_file(tmp_path, {"a.png": picture(0, 128, 64)}, image="a.png")
    config = config_of(stock("kontext"), tmp_path, f"prompts={file}")
    task = prepare(config)
    assert task.teacher.size == (32, 48)
    assert task.batches.main_prompts.prompts.images[0].shape == (43, 64, 3)
    assert prepare(replace(config, aspect_ratio=0.67)).teacher.size == (48, 32)
