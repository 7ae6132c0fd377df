"""Any pipeline is called as its users call it, with the LoRA, scheduler and timesteps that they state."""

import gc
import json
import re
import shutil
import weakref
from pathlib import Path

import diffusers
import numpy as np
import pytest
import torch

from pdmd.errors import UserError
from pdmd.sample import Guided, load_model
from pdmd.sample.foreign import pipeline_loader
from pdmd.teachers import load_teacher
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.foreign_models import write_lora, write_settings
from tests.support.hub import serving

from .conftest import called, largest_gap, result_of

IMAGE = {"height": 32, "width": 32}
PROMPT = "a red fox"


@pytest.fixture(scope="module")
def sd(tmp_path_factory) -> Path:
    folder = stock_pipelines.save(stock_pipelines.sd2, tmp_path_factory.mktemp("foreign") / "sd")
    return write_settings(folder, **IMAGE, steps=3, guidance=2)


@pytest.fixture(scope="module")
def wan(tmp_path_factory) -> Path:
    return tiny_pipelines.wan(tmp_path_factory.mktemp("foreign") / "wan", domain="open", steps=3)


def load(folder: Path):
    return diffusers.DiffusionPipeline.from_pretrained(folder)


def gap(model, reference, seed: int = 3) -> int:
    return int(np.abs(model.generate([PROMPT], [seed])[0].astype(int) - reference(PROMPT, seed)).max())


def wan_call(pipeline, **arguments):
    length = pipeline.tokenizer.model_max_length
    return called(pipeline, **IMAGE, num_frames=5, max_sequence_length=length, guidance_scale=3.0, **arguments)


@pytest.mark.integration
def test_a_lora_at_two_strengths_beside_its_base(sd, bench, tmp_path, capfd):
    pipeline = load(sd)
    lora = write_lora(tmp_path / "fast" / "pytorch_lora_weights.safetensors", pipeline.unet, "unet")
    options = "--lora=fast", "--lora-strength=0.5", "--lora-strength=1", "--steps=2", "--guidance=1", "--with-teacher"
    out = bench("diversity", "--model", sd, *options, "--scheduler=DDIMScheduler")
    said = capfd.readouterr().out
    assert re.search("sd: DDIMScheduler.*; 3 steps, guidance 2", said)
    assert re.search("sd-fast-strength-0.5: DDIMScheduler, 2 steps, no guidance", said)
    assert largest_gap(out / "sd", called(pipeline, **IMAGE, num_inference_steps=3, guidance_scale=2)) <= 1
    assert result_of(out / "sd")["provenance"]["speed"]["network_calls"] == 6
    pipeline.load_lora_weights(lora)
    for strength in 0.5, 1:
        call = {"num_inference_steps": 2, "guidance_scale": 1, "cross_attention_kwargs": {"scale": strength}}
        assert largest_gap(out / f"sd-fast-strength-{strength}", called(pipeline, **IMAGE, **call)) <= 1
    assert "| sd | 6 |" in (out / "report.md").read_text()


def test_each_lora_may_have_its_own_strength(sd, tmp_path):
    pipeline, names, strengths = load(sd), ["speed", "style"], [0.125, 1.0]
    files = [str(write_lora(tmp_path / f"{seed}.safetensors", pipeline.unet, "unet", seed)) for seed in (0, 1)]
    for name, file in zip(names, files, strict=True):
        pipeline.load_lora_weights(file, adapter_name=name)
    pipeline.set_adapters(names, strengths)
    model = load_model(str(write_settings(tmp_path / "both", base=str(sd), lora=files, lora_strength=strengths)))
    assert gap(model, called(pipeline, **IMAGE, num_inference_steps=3, guidance_scale=2)) <= 1
    with pytest.raises(UserError, match=r"1 strength.* for 2 LoRA file"):
        load_model(str(sd), lora=files, lora_strength=[0.5])


@pytest.mark.parametrize("scheduler", [None, "euler"])
def test_the_configuration_beside_an_adapter_belongs_to_the_model(sd, tmp_path, scheduler):
    """Otherwise the samples from before a change of its alpha would be reused."""
    file = write_lora(tmp_path / "adapter" / "adapter_model.safetensors", load(sd).unet, "base_model.model")
    identities = []
    for alpha in 2, 8:
        file.with_name("adapter_config.json").write_text(json.dumps({"r": 2, "lora_alpha": alpha}))
        identities.append(load_model(str(sd), lora=str(file), scheduler=scheduler).identity)
    assert identities[0] != identities[1]


