"""What follows from the height, the width and the length of a teacher's samples, against the stock pipelines."""

from types import SimpleNamespace

import numpy as np
import pytest
import torch
from diffusers import DiffusionPipeline, FlowMatchEulerDiscreteScheduler

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.sample import noise
from pdmd.teachers.families import FAMILIES, wan_i2v
from pdmd.teachers.families import pipeline as pipeline_family
from pdmd.teachers.families.flux2_klein import Flux2Klein
from pdmd.teachers.input_images import fitted
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.published import PUBLISHED, SHIFT_480P, SHIFT_720P, shift_for_size
from pdmd.train.data.batches import Batches
from pdmd.train.data.prompt_images import Cropped
from pdmd.train.data.sizes import Bucket
from pdmd.train.task import teacher_of
from tests.support import tiny_pipelines
from tests.support.fingerprints import picture


class Scheduled(Exception):  # noqa: N818 - it is no error
    """Stops a pipeline before its first step."""


def stock_noise_levels(pipeline: DiffusionPipeline, height: int, width: int, steps: int) -> list[float]:
    def stop(*_: object) -> None:
        raise Scheduled

    with pipeline.transformer.register_forward_pre_hook(stop), pytest.raises(Scheduled):
        pipeline(prompt="a cross", height=height, width=width, num_inference_steps=steps, max_sequence_length=16)
    return pipeline.scheduler.sigmas.tolist()


@pytest.mark.parametrize(
    ("name", "options"),
    [("qwen-image", {}), ("qwen-image", {"time_shift_type": "linear", "shift_terminal": None}), ("flux2-klein", {})],
)
def test_the_noise_levels_follow_the_number_of_tokens_as_in_the_stock_pipeline(name, options, tiny):
    """Wide and tall, and for FLUX.2-klein also the number of steps."""
    teacher = load_teacher(str(tiny(name)))
    pipeline = teacher.pipeline
    pipeline.set_progress_bar_config(disable=True)
    pipeline.scheduler = FlowMatchEulerDiscreteScheduler.from_config(pipeline.scheduler.config, **options)
    for height, width, steps in (32, 112, 3), (80, 48, teacher.steps):
        expected = stock_noise_levels(pipeline, height, width, steps)
        assert teacher.at_size(height, width).grid(steps) == pytest.approx(expected, abs=1e-6)
    teacher.resize({"height": 80})
    assert teacher.grid(teacher.steps) == pytest.approx(expected, abs=1e-6)
    if not pipeline.scheduler.config.shift_terminal:
        assert teacher.shift / (teacher.shift + 1) == pytest.approx(expected[3], abs=1e-6)  # halfway through 6 steps
    assert teacher.grid(1) == (1, 0)


@pytest.mark.parametrize("name", ["wan2.1", "qwen-image", "flux2-klein"])
def test_a_stated_shift_replaces_the_schedulers_at_any_size(name, tiny):
    """A student states its shift, and its noise levels must not be shifted or stretched again."""
    teacher = load_teacher(str(tiny(name)), settings={"shift": 2.0})
    teacher.resize({"height": 64, "width": 96})
    assert teacher.grid(4) == pytest.approx([2 * t / (1 + t) for t in (1, 0.75, 0.5, 0.25, 0)])


