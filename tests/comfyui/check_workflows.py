"""Runs each model's exported workflow in the checkout of ComfyUI that PDMD_COMFYUI names, and prints a row for it.

ComfyUI's own loaders, nodes and executor run the workflow. For most models, stand-ins replace the text encoders and the
autoencoder, and return what diffusers computes.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from inspect import signature
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from PIL import Image
from safetensors.torch import load_file, save_file
from torch import Tensor, nn

from pdmd.export.formats import export
from pdmd.media import read_video
from pdmd.sample import load_model
from pdmd.teachers.adapters.original_names import original_name
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.lora import FineTune
from pdmd.teachers.students.comfyui_models import comfyui_model
from pdmd.teachers.students.lora_formats import in_other_names
from tests.comfyui import models
from tests.comfyui.models import MODELS, Model
from tests.comfyui.students import LAYERS, layers_in, without_block_numbers, write_lora_of_every_layer, write_student
from tests.support.original_layouts import in_original_layout
from tests.support.single_files import original_checkpoint
from tests.support.stock_pipelines import picture

PROMPT = "a red fox in the rain"
#: The largest difference between two latents that counts as rounding, as a share of their largest value.
TOLERANCE = 1e-4
#: A model of each architecture. It also runs with a teacher's LoRA that changes every layer.
FINE_TUNED = "wan2.1-i2v qwen-image z-image flux2-klein sd15-whole sdxl flux1 hunyuan-video ltx".split()
#: The folder of each loader's file in ComfyUI's models/, by the name of the loader's input.
FOLDERS = {"unet_name": "diffusion_models", "ckpt_name": "checkpoints", "vae_name": "vae", "lora_name": "loras"}
FOLDERS |= dict.fromkeys(["clip_name", "clip_name1", "clip_name2"], "text_encoders")
#: Where the checkpoints of SD 1.5 and SDXL have a text encoder.
SD_ENCODERS = "cond_stage_model", "conditioner.embedders.0.transformer.text_model"


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    """A folder that is deleted after the test, because a model's files take up to a few gigabytes."""
    yield tmp_path
    shutil.rmtree(tmp_path)


@pytest.mark.parametrize(
    ("name", "is_fine_tuned"), [*((name, False) for name in MODELS), *((name, True) for name in FINE_TUNED)]
)
def test_comfyui_gives_pdmds_latents(name: str, is_fine_tuned: bool, folder: Path):
    model, comfy = MODELS[name], folder / "comfy"
    pipeline = models.save(model, folder / "base")
    loras = []
    if is_fine_tuned:
        clip = None if model.stand_ins else pipeline.text_encoder
        loras = [write_lora_of_every_layer(denoisers(pipeline)[0], folder / "style.safetensors", clip)]
    out = export(str(write_student(folder / "base", folder / "student", loras)), folder / "out", "lora")
    student = load_model(str(out))
    image = picture(0, *student.teacher.size)
    with torch.device("meta"):
        published = model.published()

    workflow = prepare(comfy, out, model, pipeline, published, image)
    report = run_comfyui(comfy)

    # No layer is skipped.
    assert not [line for line in report["warnings"] if "not loaded" in line.lower() or "missing" in line.lower()]
    keys = load_file(out / "expert_1_comfyui.safetensors")
    changes = [key for key in keys if key.endswith((".lora_A.weight", ".lora_down.weight", ".diff", ".diff_b"))]
    assert report["patched"] == [len(changes)] * 2
    assert layers_at_published_size(student.teacher, published) <= set(report["names"])
    renew_layers(model.architecture, report)

    # The latents are pdmd's, from the noise of the workflow's seed.
    theirs = model.as_in_pdmd(load_file(comfy / "latent.safetensors")["latent"])
    noise = model.as_in_pdmd(torch.randn(1, *model.latent_shape, generator=torch.Generator().manual_seed(0)))
    cond = student.teacher.encode([PROMPT], [image])
    with torch.no_grad():
        ours = student.flow(noise, cond)
        student.experts = [denoisers(pipeline)[0], denoisers(pipeline)[-1]]
        without_lora = student.flow(noise, cond)
    error, effect = distance(theirs, ours), distance(without_lora, ours)
    title = f"{name} with a teacher's LoRA" if is_fine_tuned else name
    print(f"\n| {title} | {report['patched'][0]} of {len(changes)} | {error:.1e} | {effect:.2f} |")
    assert error < TOLERANCE
    assert effect > 500 * TOLERANCE

    check_prompt_length(workflow, report, comfy)
    (saved,) = (comfy / "output").rglob("pdmd*")
    if "autoencoder" not in model.stand_ins:
        check_saved_file(saved, student.teacher.pixels(ours, cond)[0])


