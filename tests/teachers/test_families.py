"""Every family on the real classes at tiny sizes: like the stock pipeline, through training, and back.

To test a new family, add a tiny model to FAMILIES in tests/support/tiny_pipelines.py, and its pipeline's guidance to
STOCK. Give the model an Euler scheduler. If it packs its latents, extend `stock_noise` too.
"""

import json
import re
import shutil
from collections.abc import Iterable
from functools import partial
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from diffusers import DiffusionPipeline, FlowMatchEulerDiscreteScheduler, UniPCMultistepScheduler
from PIL import Image

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.flow import time_grid
from pdmd.media import read_video
from pdmd.run import Run
from pdmd.sample import Guided, load_model, noise
from pdmd.teachers import Compute
from pdmd.teachers.families import FAMILIES
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.task import teacher_of
from tests.support import tiny_pipelines
from tests.support.new_families import documented_ltx
from tests.support.trainers import trainer_at

PROMPTS = ["a red circle", "two small blue squares moving left"]
IMAGES = tiny_pipelines.images(PROMPTS)
STEPS = 5
#: A short prompt, and one that is cut at the 16 tokens that the tiny text encoders read.
SHORT_AND_LONG = [PROMPTS[0], " and ".join([PROMPTS[1], "a large green cross on sand"] * 2)]
#: The arguments with which each stock pipeline guides as the tiny model's pdmd.json says.
STOCK: dict[str, dict[str, object]] = {
    "wan2.1": {"guidance_scale": 3.0},
    "wan2.2": {"guidance_scale": 4.0, "guidance_scale_2": 2.0},
    "wan2.2-5b": {"guidance_scale": 3.0},
    "wan2.2-5b-i2v": {"guidance_scale": 3.0},
    "wan2.2-i2v": {"guidance_scale": 4.0, "guidance_scale_2": 2.0},
    "qwen-image": {"true_cfg_scale": 4.0, "negative_prompt": " "},
    "z-image": {"guidance_scale": 3.0},  # one less than guidance
    "flux2-klein": {"guidance_scale": 4.0},
}


def stock_pipeline(folder: Path) -> DiffusionPipeline:
    """The pipeline as diffusers loads it. Wan's own scheduler is UniPC, so Wan gets Euler steps of the same shift."""
    pipeline = DiffusionPipeline.from_pretrained(folder)
    pipeline.set_progress_bar_config(disable=True)
    if isinstance(pipeline.scheduler, UniPCMultistepScheduler):
        euler = FlowMatchEulerDiscreteScheduler(shift=pipeline.scheduler.config.flow_shift)
        set_timesteps = euler.set_timesteps
        euler.set_timesteps = lambda steps, device: set_timesteps(sigmas=np.linspace(1, 1 / steps, steps))
        pipeline.scheduler = euler
    return pipeline


def stock_sample(
    pipeline: DiffusionPipeline, name: str, row: int, z: torch.Tensor, output_type: str, **arguments: object
) -> torch.Tensor:
    """What a stock pipeline makes of one of SHORT_AND_LONG. It gets one at a time, as Wan takes only one image."""
    arguments = tiny_pipelines.size_of(name) | STOCK[name] | arguments
    if name.startswith("wan"):
        arguments["num_frames"] = 5
    if name.endswith("i2v"):
        # The 5B's samples are wider than the images. pdmd crops those, where the pipeline would stretch them.
        arguments["image"] = Image.fromarray(IMAGES[row][5:35] if "5b" in name else IMAGES[row])
    return pipeline(
        prompt=SHORT_AND_LONG[row], latents=z[row : row + 1].clone(), num_inference_steps=STEPS,
        max_sequence_length=16, output_type=output_type, **arguments,
    )[0]  # fmt: skip


