"""Builds the ComfyUI workflow that samples a LoRA student.

The student has one LoRA file for each "expert", a network that takes some of its steps. The workflow loads the "base",
the model that the LoRAs fit, and chains one sampler node for each expert:

    base + expert_1 -> steps 1 and 2 -> base + expert_2 -> steps 3 and 4 -> decode -> save

Each sampler gets its noise levels as numbers, because ComfyUI's schedulers round them to a table. The argument
`teacher` is the base, and `teacher.first_frames` says that it starts from an image.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from diffusers import DDIMScheduler

from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.students.comfyui import base_files, diffusion_sampling
from pdmd.teachers.students.comfyui_models import (
    CLIP_VISION,
    LTX_IMAGE,
    SDXL_SIZES,
    WAN_5B_LATENT,
    WAN_IMAGE,
    ComfyUIModel,
)

#: An output of a node in a ComfyUI workflow: the node's id, and the index of the output.
Link = list[Any]
#: A schedule with zero terminal SNR starts at an infinite sigma. diffusers' Euler scheduler takes this one instead.
HIGHEST_SIGMA = 4096.0


def workflow(
    model: ComfyUIModel, teacher: PipelineTeacher, name: str, student: StudentFile, transformer_of_expert: Sequence[int]
) -> dict[str, Any]:
    """Return a ComfyUI workflow that samples the student on the base called `name`.

    It is in the format that both ComfyUI's window and its server accept.
    """
    graph = _Graph()
    networks = _add_loaders(graph, model, teacher, base_files(teacher, name), transformer_of_expert)
    prompt = _add_prompt(graph, model, teacher, networks.encoder)
    prompt, latent = _add_latent(graph, model, teacher, networks.vae, prompt)
    latent = _add_samplers(graph, model, teacher, student, networks.experts, prompt, latent)

    pixels = graph.add("VAEDecode", "Decode", samples=latent, vae=networks.vae)
    if teacher.frames > 1:
        video = graph.add("CreateVideo", "Frames to video", images=pixels, fps=float(teacher.fps))
        graph.add("SaveVideo", "Save", video=video, filename_prefix="video/pdmd", format="auto", codec="auto")
    else:
        graph.add("SaveImage", "Save", images=pixels, filename_prefix="pdmd")
    return graph.nodes


class _Graph:
    """The nodes of a ComfyUI workflow, by their ids "1", "2" and so on."""

    def __init__(self) -> None:
        self.nodes: dict[str, Any] = {}

    def add(self, class_type: str, title: str, **inputs: Any) -> Link:
        """Add a node, and return its first output."""
        node_id = str(len(self.nodes) + 1)
        self.nodes[node_id] = {"class_type": class_type, "_meta": {"title": title}, "inputs": inputs}
        return [node_id, 0]


def _output(node: Link, index: int) -> Link:
    """Return another output of the same node."""
    return [node[0], index]


@dataclass(frozen=True)
class _Networks:
    """The outputs of the loaders: the base with each expert's LoRA, the text encoders, and the autoencoder."""

    experts: list[Link]
    encoder: Link
    vae: Link


