"""The built-in teachers as they ship: size, use with stock diffusers, and fidelity to the prompt."""

import diffusers
import numpy as np
import pytest
import torch

from pdmd.io.checksums import SUMS, check_sums
from pdmd.sample import Guided, load_model
from pdmd.sprites import grammar, reader, world
from pdmd.teachers.families.mixture import Mixture, fit
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.built_in import SHIPPED


@pytest.mark.parametrize("name", SHIPPED)
def test_stock_diffusers_loads_it_whole(name):
    check_sums(SHIPPED[name] / SUMS)
    assert "license: apache-2.0" in (SHIPPED[name] / "README.md").read_text()
    pipeline = diffusers.DiffusionPipeline.from_pretrained(SHIPPED[name])
    kinds = {"sprites": diffusers.WanPipeline, "sprites-i2v": diffusers.WanImageToVideoPipeline}
    assert type(pipeline) is kinds[name]


def fidelity(name: str, clips: int, steps: int | None = None) -> float:
    """The share of what prompts state, and first frames show, that the teacher's clips show."""
    model = load_model(name, steps)
    scenes = grammar.training_pairs(clips, 0, False)
    prompts = [text for text, _ in scenes]
    images = [world.render(scene, 1)[0] for _, scene in scenes] if model.first_frames else None
    in_frame = world.IMAGE_FACTORS if model.first_frames else ()
    stated = [{key: str(scene.factors[key]) for key in in_frame} | grammar.parse(text) for text, scene in scenes]
    made = model.generate(prompts, range(clips), None, images)
    return float(np.mean([reader.fidelity(s, reader.read(clip)) for s, clip in zip(stated, made, strict=True)]))


@pytest.mark.integration
@pytest.mark.parametrize("name", SHIPPED)
def test_a_few_clips_in_a_few_steps_show_what_is_asked_for(name):
    """By chance, a third of the factors would be right."""
    assert fidelity(name, 4, steps=8) > 0.75


@pytest.mark.slow
def test_the_shipped_network_of_the_mixture_is_what_fitting_gives() -> None:
    given = Mixture().network().state_dict()
    for name, weight in fit(Mixture()).state_dict().items():
        torch.testing.assert_close(given[name], weight, rtol=0, atol=1e-2)  # another processor rounds differently


def test_sampling_has_a_quicker_decoder_that_only_rounds_differently():
    """Training keeps the stock layout, so that its validation stays the same bit for bit."""
    teacher = load_teacher("sprites")
    latents = torch.randn(2, *teacher.shape(5), generator=torch.Generator().manual_seed(0))
    weight = teacher.pipeline.vae.decoder.conv_in.weight
    as_in_training = teacher.decode(latents)
    assert weight.is_contiguous()

    Guided(teacher)
    assert weight.is_contiguous(memory_format=torch.channels_last_3d)
    difference = np.abs(teacher.decode(latents).astype(int) - as_in_training)
    assert difference.max() <= 1
    assert difference.mean() < 1e-3
