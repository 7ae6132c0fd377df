"""A wrong teacher must not train: the proof catches each way in which the teacher can differ from its pipeline."""

import shutil

import diffusers
import pytest
import torch

from pdmd.errors import UserError
from pdmd.teachers.families.ddpm_schedule import Schedule
from pdmd.teachers.families.stock.noise_levels import DiffusionLevels, FlowLevels
from pdmd.teachers.families.stock.prompts import PromptEncoder
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.load import load_teacher
from tests.support.round_trip import train


def refusal_of(folder) -> str:
    with pytest.raises(UserError, match="cannot be a teacher") as error:
        load_teacher(str(folder))
    return str(error.value)


@pytest.mark.integration
def test_a_run_says_what_was_proved(stock, tmp_path, capsys):
    train(stock("sd15"), tmp_path / "run", method="trajectory")
    assert (
        "the teacher reproduces all 6 steps of StableDiffusionPipeline, without guidance and with guidance_scale=7.5 "
        "and its default negative prompt\n"
    ) in capsys.readouterr().out


def test_guidance_can_be_turned_off_after_loading(stock):
    """`--guidance 0` and `1` need this for pipelines that are still guided at one of the two."""
    teacher = load_teacher(str(stock("sd15")))
    teacher.turn_guidance_off()
    assert teacher.network_calls(3) == 3


def test_a_teacher_without_guidance_says_so(stock):
    teacher = load_teacher(str(stock("flux1")))
    assert teacher.proof.endswith("FluxPipeline, which has no classifier-free guidance at true_cfg_scale=1")
    assert teacher.network_calls(6) == 6
    assert teacher.stock_arguments.get("guidance_scale") is None, "the student keeps the network's default input"


def test_true_cfg_guides_without_a_stated_negative_prompt(stock):
    """The stock pipeline would silently not guide."""
    teacher = load_teacher(str(stock("flux1")), guidance=3.0)
    assert teacher.network_calls(6) == 12
    assert teacher.proof.endswith("with true_cfg_scale=3 and negative_prompt=' '")


@pytest.mark.parametrize(("name", "levels"), [("flux1", FlowLevels), ("sd15", DiffusionLevels)])
@pytest.mark.parametrize("wrong", [lambda t: 1 - t, lambda t: 0.99 * t], ids=["reversed", "by 1 %"])
def test_wrong_time_is_caught(stock, monkeypatch, name, levels, wrong):
    timesteps = levels.timesteps
    monkeypatch.setattr(levels, "timesteps", lambda self, t: timesteps(self, wrong(t)))
    assert "in step 1 of 6, the network's " in refusal_of(stock(name))


def test_a_scheduler_whose_time_runs_backwards_is_refused(changed):
    """As Mochi's does."""
    assert "from noise to data" in refusal_of(changed("sd3", "scheduler/scheduler_config.json", invert_sigmas=True))


def test_the_proof_alone_catches_such_a_scheduler_too(stock, monkeypatch):
    monkeypatch.setattr(
        FlowLevels, "scheduler", lambda *_: diffusers.FlowMatchEulerDiscreteScheduler(invert_sigmas=True)
    )
    assert "the noise level goes from 0 to" in refusal_of(stock("sd3"))


@pytest.mark.parametrize("name", ["sd15", "kontext", "hunyuan_video15"])
def test_dropped_guidance_is_caught(stock, monkeypatch, name):
    """In one batch, in two calls, and by a guider."""
    monkeypatch.setattr(StockTeacher, "guided_by", lambda self, net, w, *args: self.velocity(net, *args))
    assert "in step 1 of" in refusal_of(stock(name))


def test_guidance_in_only_some_steps_is_caught(changed):
    """SD3's skip-layer guidance adds a pass to steps 2 and 3 of these 12, and to none of 2 or 4 steps."""
    folder = changed("sd3", steps=12, call={"skip_guidance_layers": [0], "max_sequence_length": 12})
    assert "in step 2 of 12, the unmodified pipeline calls the network more often" in refusal_of(folder)


def test_a_weight_of_guidance_that_follows_the_number_of_steps_is_caught(changed):
    folder = changed("cogvideox", call={"use_dynamic_cfg": True, "max_sequence_length": 12})
    assert "pdmd's step differs from the unmodified pipeline's by" in refusal_of(folder)