def _add_loaders(
    graph: _Graph,
    model: ComfyUIModel,
    teacher: PipelineTeacher,
    files: Sequence[str],
    transformer_of_expert: Sequence[int],
) -> _Networks:
    """Add the nodes that load the base from its `files`, and apply each expert's LoRA."""
    if model.vae:
        bases = [graph.add("UNETLoader", "Base model", unet_name=file, weight_dtype="default") for file in files]
        vae = graph.add("VAELoader", "Autoencoder", vae_name=model.vae)
    else:
        bases = [graph.add("CheckpointLoaderSimple", "Base model", ckpt_name=files[0])]
        vae = _output(bases[0], 2)
    match model.text:
        case [file]:
            encoder = graph.add("CLIPLoader", "Text encoder", clip_name=file, type=model.text_type)
        case [first, second]:
            options = {"clip_name1": first, "clip_name2": second, "type": model.text_type}
            encoder = graph.add("DualCLIPLoader", "Text encoders", **options)
        case _:
            encoder = _output(bases[0], 1)

    # If the teacher's own LoRA changes a text encoder, every expert's file has that same change.
    changes_encoder = any(fine_tune.encoders for fine_tune in teacher.merged)
    experts = []
    for number, transformer in enumerate(transformer_of_expert, 1):
        lora = {"model": bases[transformer], "lora_name": f"expert_{number}_comfyui.safetensors", "strength_model": 1.0}
        if changes_encoder:
            experts.append(graph.add("LoraLoader", f"Expert {number}", **lora, clip=encoder, strength_clip=1.0))
        else:
            experts.append(graph.add("LoraLoaderModelOnly", f"Expert {number}", **lora))
    return _Networks(experts, _output(experts[0], 1) if changes_encoder else encoder, vae)


def _argument(teacher: PipelineTeacher, name: str) -> Any:
    """Return the value that an argument of the pipeline's call has for the student; None if there is no such one."""
    parameter = call_parameters(teacher.pipeline_class).get(name)
    return teacher.stock_arguments.get(name, parameter.default) if parameter else None


def _add_prompt(graph: _Graph, model: ComfyUIModel, teacher: PipelineTeacher, encoder: Link) -> Link:
    """Add the nodes that encode the prompt, and set what else the pipeline tells its network."""
    length = _argument(teacher, "max_sequence_length")
    if model.t5_length and length != model.t5_length:
        encoder = graph.add("T5TokenizerOptions", "Prompt length", clip=encoder, min_padding=0, min_length=length)
    if clip_skip := _argument(teacher, "clip_skip"):
        # SD 1.5 reads its encoder's last layer by default. SD 2 and SDXL read the layer before it.
        default_layer = -1 if teacher.pipeline.unet.config.cross_attention_dim == 768 else -2
        encoder = graph.add("CLIPSetLastLayer", "Clip skip", clip=encoder, stop_at_clip_layer=default_layer - clip_skip)

    if any(name in teacher.stock_arguments for name in SDXL_SIZES):
        text = graph.add("PrimitiveStringMultiline", "Prompt", value="")
        sizes = {}
        sizes["height"], sizes["width"] = _argument(teacher, "original_size") or teacher.size
        sizes["crop_h"], sizes["crop_w"] = _argument(teacher, "crops_coords_top_left")
        sizes["target_height"], sizes["target_width"] = _argument(teacher, "target_size") or teacher.size
        prompt = graph.add("CLIPTextEncodeSDXL", "Encode the prompt", clip=encoder, text_g=text, text_l=text, **sizes)
    else:
        prompt = graph.add("CLIPTextEncode", "Prompt", clip=encoder, text="")

    if model.guidance:
        guidance = float(_argument(teacher, "guidance_scale"))
        prompt = graph.add("FluxGuidance", "Embedded guidance", conditioning=prompt, guidance=guidance)
    if frame_rate := _argument(teacher, "frame_rate"):
        prompt = graph.add("LTXVConditioning", "Frame rate", positive=prompt, negative=prompt, frame_rate=frame_rate)
    return prompt


