"""Image-to-video teachers: what a first frame does, from training prompts to the bench; test_families has the rest."""

import json
import tracemalloc
from pathlib import Path

import numpy as np
import pytest
import torch

from pdmd.benchmark.results import schema
from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.media import read_video, write_png
from pdmd.run import Run
from pdmd.sample import noise
from pdmd.sprites import grammar, reader, world
from pdmd.teachers import load_teacher
from pdmd.train.data.batches import Batches
from pdmd.train.data.sizes import Bucket
from pdmd.train.data.training_prompts import checksum, prompts_of
from pdmd.train.loop import train
from pdmd.train.memory import sizes
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from tests.support import tiny_pipelines
from tests.support.hostile_formats import pictured_prompts

PROMPTS = ["a red circle", "two small blue squares moving left"]
IMAGES = tiny_pipelines.images(PROMPTS)
SHORT = (*tiny_pipelines.EXACT, "generator_steps=2", "batch=2", "fits=1", "pool=2", "prompt_count=3", "lr=1e-3")


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    """A teacher of one expert."""
    return tiny_pipelines.wan_i2v(tmp_path_factory.mktemp("teacher") / "i2v", boundary=None)


@pytest.fixture
def pairs(tmp_path) -> Path:
    """A file of training prompts, with images of other sizes than the teacher's, and a blank line."""
    (tmp_path / "images").mkdir()
    rows = []
    for i, size in enumerate((32, 48, 64)):
        write_png(tmp_path / "images" / f"{i}.png", np.random.default_rng(i).integers(0, 256, (32, size, 3), np.uint8))
        rows.append(json.dumps({"text": f"prompt {i}", "image": f"images/{i}.png"}))
    (tmp_path / "pairs.jsonl").write_text("\n\n".join(rows) + "\n")
    return tmp_path / "pairs.jsonl"


def test_clips_continue_from_their_own_first_frame(folder):
    """Another image gives another sample; a row of a bank of conditions is the condition of its own prompt."""
    teacher = load_teacher(str(folder))
    same, images = [PROMPTS[0]] * 2, [IMAGES[0], 255 - IMAGES[0]]
    bank, x, t = teacher.encode(same, images), noise(teacher, [1, 1], 5), torch.tensor([0.9, 0.9])
    v = teacher.guided(x, t, bank)
    assert not torch.allclose(v[0], v[1], atol=1e-2)
    for i, image in enumerate(images):
        torch.testing.assert_close(v[i : i + 1], teacher.guided(x[:1], t[:1], teacher.encode(same[:1], [image])))
    picked = bank[torch.tensor([1, 0])]
    torch.testing.assert_close(teacher.guided(x, t, picked), v.flip(0))
    mask, latent = picked.frame_latents.split(4, dim=1)
    assert mask[:, :, 0].eq(1).all()
    assert mask[:, :, 1:].eq(0).all()
    assert latent.shape[1:] == teacher.shape(5)
    size = sizes.find_size(str(folder))
    assert size is not None
    assert size.prompt == sizes.PROMPT_TOKENS * 16 + picked.frame_latents[0].numel()


def test_what_a_teacher_of_first_frames_does_not_take(folder, tmp_path):
    teacher = load_teacher(str(folder))
    with pytest.raises(UserError, match="needs a first frame with every prompt"):
        teacher.encode(PROMPTS, IMAGES[:1])
    with pytest.raises(UserError, match="frames 1: teacher i2v extends a first frame to 5 frames"):
        teacher.shape(1)
    with pytest.raises(UserError, match="4 latent channels, the transformer takes 11 and makes 4, not 12 and 4"):
        load_teacher(str(tiny_pipelines.wan_i2v(tmp_path / "odd", None, image_channels=7)))
    with pytest.raises(UserError, match="needs an image encoder"):
        load_teacher(str(tiny_pipelines.wan_i2v(tmp_path / "wan2.1", None, config={"image_dim": 8})))


def test_default_prompts_are_true_of_their_first_frames(folder):
    prompts = load_teacher(str(folder)).training_prompts(20, 7, False)
    assert prompts.texts == grammar.training_prompts(20, 7, False)
    for text, image in zip(prompts.texts, prompts.images, strict=True):
        stated = {k: v for k, v in grammar.parse(text).items() if k in world.IMAGE_FACTORS}
        assert image.shape == (64, 64, 3)
        assert not stated or reader.fidelity(stated, reader.read(image[None])) == 1