@pytest.mark.parametrize(("name", "size"), [("wan2.1", (48, 16)), ("wan2.2-5b-i2v", (96, 64)), ("z-image", (48, 16))])
def test_a_teacher_at_another_size_has_the_latents_that_its_autoencoder_makes(name, size, tiny):
    """`at_size` leaves the teacher as it is, and `resize` changes it. Both refuse a side that is no whole token."""
    teacher, (height, width) = load_teacher(str(tiny(name))), size
    own_shape, is_video = teacher.shape(teacher.frames), teacher.frames > 1
    resized = teacher.at_size(height, width)
    pixels = torch.zeros(1, 3, teacher.frames, height, width)
    latent = teacher.pipeline.vae.encode(pixels if is_video else pixels[:, :, 0]).latent_dist.mode()
    expected = latent.shape[1:] if is_video else latent[:, :, None].shape[1:]
    assert (resized.shape(teacher.frames), resized.size) == (expected, size)
    assert teacher.shape(teacher.frames) == own_shape

    teacher.resize({"height": height, "width": width})
    assert teacher.shape(teacher.frames) == expected
    arguments = teacher.stock_arguments
    assert (arguments["height"], arguments["width"], arguments.get("num_frames", 1)) == (*size, teacher.frames)
    token = 32 if "5b" in name else 16
    for odd_size in (height + token // 2, width), (height, width + token // 2), (0, width):
        with pytest.raises(UserError, match=f"{odd_size[0]} x {odd_size[1]} .* {token}"):
            teacher.at_size(*odd_size)
    with pytest.raises(UserError, match=f"{height} x {width + 8}"):
        teacher.resize({"width": width + 8})


def test_qwen_image_tells_its_stock_pipeline_the_size(tiny):
    """It has arguments of its own."""
    arguments = load_teacher(str(tiny("qwen-image"))).stock_arguments
    assert arguments == {"height": 32, "width": 48, "true_cfg_scale": 1.0}


def test_wan_counts_the_tokens_that_its_blocks_get(wan_folder):
    """Context parallelism has to split them evenly."""
    teacher, seen = load_teacher(str(wan_folder)), []
    net, cond = teacher.experts[0], teacher.encode(["a cross"])
    net.blocks[0].register_forward_pre_hook(lambda block, inputs: seen.append(inputs[0].shape[1]))
    for frames in 1, 5, 13:
        teacher.velocity(net, noise(teacher, [0], frames), torch.ones(1), cond)
    assert [teacher.tokens(frames) for frames in (1, 5, 13)] == seen == [6, 12, 24]


def test_large_samples_are_decoded_and_encoded_in_smaller_batches_with_the_same_result(tiny, monkeypatch):
    """The limits are in pixels, of one frame and of a whole clip. The last batch is short."""
    teacher, batches = load_teacher(str(tiny("wan2.2-i2v"))).at_size(16, 32), []
    vae, x, images = teacher.pipeline.vae, noise(teacher, range(3), 5), [picture(seed) for seed in range(3)]
    pixels, first_frames = teacher.decode(x), teacher.encode(["a cross"] * 3, images).frame_latents
    for layer in vae.quant_conv, vae.post_quant_conv:
        layer.register_forward_pre_hook(lambda layer, inputs: batches.append(len(inputs[0])))
    for limit, pixels_of_two in {"FRAME_AT_ONCE": 2 * 16 * 32, "PIXELS_AT_ONCE": 2 * 5 * 16 * 32}.items():
        with monkeypatch.context() as patch:
            patch.setattr(pipeline_family, limit, pixels_of_two)
            assert np.abs(teacher.decode(x).astype(int) - pixels).max() <= 1
    monkeypatch.setattr(wan_i2v, "PIXELS_AT_ONCE", 2 * 5 * 16 * 32)
    torch.testing.assert_close(teacher.encode(["a cross"] * 3, images).frame_latents, first_frames)
    assert batches == [2, 1] * 3


def test_pixels_beyond_the_range_are_clipped_and_do_not_wrap_around(wan_folder, monkeypatch):
    """The autoencoders of images do not clip their output."""
    teacher = load_teacher(str(wan_folder))
    values = torch.linspace(-2, 2, 48).expand(1, 3, 1, 32, 48)
    monkeypatch.setattr(teacher, "run_decoder", lambda x: values)
    expected = teacher.pipeline.video_processor.postprocess_video(values, "pil")
    np.testing.assert_array_equal(teacher.decode(torch.zeros(1, 1)), np.array(expected))


def test_each_step_of_a_run_has_the_noise_of_its_own_size(wan_folder):
    """Sizes are written HEIGHTxWIDTH. The first is the teacher's own, and every third step trains on single frames."""
    settings = "sizes=[16x48,64x32]", "frames=9", "image_every=3", "batch=1", "prompt_count=1"
    config = make_config("phased", str(wan_folder), None, (*tiny_pipelines.EXACT, *settings))
    teacher = teacher_of(config, config.compute, source=find_model(str(wan_folder)))
    assert (teacher.size, teacher.frames) == ((16, 48), 9)
    batches, shapes = Batches(teacher, config), {}
    for step in range(12):
        bucket = batches.bucket(step)
        assert bucket.frames == (1 if step % 3 == 2 else 9)
        shapes[bucket] = batches.fresh_starts([], (), bucket, torch.Generator())[0].shape[2:]
    assert shapes == {
        Bucket(9, 0): (3, 2, 6),
        Bucket(9, 1): (3, 8, 4),
        Bucket(1, 0): (1, 2, 6),
        Bucket(1, 1): (1, 8, 4),
    }


def test_a_tall_first_frame_is_cropped_above_and_below():
    """tests/train/test_sizes.py crops a wide one."""
    image = picture(0, height=20, width=6)
    np.testing.assert_array_equal(Cropped([image], 32, 48)[0], image[8:12])


@pytest.mark.parametrize(
    ("height", "width", "fits"), [(40, 60, True), (40, 65, True), (40, 55, True), (40, 67, False), (40, 54, False)]
)
def test_an_image_has_the_samples_shape_within_a_tenth(height, width, fits):
    """Others would be stretched, so they are cropped."""
    image = picture(0, height, width)
    cropped = fitted(image, (32, 48))
    assert (cropped is image) == fits
    assert fits or cropped.shape[1] / cropped.shape[0] == pytest.approx(1.5, abs=0.02)


def test_wans_shift_goes_by_the_area_and_not_by_one_side():
    """Portrait clips are as common as landscape clips."""
    defaults = PUBLISHED["wan2.1-14b"].settings
    for size, shift in {(480, 832): SHIFT_480P, (720, 1280): SHIFT_720P}.items():
        assert shift_for_size(defaults, *size) == shift_for_size(defaults, *size[::-1]) == shift


class Options(dict):
    """A configuration of diffusers, whose keys are attributes too."""

    __getattr__ = dict.get


@pytest.mark.parametrize("name", PUBLISHED)
def test_a_published_model_is_recognised_and_gets_its_makers_settings(name):
    """The tiny pipelines state their own settings, so no other test samples with these."""
    blueprint = PUBLISHED[name].blueprint
    pipeline = SimpleNamespace(
        config=Options(blueprint.options),
        transformer=SimpleNamespace(config=Options({"num_attention_heads": 40} | blueprint.transformer)),
        scheduler=SimpleNamespace(config=blueprint.scheduler),
    )
    assert FAMILIES[blueprint.pipeline].defaults(pipeline) == PUBLISHED[name].settings
    if "klein" in name:
        assert Flux2Klein.is_9b.fget(SimpleNamespace(pipeline=pipeline)) == name.endswith("9b")
        pipeline.config["is_distilled"] = True
        assert (Flux2Klein.defaults(pipeline).guidance, Flux2Klein.defaults(pipeline).steps) == (1, 4)