def denoisers(pipeline: Any) -> list[nn.Module]:
    names = "unet", "transformer", "transformer_2"
    return [net for name in names if (net := pipeline.components.get(name)) is not None]


def distance(x: Tensor, reference: Tensor) -> float:
    assert x.shape == reference.shape
    return float((x - reference).abs().max() / reference.abs().max())


def original_tensors(net: nn.Module, model: Model) -> dict[str, Tensor]:
    if model.layout is None:
        return {original_name(net, name): x for name, x in net.state_dict().items()}
    return in_original_layout(net.state_dict(), model.layout)


def prepare(comfy: Path, out: Path, model: Model, pipeline: Any, published: nn.Module, image: np.ndarray) -> dict:
    """Do what a user does with the export in `out`: put the files into ComfyUI's folders, and write a prompt.

    Also writes the job for the runner, and returns its workflow.
    """
    workflow = json.loads((out / "comfyui.json").read_text())
    nets = iter(denoisers(pipeline))
    tiny_wan_decoder = ""
    for node in workflow.values():
        inputs = node["inputs"]
        if node["_meta"]["title"] == "Prompt":
            inputs["text" if "text" in inputs else "value"] = PROMPT
        for key in inputs.keys() & FOLDERS.keys():
            kind = "clip_vision" if node["class_type"] == "CLIPVisionLoader" else FOLDERS[key]
            file = comfy / "models" / kind / inputs[key]
            file.parent.mkdir(parents=True, exist_ok=True)
            if key == "lora_name":
                shutil.copyfile(out / file.name, file)
            elif key == "ckpt_name" and not model.stand_ins:
                save_file(original_checkpoint(pipeline), file)
            elif key in ("unet_name", "ckpt_name"):
                prefix = "model.diffusion_model." if key == "ckpt_name" else ""
                tensors = {prefix + name: x for name, x in original_tensors(next(nets), model).items()}
                if model.layout is None:  # ComfyUI asks for the text encoder only if the checkpoint has such a tensor
                    tensors |= {f"{encoder}.stand_in": torch.zeros(1) for encoder in SD_ENCODERS}
                save_file(tensors, file)
            else:  # a stand-in's file, or one that the runner writes
                save_file({}, file)
            if key == "vae_name" and "autoencoder" not in model.stand_ins:
                tiny_wan_decoder = file.name
    (comfy / "input").mkdir()
    Image.fromarray(image).save(comfy / "input" / "first_frame.png")

    save_file(conditions(pipeline, model, image) if model.stand_ins else {}, comfy / "conditions.safetensors")
    shapes = {name: list(x.shape) for name, x in original_tensors(published, model).items()}
    job = {"workflow": workflow, "published_shapes": shapes, "sizes": model.sizes, "stand_ins": model.stand_ins}
    (comfy / "job.json").write_text(json.dumps(job | {"tiny_wan_decoder": tiny_wan_decoder}))
    return workflow