@pytest.mark.integration
def test_training_on_pairs_of_a_file(pairs, tmp_path):
    """Two phases of adapters with validation on."""
    settings = (*SHORT, f"prompts={pairs}", "student=lora", "student_rank=2", "fake=lora", "probe_every=1")
    open_domain = tiny_pipelines.wan_i2v(tmp_path / "open", None, domain="open", steps=2)
    run = Run.create(tmp_path / "run", make_config("phased", str(open_domain), None, settings))
    task = prepare(run.config)
    assert [*task.batches.encoded_prompts] == [Bucket(5)]  # no single frames, whatever image_every says
    rows = []
    train(run, task, False, Reporter(lambda *row: rows.append(row[-1])))
    assert len(rows) == 2
    assert all(np.isfinite(value) for row in rows for value in row.values())
    assert "probe/distance" in rows[-1]
    assert "pipeline_tag: image-to-video" in (run.student / "README.md").read_text()


def test_first_frames_are_not_kept_in_memory(folder, pairs, tmp_path, monkeypatch):
    """And the checksum that a resumed run compares is that of the files' own pixels."""
    rng, rows = np.random.default_rng(0), []
    for i in range(8):
        write_png(tmp_path / f"{i}.png", rng.integers(0, 256, (512, 512, 3), np.uint8))
        rows.append(json.dumps({"text": f"a {'red ' * (i % 2)}circle", "image": f"{i}.png"}))
    pairs.write_text("\n".join(rows))
    teacher = load_teacher(str(folder), embeddings=tmp_path / "embeddings")
    config = make_config("phased", str(folder), None, (*SHORT, "prompt_count=8", f"prompts={pairs}"))
    monkeypatch.setattr(
        "pdmd.teachers.families.wan_i2v.PIXELS_AT_ONCE", 1
    )  # clips of usual size are encoded one by one
    tracemalloc.start()
    batches = Batches(teacher, config)
    kept, most = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert kept < 512 * 512 * 3
    assert most < 5 * 512 * 512 * 3
    assert batches.sha256 == checksum(prompts_of(config, teacher, [teacher.frames]).values())


def test_an_open_teacher_needs_pairs(tmp_path):
    spec = str(tiny_pipelines.wan_i2v(tmp_path / "open", None, domain="open"))
    with pytest.raises(UserError, match=r"give --set prompts=FILE\.jsonl"):
        prepare(make_config("phased", spec, None, SHORT))


BAD = {
    "no JSON": ("a red circle", "line 2: not JSON"),
    "a list": ('["a", "b"]', "line 2: expected an object with text"),
    "no image": ('{"text": "a"}', "line 2: 'image' is missing"),
    "a number": ('{"text": 3, "image": "images/0.png"}', "line 2: 'text' is not a string"),
    "no file": ('{"text": "a", "image": "images/9.png"}', "line 2: .*9.png does not exist"),
    "no picture": ('{"text": "a", "image": "pairs.jsonl"}', "line 2: "),
}


@pytest.mark.parametrize("case", BAD)
def test_a_bad_row_is_one_line(case, pairs):
    line, message = BAD[case]
    pairs.write_text(pairs.read_text().split("\n")[0] + "\n" + line + "\n")
    with pytest.raises(UserError, match=message) as caught:
        pictured_prompts(pairs)
    assert str(pairs) in str(caught.value)
    assert len(str(caught.value).splitlines()) == 1


def test_sample_takes_an_image_where_the_model_does(folder, tmp_path, cli, refused):
    write_png(tmp_path / "first.png", IMAGES[0])
    sample = ("sample", folder, "--prompt", "a cross", "--steps", "2", "--out", tmp_path / "clip.mp4")
    assert cli(*sample, "--image", tmp_path / "first.png") == 0
    assert read_video(tmp_path / "clip.mp4").frames.shape == (5, 32, 32, 3)
    assert "model i2v needs a first frame: give --image FILE" in refused(*sample)
    assert "none.png does not exist" in refused(*sample, "--image", tmp_path / "none.png")
    mixture = ("sample", "mixture", "--prompt", "x", "--image", tmp_path / "first.png")
    assert "model mixture takes no --image" in refused(*mixture)


@pytest.mark.integration
def test_the_bench_runs_on_first_frames(folder, tmp_path, cli):
    words = ("--suite", "motion-i2v", "--model", folder, "--limit", 2, "--dtype", "bfloat16", "--quiet")
    assert cli("bench", *words, "--out", tmp_path) == 0
    made = schema.load(tmp_path / "i2v" / "result.json")
    assert made.metric("optical_flow_dis").n == 2
    assert set(made.generation["first_frames"]["of"]) == {"v000", "v001"}
    assert made.generation["computed"] == {"device": "cpu", "dtype": "bfloat16"}