def test_the_negative_prompt_is_recorded_as_a_teachers_is(sd):
    for scheduler in None, "euler":
        assert load_model(str(sd), negative_prompt="blur", scheduler=scheduler).identity["negative_prompt"] == "blur"


def test_a_changed_chat_template_makes_another_model(tmp_path):
    folder = tiny_pipelines.z_image(tmp_path / "z")
    before, template = load_model(str(folder)).identity, folder / "tokenizer" / "chat_template.jinja"
    template.write_text(f"fox {template.read_text()}")
    assert load_model(str(folder)).identity != before


def test_two_experts_take_their_files_in_turn(tmp_path, capfd):
    folder = tiny_pipelines.wan(tmp_path / "wan", domain="open", boundary=0.875)
    pipeline, names = load(folder), ["speed_high", "speed_low", "style-HighNoise", "style-LowNoise"]
    files = [tmp_path / f"{name}.safetensors" for name in names]
    for seed, file in enumerate(files):
        write_lora(file, pipeline.transformer, "transformer", seed)
        pipeline.load_lora_weights(file, adapter_name=f"a{seed}", load_into_transformer_2=seed % 2 == 1)
    pipeline.transformer.set_adapters(["a0", "a2"])
    pipeline.transformer_2.set_adapters(["a1", "a3"])
    model = load_model(str(folder), 3, 3.0, lora=list(map(str, files)))
    assert gap(model, wan_call(pipeline, num_inference_steps=3)) <= 1
    with pytest.raises(UserError, match=r"style-HighNoise.* would go into the transformer for low noise"):
        load_model(str(folder), lora=list(map(str, sorted(files, key=lambda file: "low" in file.name.lower()))))


def test_guidance_that_is_not_the_cards_guidance_scale_is_explained(tmp_path, capfd):
    folder = stock_pipelines.save(stock_pipelines.flux1, tmp_path / "flux")
    load_model(str(folder))
    assert "true_cfg_scale" not in capfd.readouterr().err
    load_model(str(folder), guidance=2.5)
    assert "guidance 2.5 is the pipeline's true_cfg_scale, and doubles the NFE" in capfd.readouterr().err
    load_model(str(tiny_pipelines.z_image(tmp_path / "z")), guidance=4)
    assert "guidance 4 is ZImagePipeline's guidance_scale=3" in capfd.readouterr().err


@pytest.mark.integration
def test_only_one_model_is_in_memory(sd, bench, tmp_path, monkeypatch):
    networks, whole_pipeline = [], pipeline_loader.whole_pipeline

    def read_and_watch(*arguments):
        assert [network for network in networks if network()] == []
        pipeline = whole_pipeline(*arguments)
        networks.append(weakref.ref(pipeline.unet))
        return pipeline

    monkeypatch.setattr(pipeline_loader, "whole_pipeline", read_and_watch)
    folders = [write_settings(tmp_path / f"sd-{steps}", base=str(sd), steps=steps) for steps in (2, 1)]
    gc.disable()  # the benchmark must not wait for the collector
    try:
        bench("diversity", *(f"--model={folder}" for folder in folders))
    finally:
        gc.enable()
    assert len(networks) == 3  # each is checked first, and the first is still there in its turn


def test_a_call_that_changes_the_stated_shift_is_refused(wan, tmp_path):
    """Wan's own loop spaces the steps otherwise than its family."""
    settings = {"base": str(wan), "steps": 4, "shift": 5}
    assert load_model(str(write_settings(tmp_path / "plain", **settings))).identity["shift"] == 5
    with_call = write_settings(tmp_path / "with-call", **settings, call={"max_sequence_length": 16})
    with pytest.raises(UserError, match=r"a shift of 5, which means the timesteps 1000 937\.5 833\.3 625, but"):
        load_model(str(with_call))