@pytest.mark.parametrize("name", STOCK)
def test_guided_samples_equal_the_stock_pipelines(name, tiny):
    """In latents and in pixels, at a size that is not square, for prompts of different lengths in one batch. Wan2.2's
    steps lie on both sides of its boundary."""
    teacher, pipeline = load_teacher(str(tiny(name))), stock_pipeline(tiny(name))
    z = tiny_pipelines.stock_noise(teacher, noise(teacher, [3, 4], teacher.frames))
    latents = Guided(teacher, STEPS).latents(SHORT_AND_LONG, [3, 4], None, IMAGES)
    expected = torch.cat([stock_sample(pipeline, name, row, z, "latent") for row in (0, 1)])
    torch.testing.assert_close(tiny_pipelines.stock_latents(teacher, latents), expected, rtol=0, atol=1e-4)

    pixels = teacher.decode(latents)
    assert pixels.shape == (2, teacher.frames, *tiny_pipelines.size_of(name).values(), 3)
    expected_pixels = 255 * stock_sample(pipeline, name, 1, z, "np").reshape(pixels[1].shape)
    assert np.abs(pixels[1] - expected_pixels).max() < 0.55  # rounded to the nearest level


@pytest.mark.parametrize("name", ["wan2.1", "wan2.2-i2v", "z-image"])
def test_a_new_negative_prompt_guides_as_in_the_stock_pipeline(name, tiny):
    """The teacher has already encoded its first negative prompt, and must not go on using that."""
    teacher = load_teacher(str(tiny(name)))
    z = tiny_pipelines.stock_noise(teacher, noise(teacher, [3], teacher.frames))
    Guided(teacher, 1).latents(PROMPTS[:1], [3], None, IMAGES[:1])
    teacher.set_negative_prompt("a large green cross")
    latents = Guided(teacher, STEPS).latents(PROMPTS[:1], [3], None, IMAGES[:1])
    expected = stock_sample(stock_pipeline(tiny(name)), name, 0, z, "latent", negative_prompt="a large green cross")
    torch.testing.assert_close(tiny_pipelines.stock_latents(teacher, latents), expected, rtol=0, atol=1e-4)


def test_the_example_in_the_manual_is_a_whole_family(tmp_path, monkeypatch):
    monkeypatch.setitem(FAMILIES, "LTXPipeline", documented_ltx())
    folder = tiny_pipelines.ltx(tmp_path / "ltx")
    model = load_model(str(folder), steps=3)
    pipeline, z = DiffusionPipeline.from_pretrained(folder), noise(model.teacher, [3, 4], 9)
    pipeline.set_progress_bar_config(disable=True)
    packed = pipeline(
        prompt=list(PROMPTS), height=64, width=96, num_frames=9, frame_rate=8, latents=z.flatten(2).transpose(1, 2),
        output_type="latent", num_inference_steps=3, max_sequence_length=16,
    ).frames  # fmt: skip
    expected = packed.transpose(1, 2).unflatten(2, z.shape[2:])
    torch.testing.assert_close(model.latents(PROMPTS, [3, 4]), expected, rtol=0, atol=1e-4)
    assert model.generate(PROMPTS[:1], [0]).shape == (1, 9, 64, 96, 3)


#: The third of four phases spans the boundary of the tiny Wan2.2.
FOUR_PHASES = ("phases=4", "student_experts=false")
METHODS = [("dmd", ()), ("few-step", ()), ("sgts", ()), ("tdm", ()), ("trajectory", ()), ("phased", FOUR_PHASES)]
TRAINED = [
    *((name, "phased", ()) for name in ("wan2.2", "wan2.2-i2v", "qwen-image")),
    *(pytest.param(name, *method, marks=pytest.mark.slow) for name in tiny_pipelines.FAMILIES for method in METHODS),
]


