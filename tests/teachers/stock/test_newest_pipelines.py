"""Pipelines with habits of their own: RGBA, rewritten prompts, fixed sigmas, and guidance that counts from 0."""

import json
import shutil
from pathlib import Path

import diffusers
import numpy as np
import pytest
import torch

from pdmd.errors import UserError
from pdmd.sample import load_model, load_source
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime.embeddings import empty_encoder
from pdmd.teachers.runtime.gradient_checkpointing import checkpoint_blocks
from pdmd.teachers.sources.find import find_model
from pdmd.train.memory.sizes import size_of
from pdmd.train.students.training_teacher import training_teacher
from tests.support import stock_pipelines
from tests.support.further_pipelines import BUILDERS
from tests.support.round_trip import pdmd, train
from tests.support.stock_pipelines import PROMPTS

pytestmark = pytest.mark.integration


@pytest.fixture
def saved(tmp_path):
    return lambda name, **settings: stock_pipelines.save(BUILDERS[name], tmp_path / name, **settings)


def stock_sample(model: Path, **arguments: object) -> np.ndarray:
    """What diffusers makes with the size and the steps of the model's pdmd.json: (H, W, channels) from 0 to 1."""
    settings = json.loads((model / "pdmd.json").read_text())
    arguments = {"height": settings["height"], "width": settings["width"], **settings.get("call", {}), **arguments}
    pipeline, rng = diffusers.DiffusionPipeline.from_pretrained(model), torch.Generator().manual_seed(0)
    return pipeline(PROMPTS[0], num_inference_steps=6, generator=rng, output_type="np", **arguments)[0][0]


def own_sample(model: Path, **options: object) -> np.ndarray:
    return load_model(model, **options).generate(PROMPTS[:1], [0])[0, 0] / 255


def test_rgba_is_laid_over_white_by_the_pipeline_and_by_the_teacher(saved):
    model = saved("qwen_image_21", noise="pipeline")
    colour, alpha = np.split(stock_sample(model), [3], axis=-1)
    assert alpha.mean() < 0.9
    assert np.abs(own_sample(model) - (alpha * colour + 1 - alpha)).max() < 2 / 255

    teacher, decoded = load_teacher(str(model)), []
    teacher.pipeline.vae.decoder.register_forward_hook(lambda net, inputs, output: decoded.append(output))
    pixels = teacher.decode(torch.ones(1, *teacher.shape(1)))[0, 0] / 255
    colour, alpha = np.split((decoded[0][0, :, 0].permute(1, 2, 0).clamp(-1, 1).numpy() + 1) / 2, [3], axis=-1)
    assert np.abs(pixels - (alpha * colour + 1 - alpha)).max() < 1 / 255


def test_a_model_with_its_own_sigmas_takes_no_other_steps(saved, refused):
    model = saved("qwen_image_21", steps=None)
    index = model / "model_index.json"
    index.write_text(json.dumps(json.loads(index.read_text()) | {"sample_sigmas": [1.0, 0.7, 0.3]}))
    assert load_model(model).settings.steps == 3
    assert "sample_sigmas" in refused("sample", model, "--prompt=a fox", "--steps=2")
    assert "sample_sigmas" in refused("bench", "--model", model, "--suite=diversity", "--steps=2", "--dry-run")
    assert "sample_sigmas" in refused("train", "--method=phased", "--teacher", model, "--dry-run")


@pytest.mark.parametrize(("name", "argument"), [("ernie_image", "use_pe"), ("longcat_image", "enable_prompt_rewrite")])
def test_a_teacher_that_rewrites_prompts_is_refused_with_the_argument(saved, refused, name, argument):
    model = saved(name, call={})
    assert f'"{argument}": false' in refused("train", "--method=phased", "--teacher", model, "--dry-run")
    assert f'"{argument}": false' in refused("train", "--method=phased", "--teacher", model)


@pytest.mark.parametrize(
    ("name", "cause"),
    [("hunyuan_image", "two guiders"), ("dreamlite", "two passes"), ("motif_video", "momentum to null")],
)
def test_guidance_that_a_student_cannot_learn_is_refused_before_loading(saved, refused, name, cause):
    model = saved(name)
    if name == "motif_video":
        diffusers.AdaptiveProjectedGuidance(adaptive_projected_guidance_momentum=0.1).save_pretrained(model / "guider")
    assert cause in refused("train", "--method=phased", "--teacher", model, "--dry-run")
    assert cause in refused("train", "--method=phased", "--teacher", model)


