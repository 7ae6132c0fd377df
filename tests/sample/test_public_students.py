"""A tiny copy of each public student, served under its own name, gives the samples of its makers' instructions."""

import math
from itertools import pairwise
from pathlib import Path

import diffusers
import numpy as np
import pytest
import torch

from pdmd.sample import load_model
from pdmd.teachers.sources.lora_files import short_name
from pdmd.teachers.sources.public_students import (
    PUBLIC_STUDENTS,
    SDXL,
    needs_few_steps,
    recognise_public_student,
    student_of,
)
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.foreign_models import tiny_wan, write_lora, write_settings
from tests.support.hub import serving

from .conftest import Reference, called, largest_gap, result_of

pytestmark = pytest.mark.integration

IMAGE, CLIP = {"height": 32, "width": 32}, {"height": 32, "width": 32, "num_frames": 5}
WAN = "Wan-AI/Wan2.2-T2V-A14B-Diffusers"


@pytest.fixture
def hub(tmp_path):
    with serving(tmp_path / "hub") as hub:
        yield hub


def load(folder: Path):
    return diffusers.DiffusionPipeline.from_pretrained(folder)


def saved(builder, folder: Path, **settings: object) -> Path:
    """A tiny pipeline whose pdmd.json has only these settings."""
    return write_settings(stock_pipelines.save(builder, folder), **settings)


def check(result: Path, reference: Reference, calls: int) -> None:
    assert largest_gap(result, reference) <= 1
    assert result_of(result)["provenance"]["speed"]["network_calls"] == calls


def wan_pixels(pipeline, latents: torch.Tensor) -> np.ndarray:
    config = pipeline.vae.config
    mean, std = (torch.tensor(values).view(1, -1, 1, 1, 1) for values in (config.latents_mean, config.latents_std))
    frames = pipeline.vae.decode(latents * std + mean).sample[0].clamp(-1, 1)
    return ((frames + 1) * 127.5).round().byte().permute(1, 2, 3, 0).numpy()


def wan_text(pipeline, prompt: str) -> torch.Tensor:
    length = pipeline.tokenizer.model_max_length
    return pipeline.encode_prompt(prompt, do_classifier_free_guidance=False, max_sequence_length=length)[0]


def test_wan_lightning_and_its_base(hub, bench, tmp_path):
    base = tiny_wan(tmp_path / "wan", boundary=0.875, guidance=[4.0, 3.0])
    pipeline, folder = load(base), tmp_path / "lightning" / "Wan2.2-T2V-A14B-4steps-lora-250928"
    high = write_lora(folder / "high_noise_model.safetensors", pipeline.transformer, "transformer", seed=0)
    low = write_lora(folder / "low_noise_model.safetensors", pipeline.transformer_2, "transformer", seed=1)
    hub.publish(WAN, base), hub.publish("lightx2v/Wan2.2-Lightning", folder.parent)
    out = bench("motion", "--model=lightx2v/Wan2.2-Lightning", "--with-teacher")

    length = {"max_sequence_length": pipeline.tokenizer.model_max_length}
    guided = called(pipeline, **CLIP, **length, num_inference_steps=6, guidance_scale=4.0, guidance_scale_2=3.0)
    check(out / "Wan2.2-T2V-A14B-Diffusers", guided, calls=12)
    pipeline.load_lora_weights(high, adapter_name="high")
    pipeline.load_lora_weights(low, adapter_name="low", load_into_transformer_2=True)

    @torch.no_grad()
    def lightning(prompt: str, seed: int) -> np.ndarray:
        x, text = torch.randn(1, 4, 2, 4, 4, generator=torch.Generator().manual_seed(seed)), wan_text(pipeline, prompt)
        timesteps = [1000.0, 937.5, 2500 / 3, 625.0, 0.0]
        for t, following in pairwise(timesteps):
            expert = pipeline.transformer if t >= 875 else pipeline.transformer_2
            x = x + (following - t) / 1000 * expert(x, torch.tensor([t]), text).sample
        return wan_pixels(pipeline, x)

    check(out / "Wan2.2-Lightning", lightning, calls=4)


