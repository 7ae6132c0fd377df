"""The world `pans` knows the truth about its clips, so the study's figures rest on these tests."""

import numpy as np
import pytest
import torch

from pdmd.benchmark.metrics.world.factor_diversity import open_entropies
from pdmd.benchmark.suites import DIVERSITY, MOTION, load_prompts
from pdmd.domains.pans import PansReader
from pdmd.domains.pans_world import grammar, reader, scenery, world
from pdmd.domains.pans_world.decoder import decode
from pdmd.media import read_video, write_video
from pdmd.sample import load_model

PIXELS_PER_CELL = scenery.SIZE / world.CELLS


def clips(n: int = 48) -> world.Clips:
    return world.draw_clips(n, torch.Generator().manual_seed(0))


def as_frames(latents: torch.Tensor) -> np.ndarray:
    return (255 * decode(latents)).round().byte().permute(0, 2, 3, 4, 1).numpy()


def moving(speed: float, start: float = 3.0) -> torch.Tensor:
    """The latents of one clip that pans at this speed."""
    latents = clips(1).latents
    latents[0, : world.FRAMES] = world.spot(start + speed * torch.arange(world.FRAMES))
    return latents


def sharpness(latents: torch.Tensor) -> float:
    return float(decode(latents).diff(dim=-1).abs().mean())


@pytest.mark.parametrize(("suite", "count"), [(MOTION, 220), (DIVERSITY, 21)])
def test_a_suite_has_different_scenes_and_says_nothing_about_the_camera(suite, count):
    stated = [grammar.parse(prompt.text) for prompt in load_prompts(suite, "pans").prompts]
    assert len({tuple(scene.values()) for scene in stated}) == count
    assert all(scene in grammar.SCENES for scene in stated)


@pytest.mark.parametrize(
    ("text", "problem"), [("a dog runs", "'dog'"), ("hills and dunes", "'and'"), ("hills, dunes", "both")]
)
def test_no_word_of_a_prompt_is_dropped(text, problem):
    with pytest.raises(ValueError, match=problem):
        grammar.parse(text)


@pytest.mark.parametrize("speed", [0.0, 0.3, -1.1, 2.0, 3.0])
def test_the_true_speed_is_read_from_latents_and_from_pixels(speed):
    """The fast clips cross the seam of the ring."""
    read, blur = world.speed_and_blur(moving(speed))
    assert float(read) == pytest.approx(abs(speed), abs=0.01)
    assert float(blur) < 0.01
    assert reader.read(as_frames(moving(speed))[0]).speed == pytest.approx(abs(speed) * PIXELS_PER_CELL, abs=0.1)


def test_noise_counts_as_blur_and_not_as_motion():
    still = moving(0.0).repeat(200, 1, 1)
    speed, blur = world.speed_and_blur(
        still + 0.2 * torch.randn(still.shape, generator=torch.Generator().manual_seed(0))
    )
    assert float(speed.mean()) < 0.03
    assert float(blur.mean()) == pytest.approx(0.2, rel=0.1)


def test_the_decoder_shows_blur_and_ghosts():
    """Otherwise a student that averages several clips would look as good as its teacher."""
    here, near, far = moving(0.0), moving(0.0, start=5.0), moving(0.0, start=11.0)
    assert sharpness((here + near) / 2) < 0.7 * sharpness(here)
    ghost, both = decode((here + far) / 2), (decode(here) + decode(far)) / 2
    assert (ghost - both).abs().mean() < 0.6 * (ghost - decode(here)).abs().mean()


def test_the_reader_names_each_scene_after_h264(tmp_path):
    drawn, words = clips(), np.array(sum(grammar.SCENE_FACTORS.values(), ()))
    for code, frames in zip(drawn.scenes, as_frames(drawn.latents), strict=True):
        write_video(tmp_path / "clip.mp4", frames, world.FPS)
        factors = reader.read(read_video(tmp_path / "clip.mp4").frames).factors
        assert [factors[name] for name in grammar.SCENE_FACTORS] == list(words[code.bool().numpy()])


def test_the_heading_is_where_the_camera_starts():
    headings = [reader.read(as_frames(moving(2.0, start))[0]).factors["heading"] for start in (0.5, 6.0, 11.5, 14.0)]
    assert headings == ["north", "east", "south", "west"]


@pytest.mark.parametrize(
    ("velocity", "direction", "speed"),
    [(0.0, "still", "slow"), (-0.2, "still", "slow"), (0.5, "right", "slow"), (-1.5, "left", "fast")],
)
def test_the_reader_names_the_direction_and_the_speed(velocity, direction, speed):
    factors = reader.read(as_frames(moving(velocity))[0]).factors
    assert (factors["direction"], factors["speed"]) == (direction, speed)


def test_a_camera_that_turns_right_moves_the_picture_left():
    first, second = as_frames(moving(1.0))[0, :2].astype(int)
    assert np.abs(np.roll(first, -int(PIXELS_PER_CELL), axis=1) - second).mean() < 1


def test_cameras_that_all_stand_still_have_a_third_of_the_factors_diversity():
    """Their starts alone would make them look perfectly diverse."""
    pans, starts = PansReader(), (1.0, 5.0, 9.0, 13.0)
    readings = [pans.read(as_frames(moving(0.0, start))[0]).factors for start in starts]
    entropies = open_entropies(pans, grammar.EXAMPLE, readings)
    assert entropies == pytest.approx({"heading": 1, "direction": 0, "speed": 0})
    assert pans.choices(clips=False).keys() == grammar.FACTORS.keys()


def test_the_reader_sees_no_scene_in_noise():
    noise = np.random.default_rng(0).integers(0, 256, (world.FRAMES, scenery.SIZE, scenery.SIZE, 3), np.uint8)
    assert reader.read(noise) == reader.Reading(dict.fromkeys(grammar.FACTORS | reader.MOTION_FACTORS), None)


def test_leaving_out_the_faintest_scenes_changes_no_pixel(monkeypatch):
    """The decoder drops them because their weights are denormal numbers, which are slow."""
    latents = load_model("pans").latents([grammar.EXAMPLE] * 8, range(8))
    mixes, mix = [], torch.tensordot

    def noting_weights(weights, *arguments, **options):
        mixes.append(weights)
        return mix(weights, *arguments, **options)

    monkeypatch.setattr(torch, "tensordot", noting_weights)
    frames = decode(latents)
    monkeypatch.setattr("pdmd.domains.pans_world.decoder.MIN_SCENE_WEIGHT", 0.0)
    assert torch.equal(decode(latents), frames)
    # A weight times a dark pixel must still be a normal number.
    smallest = [weights[weights > 0].min() * 1e-3 for weights in mixes]
    assert smallest[0] > torch.finfo(torch.float32).tiny > smallest[1]