@pytest.mark.parametrize(("name", "method", "overrides"), TRAINED, ids=lambda value: "".join(value))
@pytest.mark.long
def test_a_family_trains_samples_exports_and_reloads(tiny, tmp_path, name, method, overrides):
    """Clips and, in turn, single frames."""
    steps = 4 if overrides else 2
    short = (f"generator_steps={steps}", "batch=2", "fits=1", "pool=2", "prompt_count=4", "probe_every=0", "lr=1e-3")
    settings = (*tiny_pipelines.EXACT, *short, "student=full", "image_every=2", *overrides)
    run = Run.create(tmp_path / "run", make_config(method, str(tiny(name)), None, settings))
    task = prepare(run.config)
    start = trainer_at(task.teacher, run.config)
    last = {}

    def report(step: int, total: int, stage: int, row: dict) -> None:
        last.update(row)

    train(run, task, False, Reporter(report))
    assert all(np.isfinite(value) for value in last.values())
    model = load_model(str(run.folder))
    assert len(model.experts) == max(run.config.plan().experts) + 1
    for old, new in zip(start.experts, model.experts, strict=True):
        assert not same(old, new)
    latents = model.latents(PROMPTS, [0, 1], None, IMAGES)
    assert torch.isfinite(latents).all()
    exported = load_model(str(export(str(run.folder), tmp_path / "exported")))
    torch.testing.assert_close(exported.latents(PROMPTS, [0, 1], None, IMAGES), latents, rtol=0, atol=1e-4)
    for frames in {model.frames} if model.first_frames else {1, model.frames}:
        assert model.generate(PROMPTS[:1], [0], frames, IMAGES[:1]).shape == (1, frames, 32, 48, 3)


def test_each_sample_goes_to_its_own_expert(tiny):
    """A batch on both sides of the boundary is what its samples are one by one, and what the stock rule says."""
    teacher = load_teacher(str(tiny("wan2.2")))
    x, t = noise(teacher, range(4), 5), torch.tensor([0.81, 0.2, 0.8, 0.79])
    cond = teacher.encode([*PROMPTS, "a cross", "a ring"])
    together = teacher.guided(x, t, cond)
    nets = (teacher.pipeline.transformer, teacher.pipeline.transformer_2)
    for i, expert in enumerate((0, 1, 0, 1)):
        one = slice(i, i + 1)
        v_cond, v_uncond = (
            teacher.velocity(nets[expert], x[one], t[one], c) for c in (cond[one], teacher.encode([""]))
        )
        expected = v_uncond + (4.0, 2.0)[expert] * (v_cond - v_uncond)
        torch.testing.assert_close(together[one], expected, rtol=0, atol=1e-5)


def same(a: torch.nn.Module, b: torch.nn.Module) -> bool:
    return all(torch.equal(p, q) for p, q in zip(a.parameters(), b.parameters(), strict=True))


BOTH = ["high", "low"]
#: method, overrides -> the teacher's expert that each phase's expert starts as; those that the critic starts as; and
#: that of a critic with one network. The boundary is 0.8.
BEGINNINGS = [
    ("phased", ("shift=5",), ["high", "low"], [["high"], BOTH], ["high", "low"]),  # phases (0.83, 1] and (0, 0.83]
    ("phased", ("shift=1",), ["high", "low"], [BOTH, BOTH], ["low", "low"]),  # phases (0.5, 1] and (0, 0.5]
    ("dmd", (), ["high"], [BOTH], ["low"]),  # its one step is at t = 1; the critic trains on (0, 1)
]


@pytest.mark.parametrize(("method", "overrides", "experts", "fakes", "alone"), BEGINNINGS)
def test_experts_and_critic_start_from_the_experts_that_own_their_levels(
    tiny, method, overrides, experts, fakes, alone
):
    folder = str(tiny("wan2.2"))
    teacher = load_teacher(folder)
    nets = {"high": teacher.pipeline.transformer, "low": teacher.pipeline.transformer_2}

    def names(made: Iterable[torch.nn.Module]) -> list[str]:
        return [name for net in made for name, theirs in nets.items() if same(net, theirs)]

    for one, wanted in (False, fakes), (True, [[name] for name in alone]):
        settings = (*overrides, "student=full", "fake=full", f"fake_experts={str(not one).lower()}")
        config = make_config(method, folder, None, settings)
        made = trainer_at(teacher, config).experts
        assert names(made) == experts
        for stage, fake in enumerate(wanted):
            net = trainer_at(teacher, config, stage).critic.net
            assert names(net.values() if isinstance(net, torch.nn.ModuleDict) else [net]) == fake