@pytest.mark.parametrize("steps", [4, 8])
def test_qwen_image_lightning(hub, bench, tmp_path, steps):
    base = tiny_pipelines.qwen_image(tmp_path / "qwen", domain="open")
    pipeline, name = load(base), f"Qwen-Image-Lightning-{steps}steps-V2.0-bf16"
    file = write_lora(tmp_path / "lightning" / f"{name}.safetensors", pipeline.transformer, "transformer")
    hub.publish("Qwen/Qwen-Image", base), hub.publish("lightx2v/Qwen-Image-Lightning", file.parent)
    if steps == 4:
        result = bench("diversity", "--model=lightx2v/Qwen-Image-Lightning") / "Qwen-Image-Lightning"
    else:
        lora = f"lightx2v/Qwen-Image-Lightning/{file.name}"
        result = bench("diversity", "--model=Qwen/Qwen-Image", "--lora", lora) / f"Qwen-Image-{name}"

    shifts = {"base_shift": math.log(3), "max_shift": math.log(3), "max_image_seq_len": 8192}
    pipeline.scheduler = diffusers.FlowMatchEulerDiscreteScheduler(use_dynamic_shifting=True, **shifts)
    pipeline.load_lora_weights(file)
    make = called(pipeline, **IMAGE, num_inference_steps=steps, true_cfg_scale=1.0, negative_prompt=" ")
    check(result, lambda prompt, seed: make(f"{prompt}, Ultra HD, 4K, cinematic composition.", seed), calls=steps)


@pytest.mark.parametrize(
    ("hub_id", "file", "call"),
    [
        ("latent-consistency/lcm-lora-sdxl", "pytorch_lora_weights", {"guidance_scale": 1.0}),
        ("tianweiy/DMD2", "dmd2_sdxl_4step_lora_fp16", {"guidance_scale": 0, "timesteps": [999, 749, 499, 249]}),
    ],
)
def test_the_loras_for_sdxl(hub, bench, tmp_path, hub_id, file, call):
    base = saved(stock_pipelines.sdxl, tmp_path / "sdxl", **IMAGE, steps=30, guidance=7)
    pipeline = load(base)
    lora = write_lora(tmp_path / "lora" / f"{file}.safetensors", pipeline.unet, "unet")
    hub.publish(SDXL, base), hub.publish(hub_id, lora.parent)
    result = bench("diversity", "--model", hub_id) / Path(hub_id).name

    pipeline.load_lora_weights(lora)
    pipeline.scheduler = diffusers.LCMScheduler.from_config(pipeline.scheduler.config)
    check(result, called(pipeline, **IMAGE, num_inference_steps=4, **call), calls=4)
    assert pipeline.scheduler.timesteps.tolist() == call.get("timesteps", [999, 759, 499, 259])


@pytest.mark.parametrize("steps", [1, 4])
def test_sdxl_turbo(hub, bench, tmp_path, steps):
    def turbo():
        pipeline, _ = stock_pipelines.sdxl()
        options = stock_pipelines.SD_BETAS | {"timestep_spacing": "trailing"}
        pipeline.scheduler = diffusers.EulerAncestralDiscreteScheduler(**options)
        return pipeline, {}

    folder = saved(turbo, tmp_path / "turbo", **IMAGE)
    hub.publish("stabilityai/sdxl-turbo", folder)
    result = bench("diversity", "--model=stabilityai/sdxl-turbo", *["--steps=4"] * (steps == 4)) / "sdxl-turbo"
    check(result, called(load(folder), **IMAGE, num_inference_steps=steps, guidance_scale=0.0), calls=steps)


def test_flux_schnell(hub, bench, tmp_path):
    folder = saved(stock_pipelines.flux1, tmp_path / "flux", **IMAGE, noise="pipeline")
    hub.publish("black-forest-labs/FLUX.1-schnell", folder)
    result = bench("diversity", "--model=black-forest-labs/FLUX.1-schnell") / "FLUX.1-schnell"
    call = {"num_inference_steps": 4, "guidance_scale": 0.0, "max_sequence_length": 256}
    check(result, called(load(folder), **IMAGE, **call), calls=4)


def test_z_image_turbo(hub, bench, tmp_path):
    folder = write_settings(tiny_pipelines.z_image(tmp_path / "z"), **IMAGE)
    hub.publish("Tongyi-MAI/Z-Image-Turbo", folder)
    result = bench("diversity", "--model=Tongyi-MAI/Z-Image-Turbo") / "Z-Image-Turbo"
    check(result, called(load(folder), **IMAGE, num_inference_steps=8, guidance_scale=0.0), calls=8)