@pytest.mark.parametrize(
    ("name", "wrong"),
    [
        ("sdxl", lambda prompt, image: ("a green bird", image)),
        ("wan21_i2v", lambda prompt, image: (prompt, image.rotate(90))),
        ("klein_edit", lambda prompt, image: (prompt, image.rotate(90))),
    ],
)
def test_a_wrong_condition_is_caught(stock, monkeypatch, name, wrong):
    embed = PromptEncoder.embed
    monkeypatch.setattr(PromptEncoder, "embed", lambda self, *inputs: embed(self, *wrong(*inputs)))
    assert "hidden_states differs from the unmodified pipeline's" in refusal_of(stock(name))


def test_a_wrong_kind_of_prediction_is_caught(stock, monkeypatch):
    monkeypatch.setattr(Schedule, "velocity", lambda self, output, x, t: output)
    assert "pdmd's step differs from the unmodified pipeline's by" in refusal_of(stock("sd2"))


def test_a_pipeline_that_does_not_start_from_pure_noise_is_caught(stock, monkeypatch):
    kind = diffusers.StableDiffusion3Pipeline
    prepare = kind.prepare_latents
    monkeypatch.setattr(kind, "prepare_latents", lambda *args: 2 * prepare(*args))
    assert "does not start from pure noise" in refusal_of(stock("sd3"))


def test_a_pipeline_that_cuts_the_gradient_is_caught(stock, monkeypatch):
    module = diffusers.pipelines.stable_diffusion_xl.pipeline_stable_diffusion_xl
    monkeypatch.setattr(module, "rescale_noise_cfg", torch.no_grad()(module.rescale_noise_cfg))
    assert "lets no gradient through" in refusal_of(stock("sdxl"))


@pytest.mark.parametrize(
    ("file", "keys", "reason"),
    [
        ("model_index.json", {"_class_name": "StableDiffusionImg2ImgPipeline"}, "starts from a noisy copy of an image"),
        ("model_index.json", {"_class_name": "StableVideoDiffusionPipeline"}, "it takes no prompt"),
        ("model_index.json", {"_class_name": "NextYearsPipeline"}, "the installed diffusers does not have"),
        ("model_index.json", {"scheduler": ["diffusers", "LCMScheduler"]}, "noise levels of its LCMScheduler"),
        ("scheduler/scheduler_config.json", {"thresholding": True}, "has thresholding"),
        ("pdmd.json", {"shift": 3}, "it has no time shift"),
        ("pdmd.json", {"height": 36}, "divisible by 8"),
        ("pdmd.json", {"frames": 5}, "asked for frames = 5, it makes 1"),
        ("pdmd.json", {"call": {"guidance_scal": 2}}, "did you mean 'guidance_scale'"),
        ("pdmd.json", {"call": {"num_images_per_prompt": 2}}, "pdmd sets num_images_per_prompt itself"),
        ("pdmd.json", {"call": {"height": 64}}, "height and the call's height differ"),
        ("pdmd.json", {"call": {"guidance_scale": "high"}}, "'high' is not a number"),
        ("pdmd.json", {"image": True}, "takes no image"),
        ("pdmd.json", {"base": "owner/name"}, "cannot name a base"),
    ],
)
def test_what_cannot_be_a_teacher_is_refused_before_the_start(changed, refused, file, keys, reason):
    assert reason in refused("train", "--teacher", changed("sd2", file, **keys), "--out", "run")


def test_two_denoisers_are_refused(changed, refused):
    folder = changed("sd2", "model_index.json", unet_2=["diffusers", "UNet2DConditionModel"])
    shutil.copytree(folder / "unet", folder / "unet_2")
    assert "has unet, unet_2" in refused("train", "--teacher", folder)


@pytest.mark.parametrize(
    ("name", "setting", "reason"),
    [
        ("sd3", "compile=true", "does not name the blocks to compile"),
        ("sd2", "grid=[1, 0.7, 0.5, 0.2, 0]", "cannot have a student at the noise levels of grid"),
        ("klein_edit", "negative_prompt=blurry", "takes no negative prompt"),
        ("kontext", "seed=0", "trains on prompts with images: give --set prompts"),
    ],
)
@pytest.mark.long
def test_what_a_teacher_cannot_do_is_refused_before_the_start(stock, refused, name, setting, reason):
    assert reason in refused("train", "--teacher", stock(name), "--out", "run", "--set", setting)