def _add_latent(
    graph: _Graph, model: ComfyUIModel, teacher: PipelineTeacher, vae: Link, prompt: Link
) -> tuple[Link, Link]:
    """Add the nodes that make the initial latent. Returns the prompt, which may now carry an image, and the latent."""
    node = model.image_latent if teacher.first_frames else model.latent
    inputs: dict[str, Any] = {"width": teacher.size[1], "height": teacher.size[0], "batch_size": 1}
    if length_argument(teacher.pipeline_class):  # also for one frame, since a video node would make a clip
        inputs["length"] = teacher.frames
    if teacher.first_frames:
        # In ComfyUI's window, this node grows with its image. It is added this late so that it is last in its column.
        image = graph.add("LoadImage", "First frame", image="first_frame.png")
        inputs |= {"image": image, "strength": 1.0} if node == LTX_IMAGE else {"start_image": image}
        if "image_encoder" in teacher.encoders:
            vision = graph.add("CLIPVisionLoader", "Image encoder", clip_name=CLIP_VISION)
            options = {"clip_vision": vision, "image": image, "crop": "none"}
            inputs["clip_vision_output"] = graph.add("CLIPVisionEncode", "Encode the image", **options)
    if node in (WAN_IMAGE, LTX_IMAGE):
        prompt = graph.add(node, "Size", positive=prompt, negative=prompt, vae=vae, **inputs)
        return prompt, _output(prompt, 2)
    if node == WAN_5B_LATENT:
        inputs["vae"] = vae
    return prompt, graph.add(node, "Size", **inputs)


def _add_samplers(
    graph: _Graph,
    model: ComfyUIModel,
    teacher: PipelineTeacher,
    student: StudentFile,
    experts: Sequence[Link],
    prompt: Link,
    latent: Link,
) -> Link:
    """Add a sampler for each expert, which hands its noisy latent on to the next. Returns the finished latent."""
    sigmas, needs_noise = student.grid, True
    scheduler = teacher.scheduler(student.grid)
    if isinstance(scheduler, DDIMScheduler):
        # ComfyUI samples a diffusion model as x0 + sigma * noise, where Euler steps are DDIM's.
        sigmas = [min(t / (1 - t), HIGHEST_SIGMA) if t < 1 else HIGHEST_SIGMA for t in student.grid]
        sampling = diffusion_sampling(scheduler) or {}
        experts = [graph.add("ModelSamplingDiscrete", "Prediction", model=expert, **sampling) for expert in experts]
        # DDIM starts with unit variance. ComfyUI's sampler does so only if it starts at the very last timestep.
        noise = graph.add("RandomNoise", "Seed", noise_seed=0)
        scale = _add_sigmas(graph, "Scale of the noise", [math.hypot(1, sigmas[0])])
        latent = graph.add("AddNoise", "Noise", model=experts[0], noise=noise, sigmas=scale, latent_image=latent)
        needs_noise = False

    # If the input image is the latent's first frame, it must stay clean. But a sampler that stops before the last step
    # returns the whole latent with noise on it. So cut out a clean copy of that frame, and put it back each time.
    first_frame = None
    if teacher.first_frames and model.image_latent != WAN_IMAGE and len(experts) > 1:
        first_frame = graph.add("LatentCut", "First frame alone", samples=latent, dim="t", index=0, amount=1)

    # The student samples without guidance, so the prompt serves as the negative prompt too.
    euler = graph.add("KSamplerSelect", "Euler steps", sampler_name="euler")
    options = {"positive": prompt, "negative": prompt, "cfg": 1.0, "sampler": euler, "noise_seed": 0}
    for k, expert in enumerate(experts):
        if k > 0 and first_frame:
            frames = {"destination": latent, "source": first_frame, "index": 0}
            latent = graph.add("ReplaceVideoLatentFrames", "First frame again", **frames)
        first_step, step_count = student.experts.index(k), student.experts.count(k)
        levels = _add_sigmas(graph, f"Noise levels of expert {k + 1}", sigmas[first_step : first_step + step_count + 1])
        inputs = {"model": expert, "sigmas": levels, "latent_image": latent, "add_noise": needs_noise and k == 0}
        latent = graph.add("SamplerCustom", f"Steps of expert {k + 1}", **inputs, **options)
    return latent


def _add_sigmas(graph: _Graph, title: str, sigmas: Sequence[float]) -> Link:
    """Add a node that lists noise levels. It reads no exponents, so the numbers are written out."""
    numbers = [f"{sigma:.7f}".rstrip("0").rstrip(".") for sigma in sigmas]
    return graph.add("ManualSigmas", title, sigmas=", ".join(numbers))