def test_the_adapters_of_narrow_networks_learn_faster_in_one_critic_or_two(tiny):
    folder = str(tiny("wan2.2"))
    teacher, rates = load_teacher(folder), []
    for two in "false", "true":
        config = make_config("phased", folder, None, (f"fake_experts={two}", "fake_lr=1e-4", "lr_width=96"))
        fake = trainer_at(teacher, config, 1).critic
        assert isinstance(fake.net, torch.nn.ModuleDict) == (two == "true")
        rates.append(fake.optimizer.param_groups[0]["lr"])
    assert rates == pytest.approx([1e-4 * (96 / 24) ** 0.5] * 2)


def test_the_weights_of_guidance_can_be_set_for_each_expert(tiny):
    two = str(tiny("wan2.2"))
    assert load_teacher(two, make_config(None, two, None, ("guidance=6.0",)).guidance_weights).guidance_by_expert == [
        6.0,
        6.0,
    ]
    config = make_config(None, two, None, ("guidance=6.0", "guidance_2=5.0"))
    assert load_teacher(two, config.guidance_weights).guidance_by_expert == [6.0, 5.0]
    with pytest.raises(UserError, match="takes 1 guidance weight, got 2"):
        load_teacher(str(tiny("wan2.1")), config.guidance_weights)
    with pytest.raises(UserError, match="set guidance as well"):
        _ = make_config(None, two, None, ("guidance_2=5.0",)).guidance_weights


@pytest.mark.integration
@pytest.mark.parametrize("name", ["wan2.1", "qwen-image"])
def test_guidance_steers_away_from_the_negative_prompt(tiny, tmp_path, name):
    """From that of the folder's pdmd.json, or of the run; the family's own is no other model."""
    load = partial(load_model, str(tiny(name)), steps=2, scheduler="euler")
    plain = load()
    own = plain.teacher.settings.negative_prompt
    assert load(negative_prompt=own).identity == plain.identity
    other = load(negative_prompt="a cross")
    away = other.latents(PROMPTS, [0, 1], None)
    assert not torch.equal(away, plain.latents(PROMPTS, [0, 1], None))
    assert other.identity == plain.identity | {"negative_prompt": "a cross"}
    copy = Path(shutil.copytree(tiny(name), tmp_path / "copy"))
    settings = json.loads((copy / "pdmd.json").read_text())
    (copy / "pdmd.json").write_text(json.dumps(settings | {"negative_prompt": "a cross"}))
    config = make_config(None, str(tiny(name)), None, ("negative_prompt=a cross", f"embeddings={tmp_path / 'kept'}"))
    for teacher in (load_teacher(str(copy)), teacher_of(config, Compute())):
        torch.testing.assert_close(Guided(teacher, steps=2).latents(PROMPTS, [0, 1], None), away)
    with pytest.raises(UserError, match="takes no negative prompt"):
        load_teacher("mixture", negative_prompt="a cross")


@pytest.mark.parametrize("name", ["wan2.2-i2v", "qwen-image"])
def test_embeddings_are_cached_and_the_text_encoder_leaves_memory(tiny, tmp_path, monkeypatch, name):
    """Same conditions; a second teacher needs no encoder; a damaged file is made anew; the student has it all."""
    folder = str(tiny(name))
    whole, teacher = load_teacher(folder), load_teacher(folder, None, tmp_path / "kept")
    x, t = noise(whole, [0, 1], whole.frames), torch.tensor([0.9, 0.4])
    expected = whole.guided(x, t, whole.encode(PROMPTS, IMAGES))
    torch.testing.assert_close(teacher.guided(x, t, teacher.encode(PROMPTS, IMAGES)), expected, rtol=0, atol=1e-5)
    assert teacher.pipeline.text_encoder is None
    frames = len(PROMPTS) if teacher.first_frames else 0
    assert len([*(tmp_path / "kept").iterdir()]) == len(PROMPTS) + 1 + frames  # 1: the negative prompt
    teacher.embeddings.path(PROMPTS[0]).write_bytes(b"damaged")
    calls = []
    embed = type(whole).embed
    monkeypatch.setattr(type(whole), "embed", lambda self, prompts: calls.append(prompts) or embed(self, prompts))
    again = load_teacher(folder, None, tmp_path / "kept")
    torch.testing.assert_close(again.guided(x, t, again.encode(PROMPTS, IMAGES)), expected, rtol=0, atol=1e-5)
    assert len(calls) == 1
    save_student(again, [again.network()], (1.0, 0.0), (0,), tmp_path / "student")
    assert load_teacher(str(tmp_path / "student")).pipeline.text_encoder is not None


