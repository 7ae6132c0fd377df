"""A setting of a pdmd.json changes the teacher or is named, and it means the same with and without `call`."""

import json
import random
from dataclasses import fields

import pytest
import torch

from pdmd.config import make_config
from pdmd.config.run_record.recorded_teacher import teacher_as_begun
from pdmd.errors import UserError
from pdmd.sample import Guided
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.published import WAN_NEGATIVE
from pdmd.upgrade.identities import earlier_identities
from tests.support import tiny_pipelines
from tests.support.foreign_models import write_lora
from tests.support.stock_pipelines import PROMPTS

#: For each setting, values that differ from those of the tiny pipelines. `base` and `call` are tested by themselves.
SETTINGS = {
    "domain": ["sprites"],
    "frames": [17, 25],
    "fps": [5, 12],
    "height": [96, 128],
    "width": [96, 128],
    "guidance": [2.0, 4.5],
    "steps": [3, 4],
    "shift": [2.0, 6.0],
    "negative_prompt": ["blurry", "a red bird"],
    "image": [True],
}
#: The same for the arguments of `call`. Each pipeline uses some, ignores some, and does not take the others.
ARGUMENTS = {
    "guidance_scale": [2.0, 4.5],
    "guidance_rescale": [0.3, 0.5],
    "prompt_2": ["a green bird", "rain"],
    "negative_prompt_2": ["blurry", "rain"],
    "negative_crops_coords_top_left": [[8, 8], [0, 16]],
    "cross_attention_kwargs": [{"scale": 0.5}],
    "joint_attention_kwargs": [{"scale": 0.5}],
    "frame_rate": [8, 12],
}


def behaviour(teacher):
    """All that a setting may change. An image has no frame rate."""
    latent = Guided(teacher).latents(PROMPTS[:1], [0])
    return teacher.domain, teacher.fps if teacher.frames > 1 else None, latent.shape, latent.flatten().tolist()


def test_every_setting_is_tried():
    assert {field.name for field in fields(Settings)} - {"base", "call"} == SETTINGS.keys()


@pytest.mark.integration
@pytest.mark.parametrize("name", ["flux1", *(pytest.param(name, marks=pytest.mark.long) for name in ("sdxl", "ltx"))])
def test_any_one_setting_changes_the_teacher_or_is_named(stock, name, capsys):
    folder, rng = stock(name), random.Random(name)
    call = json.loads((folder / "pdmd.json").read_text())["call"]
    changes = {key: {key: rng.choice(values)} for key, values in SETTINGS.items()}
    for key, values in ARGUMENTS.items():
        changes[key] = {"call": call | {key: rng.choice(values)}}
    unchanged = behaviour(load_teacher(str(folder), settings={"steps": 2}))
    for key, change in changes.items():
        capsys.readouterr()
        try:
            teacher = load_teacher(str(folder), settings={"steps": 2} | change)
        except UserError as error:
            is_named, is_changed = key in str(error), False
        else:
            is_named, is_changed = key in capsys.readouterr().err, behaviour(teacher) != unchanged
        assert is_named != is_changed, change


def test_a_negative_prompt_without_guidance_is_named(stock, capsys):
    for guidance in None, 2.0:
        load_teacher(str(stock("flux1")), guidance, negative_prompt="blurry")
        assert ("negative_prompt has no effect without guidance" in capsys.readouterr().err) == (guidance is None)


@pytest.mark.integration
def test_null_in_the_call_is_the_default(stock):
    teacher = load_teacher(str(stock("sd15")), settings={"call": {"negative_prompt": None, "height": None}})
    assert behaviour(teacher) == behaviour(load_teacher(str(stock("sd15"))))


@pytest.mark.integration
def test_no_student_is_trained_with_a_scale_that_would_weaken_its_adapters(changed, cli, capfd):
    folder = changed("sd2", call={"cross_attention_kwargs": {"scale": 0.5}})
    assert cli("train", "--teacher", folder, "--out", "run") == 2
    assert "--set teacher_lora_strength" in capfd.readouterr().err.splitlines()[-1]


@pytest.mark.parametrize(
    ("name", "part", "argument"),
    [
        ("sd15", "unet", "cross_attention_kwargs"),
        ("flux1", "transformer", "joint_attention_kwargs"),
        ("cogvideox", "transformer", "attention_kwargs"),
    ],
)
def test_a_teacher_with_a_lora_refuses_a_scale_in_its_call(stock, tmp_path, name, part, argument):
    """The LoRA is merged, so it acted at full strength."""
    folder = str(stock(name))
    lora = write_lora(tmp_path / "style.safetensors", load_teacher(folder, check_parity=False).experts[0], part)
    with pytest.raises(UserError, match=f"the scale in the call's {argument} does not reach a merged LoRA"):
        load_teacher(folder, lora=[str(lora)], settings={"call": {argument: {"scale": 0.3}}})