@torch.no_grad()
def conditions(pipeline: Any, model: Model, image: np.ndarray) -> dict[str, Tensor]:
    """Return what diffusers' encoders make of the prompt and the image, under the runner's names."""
    for part in pipeline.components.values():
        if isinstance(part, nn.Module):
            part.eval()
    options = {"device": "cpu", "num_images_per_prompt": 1, "do_classifier_free_guidance": False}
    if "max_sequence_length" in (parameters := signature(pipeline.__call__).parameters):
        options["max_sequence_length"] = parameters["max_sequence_length"].default
    accepted = signature(pipeline.encode_prompt).parameters
    encoded = pipeline.encode_prompt(PROMPT, **{key: x for key, x in options.items() if key in accepted})
    tensors = {"embeds": encoded[0]}
    match model.architecture:
        case "z-image":
            tensors["embeds"] = torch.stack(encoded[0])
        case "sdxl":
            tensors["pooled_output"] = encoded[2]
        case "flux1":
            tensors["pooled_output"] = encoded[1]
        case "hunyuan_video":  # ComfyUI's encoder does not pad this prompt
            tensors = {"embeds": encoded[0][encoded[2].bool()][None], "pooled_output": encoded[1]}
        case "ltx":
            tensors["attention_mask"] = encoded[1].long()

    if "ImageToVideo" in type(pipeline).__name__:
        clip = torch.from_numpy(image).permute(2, 0, 1)[None, :, None] / 127.5 - 1
        if model.latent_shape == models.VIDEO:  # Wan's 14B models encode a whole clip, which is grey after this frame
            clip = torch.nn.functional.pad(clip, (0, 0, 0, 0, 0, models.CLIP["frames"] - 1))
        latent, config = pipeline.vae.encode(clip).latent_dist.mode(), pipeline.vae.config
        tensors["first_frame"] = (latent - config.get("latents_mean", [0])[0]) / config.get("latents_std", [1])[0]
        if pipeline.components.get("image_encoder") is not None:
            tensors["image_embeds"] = pipeline.encode_image(Image.fromarray(image), "cpu")
    return {name: x.contiguous() for name, x in tensors.items()}


def run_comfyui(comfy: Path) -> dict[str, Any]:
    runner = Path(__file__).with_name("runner.py")
    command = [sys.executable, "-B", runner, os.environ["PDMD_COMFYUI"], comfy]
    process = subprocess.run(command, capture_output=True, text=True, cwd=comfy)
    assert process.returncode == 0, process.stderr[-3000:]
    report = json.loads((comfy / "report.json").read_text())
    assert list((comfy / "output").rglob("pdmd*")), "\n".join(report["warnings"])
    return report


def layers_at_published_size(teacher: PipelineTeacher, net: nn.Module) -> set[str]:
    """Return the names in ComfyUI's file of a LoRA that changes every linear layer of the published network."""
    factors = {}
    for name, layer in net.named_modules():
        if isinstance(layer, nn.Linear):
            factors[name] = torch.zeros(1, layer.in_features), torch.zeros(layer.out_features, 1)
    return layers_in(in_other_names(FineTune(factors, {}), comfyui_model(teacher).names, net))


def renew_layers(architecture: str, report: dict[str, Any]) -> None:
    """Store the names that ComfyUI accepts for an architecture, as far as they begin like those in pdmd's files."""
    prefixes = "lora_unet_" if architecture.startswith("sd") else ("diffusion_model.", "transformer.")
    names = [name for name in report["names"] if name.startswith(prefixes) and not name.endswith(".bias")]
    stored = json.loads(LAYERS.read_text()) if LAYERS.exists() else {}
    stored |= {"ComfyUI": report["version"], architecture: sorted(without_block_numbers(names))}
    LAYERS.write_text(json.dumps(stored, indent=0, sort_keys=True) + "\n")


def check_prompt_length(workflow: dict, report: dict[str, Any], comfy: Path) -> None:
    """FLUX.1 attends to the padding of its prompt, which ComfyUI makes shorter than diffusers unless it is told."""
    if any(node["inputs"].get("type") == "flux" for node in workflow.values()):
        length = load_file(comfy / "conditions.safetensors")["embeds"].shape[1]
        assert report["encoder_options"]["t5xxl_min_length"] == length


def check_saved_file(file: Path, pixels: np.ndarray) -> None:
    """An image has pdmd's pixels. A clip comes from another tiny decoder than pdmd's, so only its size is the same."""
    if file.suffix == ".png":
        assert np.abs(np.asarray(Image.open(file), float) - pixels[0]).max() <= 1
    else:
        frames = read_video(file).frames
        assert frames.shape == pixels.shape
        assert frames.std() > 1