def test_another_scheduler_keeps_a_flows_time_shift(wan, tmp_path):
    pipeline = load(wan)
    flow = {"use_flow_sigmas": True, "prediction_type": "flow_prediction"}
    pipeline.scheduler = diffusers.UniPCMultistepScheduler(**flow, flow_shift=3.0)
    model = load_model(str(wan), scheduler="UniPCMultistepScheduler")
    assert gap(model, wan_call(pipeline, num_inference_steps=3)) <= 1

    pipeline.scheduler = diffusers.UniPCMultistepScheduler(**flow, flow_shift=7.0, solver_order=1)
    scheduler = {"_class_name": "UniPCMultistepScheduler", "solver_order": 1}
    shifted = write_settings(tmp_path / "shifted", base=str(wan), scheduler=scheduler, shift=7)
    assert gap(load_model(str(shifted)), wan_call(pipeline, num_inference_steps=3)) <= 1


def test_sigmas_reach_the_scheduler_of_a_pipeline_that_takes_none(wan, tmp_path):
    model = load_model(str(write_settings(tmp_path / "fixed", base=str(wan), steps=2, call={"sigmas": [1.0, 0.5]})))
    model.generate([PROMPT], [0])
    assert model.pipeline.scheduler.timesteps.tolist() == [1000, 500]  # its own shift of 3 does not move them


def test_a_seed_fixes_the_noise_of_a_scheduler_that_gets_no_generator(wan):
    scheduler = {"_class_name": "FlowMatchEulerDiscreteScheduler", "stochastic_sampling": True}
    model, state = load_model(str(wan), scheduler=scheduler), torch.get_rng_state()
    first, other, again = model.generate([PROMPT] * 3, [5, 6, 5])
    assert np.array_equal(first, again)
    assert not np.array_equal(first, other)
    assert torch.equal(state, torch.get_rng_state())


def test_sampling_does_not_seed_other_devices(sd, monkeypatch):
    model, seeded = load_model(str(sd)), []
    monkeypatch.setattr(torch.cuda, "manual_seed_all", seeded.append)
    monkeypatch.setattr(torch.mps, "manual_seed", seeded.append)
    model.generate([PROMPT], [0])
    assert not seeded


def test_the_scheduler_euler_gives_the_teachers_samples(sd):
    model = load_model(str(sd), scheduler="euler")
    assert np.array_equal(model.generate([PROMPT], [0]), Guided(load_teacher(str(sd))).generate([PROMPT], [0]))


@pytest.mark.parametrize("family", ["qwen-image", "z-image"])
def test_a_family_that_keeps_pdmds_steps_has_its_pipelines_samples(family, tmp_path):
    folder = tiny_pipelines.FAMILIES[family](tmp_path / family, domain="open", steps=3)
    model, unchanged = load_model(str(folder)), load_model(str(folder), scheduler="FlowMatchEulerDiscreteScheduler")
    assert isinstance(model, Guided)
    assert gap(model, lambda prompt, seed: unchanged.generate([prompt], [seed])[0]) <= 1


def test_flux2_klein_can_keep_the_noise_of_its_pipeline(tmp_path):
    folder = tiny_pipelines.FAMILIES["flux2-klein"](tmp_path / "klein", steps=3, guidance=2, noise="pipeline")
    assert gap(load_model(str(folder)), called(load(folder), **IMAGE, num_inference_steps=3, guidance_scale=2)) <= 1


def save_modular(folder: Path, to: Path) -> Path:
    pipeline = diffusers.ModularPipeline.from_pretrained(str(folder))
    pipeline.load_components()
    pipeline.save_pretrained(str(to), overwrite_modular_index=True)
    return write_settings(to, **IMAGE, steps=2, guidance=3)


@pytest.mark.integration
def test_a_modular_pipeline_wherever_its_parts_are(tmp_path):
    standard = stock_pipelines.save(stock_pipelines.sdxl, tmp_path / "sdxl")
    folder = save_modular(standard, tmp_path / "modular")
    pipeline = diffusers.ModularPipeline.from_pretrained(str(folder))
    pipeline.load_components()
    pipeline.update_components(guider=diffusers.ClassifierFreeGuidance(guidance_scale=3.0))
    call = IMAGE | {"num_inference_steps": 2, "output_type": "np", "output": "images"}
    expected = 255 * pipeline(prompt=PROMPT, generator=torch.Generator().manual_seed(3), **call)
    model = load_model(str(folder))
    assert gap(model, lambda *_: expected.round()) <= 1
    assert model.network_calls == 4

    index = json.loads((folder / "modular_model_index.json").read_text())
    index["unet"][2]["pretrained_model_name_or_path"] = "someone/sdxl"
    (folder / "modular_model_index.json").write_text(json.dumps(index))
    shutil.rmtree(folder / "unet")
    with serving(tmp_path / "hub") as hub:
        hub.publish("someone/sdxl", standard)
        assert gap(load_model(str(folder)), lambda *_: expected.round()) <= 1
        assert not [request for request in hub.requests if "vae/diffusion" in request]
    with pytest.raises(UserError, match="modular pipeline, which cannot be a teacher"):
        load_teacher(str(folder))