def test_a_published_wans_shift_is_its_unipc_schedulers(tiny, tmp_path):
    """Wan's own folders have no Euler scheduler: its shift is UniPC's `flow_shift`."""
    folder = edited(tiny("wan2.1"), tmp_path / "unipc", scheduler=["diffusers", "UniPCMultistepScheduler"])
    (folder / "scheduler" / "scheduler_config.json").unlink()
    unipc = UniPCMultistepScheduler(prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=5.0)
    unipc.save_pretrained(folder / "scheduler")
    teacher = load_teacher(str(folder))
    assert type(teacher.pipeline.scheduler) is UniPCMultistepScheduler
    assert (teacher.shift, load_teacher(str(tiny("wan2.1"))).shift) == (5.0, 3.0)
    assert teacher.grid(4) == pytest.approx(time_grid(4, 5.0))


def edited(folder: Path, to: Path, name: str = "model_index.json", **values: object) -> Path:
    """A folder whose file `name` has other values in it; the weights are links."""
    for path in folder.rglob("*"):
        if path.is_file():
            (to / path.relative_to(folder)).parent.mkdir(parents=True, exist_ok=True)
            (to / path.relative_to(folder)).symlink_to(path)
    content = json.loads((folder / name).read_text()) | values
    (to / name).unlink()
    (to / name).write_text(json.dumps({k: v for k, v in content.items() if v is not None}))
    return to


INDEX, OWN = "model_index.json", "pdmd.json"
BAD = {
    "family": ("wan2.1", INDEX, {"_class_name": "OwnPipeline"}, "OwnPipeline, which the installed diffusers does not"),
    "no class": ("wan2.1", INDEX, {"_class_name": None}, "names no pipeline class"),
    "setting": ("wan2.1", OWN, {"hight": 32}, "unknown key 'hight'; did you mean 'height'"),
    "kind": ("wan2.1", OWN, {"frames": "five"}, "frames = 'five' is not a whole number"),
    "size": ("wan2.1", OWN, {"height": 40}, "40 x 48 pixels are not multiples of 16"),
    "image size": ("qwen-image", OWN, {"width": 24}, "32 x 24 pixels are not multiples of 16"),
}


@pytest.mark.parametrize("case", BAD)
def test_a_folder_that_does_not_fit_is_one_line(case, tiny, tmp_path, refused):
    name, file, values, message = BAD[case]
    assert re.search(message, refused("train", "--teacher", edited(tiny(name), tmp_path / "odd", file, **values)))


def test_a_student_of_a_family_to_come_asks_for_an_upgrade(tiny, tmp_path):
    folder = edited(tiny("wan2.1"), tmp_path / "new", _class_name="NewPipeline")
    StudentFile([1.0, 0.0], [0], {}, pdmd="99.0").write(folder)
    with pytest.raises(UserError, match="made by a newer pdmd; upgrade pdmd"):
        load_model(str(folder))


def test_a_missing_or_damaged_part_is_one_line(tiny, tmp_path, refused):
    odd = shutil.copytree(tiny("wan2.1"), tmp_path / "odd")
    file = next((odd / "transformer").glob("*.safetensors"))
    file.write_bytes(file.read_bytes()[:500])
    assert "cannot load" in refused("train", "--teacher", odd)
    shutil.rmtree(odd / "vae")
    assert "lacks vae, which its model_index.json names" in refused("train", "--teacher", odd)