def test_fastwan(hub, bench, tmp_path):
    folder = tiny_wan(tmp_path / "wan")
    pipeline, hub_id = load(folder), "FastVideo/FastWan2.2-TI2V-5B-FullAttn-Diffusers"
    index = folder / "model_index.json"
    index.write_text(index.read_text().replace("WanPipeline", "WanDMDPipeline"))
    hub.publish(hub_id, write_settings(folder, **IMAGE, frames=5))
    result = bench("motion", "--model", hub_id) / Path(hub_id).name

    @torch.no_grad()
    def fastvideo(prompt: str, seed: int) -> np.ndarray:
        rng, text = torch.Generator().manual_seed(seed), wan_text(pipeline, prompt)
        x0 = torch.zeros(1, 4, 2, 4, 4)
        for t, unshifted in (1000, 1.0), (757, 0.28), (522, 0.12):
            sigma = 8 * unshifted / (1 + 7 * unshifted)
            eps = torch.randn(1, 2, 4, 4, 4, generator=rng).permute(0, 2, 1, 3, 4)  # it keeps frames before channels
            x = (1 - sigma) * x0 + sigma * eps
            x0 = x - sigma * pipeline.transformer(x, torch.tensor([t]), text).sample
        return wan_pixels(pipeline, x0)

    check(result, fastvideo, calls=3)


def test_sana_sprint(hub, bench, tmp_path):
    folder = stock_pipelines.save(stock_pipelines.sana_sprint, tmp_path / "sana")
    hub_id = "Efficient-Large-Model/Sana_Sprint_1.6B_1024px_diffusers"
    hub.publish(hub_id, folder)
    out, name = bench("diversity", "--model", hub_id, "--steps=4", "--steps=2"), Path(hub_id).name
    small = IMAGE | stock_pipelines.SHORT_PROMPTS | {"use_resolution_binning": False}
    check(out / f"{name}-2-steps", called(load(folder), **small), calls=2)
    four_steps = called(load(folder), **small, num_inference_steps=4, intermediate_timesteps=None)
    check(out / f"{name}-4-steps", four_steps, calls=4)


def test_what_the_user_states_replaces_the_makers_settings(tmp_path):
    base = saved(stock_pipelines.sdxl, tmp_path / "sdxl", **IMAGE)
    lora = write_lora(tmp_path / "dmd2_sdxl_4step_lora.safetensors", load(base).unet, "unet")
    assert load_model(str(base), lora=str(lora)).identity["timesteps"] == [999, 749, 499, 249]
    fewer = load_model(str(base), steps=2, guidance=1.5, lora=str(lora))
    assert fewer.sampling.startswith("LCMScheduler (official settings); 2 steps, guidance 1.5")
    assert "timesteps" not in fewer.identity
    one_step = write_settings(tmp_path / "one", base="../sdxl", lora=f"../{lora.name}", timesteps=[399])
    settings = load_model(str(one_step)).settings
    assert (settings.sampler, settings.steps, settings.guidance) == ("LCMScheduler", 1, 0)


def test_files_in_the_hubs_cache_are_known_by_their_repository():
    lora = "hub/models--latent-consistency--lcm-lora-sdxl/snapshots/0a1b/pytorch_lora_weights.safetensors"
    assert recognise_public_student("sdxl", "", [lora]).settings["scheduler"] == "LCMScheduler"
    assert short_name(lora) == "lcm-lora-sdxl"
    assert recognise_public_student("hub/models--stabilityai--sdxl-turbo/snapshots/0a1b", "", []).settings["steps"] == 1
    assert needs_few_steps("hub/models--somebody--dream-lightning/snapshots/0a1b")


def test_one_table_knows_each_student_and_its_base():
    """The advice before a run, and the warning against a teacher that is distilled already, both read it."""
    names = [name for student in PUBLIC_STUDENTS for name in student.loras or [student.hub_id]]
    assert [name for name in names if not needs_few_steps(name)] == []
    assert student_of(WAN).as_options == "lightx2v/Wan2.2-Lightning"
    of_images = student_of("Wan-AI/Wan2.2-I2V-A14B-Diffusers").as_options.split()
    assert [word.count("I2V") for word in of_images] == [0, 1, 0, 1, 0, 1]


def test_the_manual_lists_each_public_student():
    manual = (Path(__file__).parents[2] / "docs" / "models.md").read_text(encoding="utf-8")
    assert [student.hub_id for student in PUBLIC_STUDENTS if student.hub_id not in manual] == []


def test_a_folder_of_modelscope_is_recognised() -> None:
    assert recognise_public_student("hub/black-forest-labs/FLUX___1-schnell", "", []).settings["steps"] == 4