def test_a_pipeline_whose_guiders_are_refused_trains_without_guidance(saved, tmp_path):
    """Release 0.18.0 trained such students, and they must keep loading."""
    run = train(saved("hunyuan_image"), tmp_path / "run", "guidance=1")
    assert load_model(run).generate(PROMPTS[:1], [0]).std() > 0


def test_an_autoencoder_that_needs_tiles_gets_them(saved):
    assert load_model(saved("allegro"), steps=1).generate(PROMPTS[:1], [0]).shape == (1, 24, 128, 128, 3)


def test_an_autoencoder_that_remembers_frames_is_counted_at_its_length(saved):
    assert size_of(find_model(str(saved("easyanimate")))).frames == 5


def test_a_pipeline_that_needs_values_is_not_said_to_lack_memory(saved):
    """torch calls a tensor without values "unallocated". Such a teacher has no estimate, but it can be trained."""
    with pytest.raises(UserError, match="does not run without weights"):
        size_of(find_model(str(saved("cosmos3"))))


def test_a_network_that_checkpoints_a_method_of_its_blocks_has_the_same_gradient():
    net = BUILDERS["prx"]()[0].transformer
    arguments = torch.randn(1, 4, 4, 4), torch.ones(1), torch.randn(1, 3, stock_pipelines.WIDTH)
    weight = net.img_in.weight
    (plain,) = torch.autograd.grad(net(*arguments)[0].square().sum(), weight)
    checkpoint_blocks(net)
    (checkpointed,) = torch.autograd.grad(net(*arguments)[0].square().sum(), weight)
    assert plain.any()
    torch.testing.assert_close(checkpointed, plain)


def test_a_language_model_without_weights_does_not_write_for_ever(saved):
    rewriter = empty_encoder(find_model(str(saved("ernie_image"))).files, "pe")
    with pytest.raises(ValueError, match="generates tokens"):
        rewriter.generate(torch.ones(1, 2, dtype=torch.long))


def test_an_output_with_the_prompts_tokens_trains_on_prompts_of_any_length(saved, tmp_path):
    """The prompts have five and six words, and the example with which the pipeline is surveyed has two."""
    run = train(saved("ideogram_46"), tmp_path / "run", "batch=2", "dtype=float32")
    assert load_model(run).generate(["make it rain"], [0]).shape == (1, 1, 32, 48, 3)


def test_z_image_has_a_dry_run_as_an_unmodified_pipeline(saved, cli):
    assert cli("train", "--teacher", saved("z_image"), "--dry-run") == 0


def test_a_pipeline_that_compares_its_schedulers_class_samples_as_in_diffusers(saved):
    model = saved("bria", noise="pipeline")
    assert np.abs(own_sample(model) - stock_sample(model)).max() < 1 / 255


@pytest.mark.parametrize(
    ("settings", "scale"), [({}, 4.5), ({"guidance": 5}, 4), ({"guidance": 1}, 0), ({"call": {"guidance_scale": 1}}, 1)]
)
def test_krea_counts_its_guidance_scale_from_0(saved, settings, scale):
    call = {"max_sequence_length": 32} | settings.get("call", {})
    model = saved("krea_2", noise="pipeline", **settings | {"call": call})
    assert np.abs(own_sample(model) - stock_sample(model, guidance_scale=scale)).max() < 1 / 255


def test_a_stored_run_of_krea_keeps_its_scale(saved, tmp_path):
    """In 0.18.0, guidance=4 was the pipeline's guidance_scale=4, which is guidance=5 today."""
    run = train(saved("krea_2"), tmp_path / "run", "guidance=5", "dtype=float32")
    stored = shutil.copytree(run, tmp_path / "stored")
    content = json.loads((stored / "config.json").read_text())
    student = json.loads((stored / "student/student.json").read_text())
    content["config"]["guidance"] = student["teacher"]["guidance"] = 4.0
    for teacher in content["made_of"]["teacher"], student["teacher"]:
        del teacher["guidance_offset"]
        teacher["settings"]["guidance"] = 4.0
    (stored / "config.json").write_text(json.dumps(content))
    (stored / "student/student.json").write_text(json.dumps(student))
    assert load_source(training_teacher(find_model(str(stored)))).settings.guidance == 5

    shutil.rmtree(stored / "student")
    shutil.rmtree(max((stored / "checkpoints").iterdir()))
    pdmd("train", "--resume", "--out", stored)
    weights = "student/expert_2.safetensors"
    assert (stored / weights).read_bytes() == (run / weights).read_bytes()