@pytest.mark.parametrize("guidance", [0.0, 1.0])
@pytest.mark.parametrize("name", ["sd15", "hunyuan_video15"])
def test_guidance_is_off_at_zero_and_one(stock, name, guidance):
    """With an argument, and with a guider."""
    teacher = load_teacher(str(stock(name)), guidance)
    assert teacher.network_calls(3) == 3


@pytest.mark.parametrize("guidance", [None, 1.0, 3.0])
def test_guidance_of_z_image_means_the_same_with_a_call(tmp_path, guidance):
    """Its pipeline counts guidance from 0."""
    folder = str(tiny_pipelines.z_image(tmp_path / "model"))
    family = load_teacher(folder, guidance)
    stock = load_teacher(folder, guidance, settings={"call": {"max_sequence_length": family.length}})
    assert (family.family, stock.family) == ("z-image", "stock")
    x, t = torch.randn(2, *family.shape(1), generator=torch.Generator().manual_seed(0)), torch.tensor([0.9, 0.3])
    expected = family.guided(x, t, family.encode(PROMPTS[:2])).flatten()
    actual = stock.guided(x.view(2, *stock.shape(1)), t, stock.encode(PROMPTS[:2])).flatten()
    torch.testing.assert_close(actual, expected, rtol=1e-3, atol=1e-4)
    assert stock.joins_samples


@pytest.fixture
def wan_with_a_call(tmp_path):
    """It has the 12 heads of Wan2.1-1.3B, by which pdmd knows that model."""
    folder = tiny_pipelines.wan(tmp_path / "wan", heads=12)
    (folder / "pdmd.json").write_text('{"height": 32, "width": 32, "frames": 5, "steps": 2, "call": {}}')
    return str(folder)


def test_wan_has_its_makers_settings_with_a_call(wan_with_a_call):
    teacher = load_teacher(wan_with_a_call)
    assert (teacher.family, teacher.guidance, teacher.settings.shift) == ("stock", 6.0, 8.0)
    assert teacher.survey.guided.arguments["negative_prompt"] == WAN_NEGATIVE


def test_wan_with_an_image_encoder_has_its_makers_settings(stock, monkeypatch):
    monkeypatch.setattr("pdmd.teachers.families.wan_i2v.WAN_HEADS", 2)
    teacher = load_teacher(str(stock("wan21_i2v")))
    assert teacher.survey.guided.arguments["negative_prompt"] == f"镜头晃动，{WAN_NEGATIVE}"


def test_a_run_of_wan_resumes_with_the_defaults_that_it_began_with(wan_with_a_call):
    begun = load_teacher(wan_with_a_call, settings={"guidance": 5.0, "shift": 0.0, "negative_prompt": ""}).identity()
    assert load_teacher(teacher_as_begun(find_model(wan_with_a_call), {"teacher": begun})).identity() == begun


@pytest.mark.parametrize(("guidance", "resumes"), [(0.0, True), (2.0, False)])
def test_a_run_that_began_with_a_guidance_of_0_resumes_only_without_guidance(changed, guidance, resumes):
    """The first version 0.4.0 recorded the 0, which is now recorded as 1."""
    teacher = load_teacher(str(changed("sd15", guidance=guidance)))
    begun = teacher.identity() | next(earlier_identities(teacher))  # with the earlier hash of its configuration
    begun |= {"settings": teacher.settings.stated | {"guidance": 0.0}, "guidance_off": 0.0}
    assert (begun in [teacher.identity() | keys for keys in earlier_identities(teacher)]) == resumes


def test_a_run_of_z_image_resumes_with_the_guidance_that_it_began_with(tmp_path):
    """Version 0.4.0 passed its guidance of 4 to the pipeline, where it means 5."""
    folder = tiny_pipelines.z_image(tmp_path / "model", call={})
    today = load_teacher(str(folder))
    configuration = next(earlier_identities(today))  # its hash did not cover the chat template
    begun = today.identity() | configuration | {"guidance_off": 0.0}
    teacher = load_teacher(teacher_as_begun(find_model(str(folder)), {"teacher": begun}))
    assert teacher.survey.guided.arguments["guidance_scale"] == 4
    assert begun in [teacher.identity() | keys for keys in earlier_identities(teacher)]


@pytest.mark.parametrize(
    ("name", "settings", "batch", "accumulate"),
    [
        ("sd15", {}, 16, 1),
        ("sd15", {"height": 512, "width": 512}, 16, 2),
        ("sd15", {"call": {"height": 1024, "width": 1024}}, 16, 8),
        ("sd15", {"height": 1024, "width": 1024}, 64, 32),
        ("cogvideox", {}, 16, 16),
    ],
)
def test_a_recipe_has_the_micro_batches_that_fit(changed, name, settings, batch, accumulate):
    teacher = str(changed(name, **settings))
    assert make_config(teacher=teacher, overrides=[f"batch={batch}"]).accumulate == accumulate
    assert make_config(teacher=teacher, overrides=["accumulate=4"]).accumulate == 4
