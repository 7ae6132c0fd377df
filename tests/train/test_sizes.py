"""Several sizes in one run."""

import json
from collections import Counter

import numpy as np
import pytest
import torch

from pdmd.config import make_config
from pdmd.media import write_png
from pdmd.sample import load_model
from pdmd.teachers.sources.find import find_planned
from pdmd.train.data.prompt_images import Cropped
from pdmd.train.data.sizes import Bucket, size_index_of_step
from pdmd.train.memory import estimate
from pdmd.train.memory.sizes import size_of_run
from pdmd.train.preparation import prepare
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.folder_contents import weights
from tests.support.random_tensors import rng
from tests.support.short_settings import TINY, TINY_OPTIONS
from tests.support.trainers import trainer_at

SIZES = "sizes=[32x64,64x32]"


def test_even_a_short_run_has_the_stated_shares():
    config = make_config(overrides=["sizes=[16x16,16x32,32x16,32x32]", "size_shares=[1,1,4,4]"])
    counts = Counter(size_index_of_step(config, step) for step in range(100))
    assert [counts[size] for size in range(4)] == pytest.approx([10, 10, 40, 40], abs=2)


@pytest.mark.long
@pytest.mark.parametrize("family", tiny_pipelines.MODELS)
def test_each_size_has_its_own_latents_pool_and_first_frames(tiny, family):
    task = prepare(make_config("phased", str(tiny(family)), None, [*TINY.split(), SIZES]))
    teacher, batches, phase = task.teacher, task.batches, task.config.plan().phases[1]
    trainer = trainer_at(teacher, task.config, 1, batches)
    shapes = []
    for step in 0, 1:
        batch = batches.own_rows(trainer._draw_batch(trainer.plan, phase, rng(), batches.bucket(step)))
        assert teacher.guided(batch.start, batch.t, batch.cond).shape == batch.start.shape
        shapes.append(batch.start.shape[-2:])
    (height, width), turned = shapes
    assert (2 * height, turned, len(trainer.pools)) == (width, (width, height), 2)


def test_a_first_frame_is_cropped_at_its_centre_and_not_stretched():
    image = np.arange(4 * 8).reshape(4, 8, 1)
    assert np.array_equal(Cropped([image], 64, 32)[0], image[:, 3:5])
    assert np.array_equal(Cropped([image], 32, 64)[0], image)


@pytest.mark.long
@pytest.mark.parametrize("family", ["wan2.1", "wan2.2-i2v"])
def test_a_resumed_run_is_the_whole_run_and_its_student_has_the_first_size(cli, tiny, tmp_path, capfd, family):
    """It stops in the second phase, whose pools are renewed only by the steps of their own size."""
    write_png(tmp_path / "frame.png", stock_pipelines.picture(0))
    (tmp_path / "prompts.jsonl").write_text(json.dumps({"text": "a red circle", "file_name": "frame.png"}))
    settings = SIZES, "frames=9", "pool=2", "early_steps=1", "image_every=3", "prompts=prompts.jsonl"
    command = "train", "--teacher", tiny(family), *TINY_OPTIONS, *(f"--set={setting}" for setting in settings)
    assert cli(*command, "--set=generator_steps=7", "--out=whole") == 0
    assert ("pdmd crops them" in capfd.readouterr().err) == ("i2v" in family)
    assert cli(*command, "--set=generator_steps=4", "--out=run") == 0
    assert cli(*command, "--set=generator_steps=7", "--out=run", "--resume") == 0
    assert weights(tmp_path / "run/student") == weights(tmp_path / "whole/student")
    teacher = load_model(str(tmp_path / "run")).teacher
    assert (teacher.frames, teacher.size) == (9, (32, 64))


@pytest.mark.long
def test_the_test_world_is_validated_at_a_size_that_its_reader_cannot_read(cli, wan_folder):
    assert cli("train", "--teacher", wan_folder, *TINY_OPTIONS, "--set=probe_every=2", f"--set={SIZES}") == 0


def test_the_dry_run_counts_the_largest_size_and_the_mean_work(tiny):
    teacher = str(tiny("wan2.2-i2v"))

    def counted(*settings: str) -> torch.Tensor:
        config = make_config("phased", teacher, None, settings)
        size = size_of_run(find_planned(teacher), config)
        memory, work = estimate.step_memory(size, config), estimate.step_flops(size, config)
        return torch.tensor([memory[estimate.ACTIVATIONS], memory[estimate.POOL], work], dtype=torch.float64)

    small, large = counted("sizes=[32x32]"), counted("sizes=[64x64]")
    expected = torch.stack([large[0], small[1] + large[1], (3 * small[2] + large[2]) / 4])
    torch.testing.assert_close(counted("sizes=[32x32,64x64]", "size_shares=[3,1]"), expected)


@pytest.mark.parametrize(
    ("teacher", "setting", "says"),
    [
        ("sprites", "sizes=[64]", "is not text"),
        ("sprites", "sizes=[wide]", "write HEIGHTxWIDTH"),
        ("sprites", "sizes=[64x64,64x50]", "64 x 50 pixels are not multiples of"),
        ("sprites", "size_shares=[1,2]", "one for each of 0 sizes"),
        ("sprites", "frames=4", "1 + 4 k frames"),
        ("mixture", SIZES, "takes no sizes"),
        ("mixture", "frames=1", "takes no frames"),
    ],
)
def test_bad_sizes_are_one_line(refused, teacher, setting, says):
    assert says in refused("train", "--teacher", teacher, "--set", setting)


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--dry-run",)])
def test_a_stock_pipeline_refuses_several_sizes(refused, tmp_path, options):
    folder = stock_pipelines.save(stock_pipelines.sd15, tmp_path / "sd")
    assert "trains at one size" in refused("train", "--teacher", folder, "--method=sgts", "--set", SIZES, *options)


def test_each_size_trains_on_first_frames_of_its_own_shape(tiny, tmp_path):
    """The pipeline would squeeze a wide image into a tall clip."""
    image = np.random.default_rng(0).integers(0, 256, (32, 64, 3), np.uint8)
    write_png(tmp_path / "wide.png", image)
    (tmp_path / "prompts.jsonl").write_text(json.dumps({"text": "a red circle", "image": "wide.png"}))
    settings = *TINY.split(), "sizes=[16x32,32x16]", f"prompts={tmp_path / 'prompts.jsonl'}"
    batches = prepare(make_config("phased", str(tiny("wan2.2-i2v")), None, settings)).batches
    for size, cropped in enumerate([image, image[:, 24:40]]):
        trained_on = batches.encoded_prompts[Bucket(5, size)].read(torch.tensor([0])).frame_latents
        assert torch.equal(trained_on, batches.sized_teachers[size].encode(["a red circle"], [cropped]).frame_latents)
