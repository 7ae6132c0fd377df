"""Models on a simulated card: where their parts are, and in what precision."""

import copy
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch import nn

from pdmd.benchmark.running.batch_size import default_batch_size
from pdmd.sample import load_model
from pdmd.sample.foreign.pipeline_model import PipelineModel
from pdmd.teachers import compute_in
from pdmd.teachers.runtime.lora import merge_factors
from tests.acceptance import stand_ins
from tests.support.simulation.card import card
from tests.support.tiny_pipelines import enlarge_vocabulary

#: The bytes of a text encoder that is much larger than all else.
TEXT_ENCODER = 20e6


@pytest.fixture(scope="module")
def wan(tmp_path_factory) -> Path:
    folder = stand_ins.MODELS[stand_ins.WAN](tmp_path_factory.mktemp("card") / "wan")
    enlarge_vocabulary(folder / "text_encoder", TEXT_ENCODER)
    return folder


def load_on_card(folder: Path, dtype: str | None = None) -> PipelineModel:
    model = load_model(str(folder), steps=2, compute=compute_in("cuda", dtype))
    assert isinstance(model, PipelineModel)
    return model


def networks_of(model: PipelineModel) -> dict[str, nn.Module]:
    return {name: part for name, part in model.pipeline.components.items() if isinstance(part, nn.Module)}


def test_a_pipeline_that_fits_stays_on_the_card(wan) -> None:
    """Left on the CPU it would still sample, a hundred times slower, and the time would be recorded as the GPU's."""
    with card(10 * TEXT_ENCODER) as gpu:
        model = load_on_card(wan)
        assert {net.device.type for net in networks_of(model).values()} == {"cuda"}
        weights = gpu.uploaded
        model.generate(["a red circle"], [0])
    assert weights > TEXT_ENCODER
    assert gpu.uploaded - weights < 0.001 * weights


@pytest.mark.integration
def test_a_pipeline_that_does_not_fit_is_offloaded_and_makes_the_same_clip(wan, capsys) -> None:
    """The card holds the text encoder, but not the other parts and their work beside it."""
    with card(10 * TEXT_ENCODER) as large:
        expected = load_on_card(wan).generate(["a red circle"], [0])
    assert "offloaded" not in capsys.readouterr().err
    with card(1.01 * TEXT_ENCODER) as small:
        model = load_on_card(wan)
        assert small.used == 0
        clip = model.generate(["a red circle"], [0])
    assert TEXT_ENCODER < small.peak < small.size < large.peak
    assert np.array_equal(clip, expected)
    assert "offloaded" in capsys.readouterr().err


@pytest.mark.integration
def test_a_pipeline_whose_work_does_not_fit_beside_its_weights_is_offloaded(wan, capsys) -> None:
    """Wan2.2-TI2V-5B has 24 GB of weights, and decodes with 20 more."""
    with card(10 * TEXT_ENCODER) as gpu:
        model = load_on_card(wan)
        expected = model.generate(["a red circle"], [0])
        gpu.size = gpu.peak - 1
        assert np.array_equal(model.generate(["a red circle"], [0]), expected)
    assert "offloaded" in capsys.readouterr().err


def test_a_lora_is_merged_on_a_card_that_its_network_fills() -> None:
    """The merge needs several copies of a weight in float32."""
    net, factors = nn.Sequential(nn.Linear(64, 64)).bfloat16(), {"0": (torch.randn(2, 64), torch.randn(64, 2))}
    expected = copy.deepcopy(net)
    merge_factors(expected, factors)
    with card(1.5 * net[0].weight.nbytes):
        merge_factors(net.to("cuda"), factors)
        assert net[0].weight.is_cuda
    assert torch.equal(net[0].weight, expected[0].weight)


@pytest.mark.integration
def test_an_offloaded_pipeline_runs_on_the_card_of_its_process(wan) -> None:
    """diffusers reads "cuda" as cuda:0. The simulated card refuses tensors for another."""
    with card(1.01 * TEXT_ENCODER, index=3) as gpu:
        load_on_card(wan).generate(["a red circle"], [0])
    assert gpu.peak > TEXT_ENCODER


def test_experts_that_fit_stay_on_the_card_while_they_are_timed(tiny) -> None:
    """Swapping Wan2.2's experts moves 114 GB for each clip, which its unmodified pipeline does not."""
    with card(1e9) as gpu:
        model = load_model(str(tiny("wan2.2")), steps=4, compute=compute_in("cuda"), scheduler="euler")
        cond = model.teacher.encode(["a red circle"]).to("cuda")
        x = torch.zeros(1, *model.teacher.shape(model.frames), device="cuda")
        model.flow(x, cond)
        uploaded = gpu.uploaded
        model.flow(x, cond)
    assert gpu.uploaded - uploaded < 1000


@pytest.mark.parametrize(
    ("gigabytes", "frames", "size", "expected"),
    [(25.8, 81, (480, 832), 1), (80, 81, (480, 832), 1), (25.8, 1, (1024, 1024), 8), (12.9, 1, (1024, 1024), 4)],
)
def test_the_default_batch_follows_from_the_cards_memory(gigabytes, frames, size, expected) -> None:
    """Eight clips of Wan2.1-1.3B take 29 GB."""
    model = SimpleNamespace(one_at_a_time=False, frames=frames, size=size)
    with card(gigabytes * 1e9):
        assert default_batch_size([model], None, "cuda") == expected
    assert default_batch_size([model], None, "cpu") == 8


@pytest.mark.parametrize("name", [stand_ins.WAN, stand_ins.FLUX1])
@pytest.mark.parametrize(("option", "expected"), [(None, torch.bfloat16), ("float32", torch.float32)])
def test_the_precision_is_the_options_and_not_the_files(tmp_path, name, option, expected) -> None:
    """Wan2.1 is stored in float32, which would take twice the memory, and FLUX.1 in bfloat16."""
    folder = stand_ins.MODELS[name](tmp_path / "model")
    with card(1e9):
        model = load_on_card(folder, option)
        assert model.generate(["a red circle"], [0]).std() > 0
    assert model.pipeline.transformer.proj_out.weight.dtype == expected
    assert model.pipeline.text_encoder.dtype == expected
    assert model.pipeline.vae.dtype == torch.float32


@pytest.mark.parametrize(
    ("name", "sampler"),
    [
        ("wan2.1", "UniPCMultistepScheduler"),
        ("wan2.2", "UniPCMultistepScheduler"),
        ("wan2.2-5b", "UniPCMultistepScheduler"),
        ("wan2.2-i2v", "UniPCMultistepScheduler"),
        ("flux2-klein", "FlowMatchEulerDiscreteScheduler"),
        ("qwen-image", "euler"),
        ("z-image", "euler"),
    ],
)
def test_the_fixtures_are_sampled_as_their_published_models(tiny, name, sampler) -> None:
    """Otherwise the tests would run other code than users do. Only "euler" is pdmd's own sampler."""
    assert load_model(str(tiny(name))).identity["sampler"] == sampler