@pytest.mark.integration
def test_a_lora_from_the_hub_is_found_in_the_cache_later(sd, tmp_path):
    lora = write_lora(tmp_path / "repository" / "v2" / "style.safetensors", load(sd).unet, "unet")
    expected = load_model(str(sd), lora=str(lora)).generate([PROMPT], [0])
    with serving(tmp_path / "hub") as hub:
        commit = hub.publish("someone/loras", tmp_path / "repository")
        for name in "someone/loras", f"someone/loras@{commit}/v2/style.safetensors":
            assert np.array_equal(load_model(str(sd), lora=name).generate([PROMPT], [0]), expected)
        with pytest.raises(UserError, match=r"cannot get v3/style\.safetensors of someone/loras"):
            load_model(str(sd), lora="someone/loras/v3/style.safetensors")
        hub.faults[""] = 503
        model = load_model(str(sd), lora="someone/loras/v2/style.safetensors")
        assert np.array_equal(model.generate([PROMPT], [0]), expected)


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"scheduler": "LCMSchedular"}, "did you mean 'LCMScheduler'?"),
        ({"scheduler": {"_class_name": "DDIMScheduler", "clip_sampel": False}}, "did you mean 'clip_sample'?"),
        ({"scheduler": {"steps_offset": 1}}, "the scheduler lacks its name"),
        ({"scheduler": "FlowMatchEulerDiscreteScheduler"}, "it is not a flow model"),
        ({"scheduler": "LCMScheduler", "timesteps": [999, 499], "steps": 4}, "has 2 timesteps, but takes 4 steps"),
        ({"scheduler": "euler", "timesteps": [999]}, "which the scheduler euler does not take"),
        ({"lora": "gone.safetensors"}, "there is no LoRA"),
        ({"lora_strength": 0.5}, "has a LoRA strength, but no LoRA"),
        ({"lora": "gone.safetensors", "lora_strength": [0.5, 1000]}, "lora_strength[1] = 1000 is out of range"),
        ({"lora_strenght": 0.5}, "did you mean 'lora_strength'?"),
        ({"frames": 9}, "makes single images"),
    ],
)
def test_a_mistake_in_the_settings_is_named(sd, refused, tmp_path, keys, message):
    folder = write_settings(tmp_path / "fast", base=str(sd), **keys)
    assert message in refused("sample", folder, "--prompt", PROMPT)


def test_training_names_the_keys_that_only_sampling_follows(sd, tmp_path, capfd):
    lora = write_lora(tmp_path / "fast.safetensors", load(sd).unet, "unet")
    with pytest.raises(UserError, match="--set teacher_lora=FILE"):
        load_teacher(str(write_settings(tmp_path / "a", base=str(sd), lora=str(lora))))
    load_teacher(str(write_settings(tmp_path / "b", base=str(sd), scheduler="LCMScheduler")), check_parity=False)
    assert "without the scheduler of its pdmd.json" in capfd.readouterr().err


def test_a_name_that_promises_few_steps_asks_for_them(sd, tmp_path, capfd):
    folder = write_settings(shutil.copytree(sd, tmp_path / "my-turbo"), **IMAGE, negative_prompt=None)
    with pytest.raises(UserError, match="seems to be made for few steps; state its --steps and --guidance"):
        load_model(str(folder))
    with pytest.raises(UserError, match="leave out the negative prompt, or set a guidance above 1"):
        load_model(str(folder), steps=2, guidance=0, negative_prompt="blurry")
    load_model(str(folder), steps=2, guidance=0)
    assert "warning" not in capfd.readouterr().err