#: Builder, its arguments, what is said.
ODD = [
    (tiny_pipelines.wan, {"channels": 8}, "autoencoder has 4 latent channels, the transformer takes 8"),
    (tiny_pipelines.z_image, {"channels": 8}, "autoencoder has 4 latent channels, the transformer takes 8"),
    (tiny_pipelines.flux2_klein, {"channels": 32}, "autoencoder has 4 latent channels, the transformer takes 8"),
    (tiny_pipelines.qwen_image, {"z_dim": 8}, "autoencoder has 8 latent channels, the transformer takes 4"),
    (tiny_pipelines.qwen_image, {"out_channels": 8}, "the transformer makes 8"),
    (tiny_pipelines.qwen_image, {"guidance_embeds": True}, "guidance as an input"),
]


@pytest.mark.parametrize(("build", "config", "message"), ODD)
def test_parts_of_different_models_are_refused(tmp_path, build, config, message):
    with pytest.raises(UserError, match=message):
        load_teacher(str(build(tmp_path / "odd", **config)))


@pytest.mark.parametrize(
    ("part", "config", "message"),
    [
        ("transformer", {"text_dim": 8}, "encoder makes 16 channels, its transformer takes 8"),
        ("transformer_2", {"channels": 8}, "takes 8 and makes 8, not 4 and 4"),
        ("transformer_2", {"text_dim": 8}, "take prompts 16 and 8 wide"),
    ],
)
def test_a_transformer_of_another_teacher_is_one_line(tiny, tmp_path, refused, part, config, message):
    odd = shutil.copytree(tiny("wan2.2" if part == "transformer_2" else "wan2.1"), tmp_path / "odd")
    tiny_pipelines.wan_transformer(**config).save_pretrained(odd / part)
    assert message in refused("train", "--teacher", odd, "--set", "prompt_count=1", "--out", tmp_path / "run")
    assert message in refused("sample", odd, "--prompt", "a cross", "--scheduler=euler")


def test_lengths_that_a_family_does_not_make_are_refused(tiny):
    for name, frames, message in (("wan2.1", 6, r"makes 1 \+ 4 k frames"), ("qwen-image", 5, "makes single images")):
        with pytest.raises(UserError, match=message):
            load_teacher(str(tiny(name))).shape(frames)


def test_sample_writes_a_clip_an_image_and_a_sheet(tiny, tmp_path, cli):
    """Two seeds of five frames: two rows of five, enlarged four times, two pixels between."""

    def sample(*words: object, name: str = "wan2.1") -> None:
        assert cli("sample", tiny(name), "--prompt", "a cross", "--steps", 1, *words) == 0

    sample("--out", tmp_path / "clip.mp4")
    assert read_video(tmp_path / "clip.mp4").frames.shape == (5, 32, 48, 3)
    sample("--seed", 0, "--seed", 1, "--out", tmp_path / "sheet.png")
    assert cv2.imread(str(tmp_path / "sheet.png")).shape == (2 * 128 + 2, 5 * 192 + 4 * 2, 3)
    sample(name="qwen-image")
    assert cv2.imread(str(tmp_path / "sample.png")).shape == (32, 48, 3)


def test_a_text_encoder_with_one_table_of_words_loads_whatever_its_configuration_says(tiny, tmp_path):
    """UMT5's says that input and output words are not tied. Before transformers 5.3 a weight then was missing."""
    folder = edited(tiny("wan2.1"), tmp_path / "wan", "text_encoder/config.json", tie_word_embeddings=False)
    assert len(load_teacher(str(folder)).encode(["a red circle"])) == 1


def test_weights_of_a_variant_are_loaded(wan_folder, tmp_path) -> None:
    """As repositories on the hub have them, beside others or alone."""
    shutil.copytree(wan_folder, folder := tmp_path / "half")
    for file in [*folder.glob("*/*.safetensors")]:
        file.rename(file.with_suffix(".fp16.safetensors"))
    before, after = (load_teacher(str(path)) for path in (wan_folder, folder))
    for part in "transformer", "vae", "text_encoder":
        nets = [getattr(teacher.pipeline, part).state_dict() for teacher in (before, after)]
        assert all(torch.equal(x, nets[1][name]) for name, x in nets[0].items())
