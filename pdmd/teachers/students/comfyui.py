"""Builds the ComfyUI workflow that samples a LoRA student, and the model card's advice on the files that it needs.

The student has one LoRA file for each "expert", a network that takes some of its steps. The workflow loads the "base",
the model that the LoRAs fit, and chains one sampler node for each expert:

    base + expert_1 -> steps 1 and 2 -> base + expert_2 -> steps 3 and 4 -> decode -> save

ComfyUI reads no diffusers folder. It needs each of the base's transformers as one file, and such files exist only for
published models. For any other base, `base_advice` tells the user how to make them.

The argument `teacher` is the base. `teacher.comfyui` names its files and nodes in ComfyUI, `teacher.first_frames` says
that it starts from an image, and `teacher.merged` has the changes of any LoRA that the user had merged into it.
"""

from collections.abc import Sequence
from typing import Any

from pdmd.flow import shift_of
from pdmd.teachers.families.pipeline import ComfyUI, PipelineTeacher
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.kinds import length_argument
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.sources.published import PUBLISHED
from pdmd.teachers.students.model_card import (
    stated_name,
)

AVOID_UNSCALED = """\
The workflow loads the base from {files}. Avoid a base in FP8 without scales, on which other few-step LoRAs are known to
draw a grid.
"""
NO_SUCH_FILE = """\
**The workflow needs the base as {files}, which this folder does not have.** ComfyUI takes each transformer as a single
file in its original format. If the base is published in that format, choose its file in the node "Base model".
"""
CONVERT_YOURSELF = "Otherwise convert the base with another tool, because pdmd cannot convert this one.\n"
CONVERSION = """\
Otherwise convert BASE with this program, and move what it writes into `models/diffusion_models`:

    from pathlib import Path
    from safetensors.torch import load_file, save_file
    renames = {renames}
    for part, file in {files_by_part}.items():
        weights = dict()
        for shard in Path(BASE, part).glob("*.safetensors"):
            for name, weight in load_file(shard).items():
                for old, new in renames.items():
                    name = name.replace(old, new)
                weights[name] = weight
        save_file(weights, file)
"""
COMFYUI = """
### ComfyUI

Copy the files `expert_K_comfyui.safetensors` into `models/loras`, and drag `comfyui.json` into the window. Write a
prompt and press Run.
"""
COMFYUI_SKIPS = "It leaves out what the teacher's own LoRA changes in {}, so its samples differ from pdmd's.\n"
#: ComfyUI's two nodes for image to video. The first puts the first frame into the latent, in place of noise. The second
#: passes it to the transformer as extra channels.
IN_PLACE_OF_NOISE, BESIDE_NOISE = "Wan22ImageToVideoLatent", "WanImageToVideo"
#: An output of a node in a ComfyUI workflow: the node's id, and the index of the output.
Link = list[Any]


def workflow(
    teacher: PipelineTeacher, name: str, student: StudentFile, transformer_of_expert: Sequence[int]
) -> dict[str, Any]:
    """Return a ComfyUI workflow that samples the student on the base called `name`.

    It is in the format that both ComfyUI's window and its server accept. Each expert has a sampler node, which makes
    that expert's steps and hands the noisy latent on to the next.
    """
    comfyui = teacher.comfyui
    assert comfyui
    graph = _Graph()

    # Load the networks, and prepare the prompt and the latent.
    vae = graph.add("VAELoader", "Autoencoder", vae_name=comfyui.vae)
    encoder = graph.add("CLIPLoader", "Text encoder", clip_name=comfyui.text, type=comfyui.text_type)
    prompt = graph.add("CLIPTextEncode", "Prompt", clip=encoder, text="")
    files = base_files(teacher, name)
    bases = [graph.add("UNETLoader", "Base model", unet_name=file, weight_dtype="default") for file in files]
    positive, negative, latent = _add_latent(graph, teacher, comfyui, vae, prompt)

    # With IN_PLACE_OF_NOISE, the input image is the latent's first frame, and must stay clean. But a sampler node that
    # stops before the last step returns the whole latent with noise on it. So cut out a clean copy of that frame now,
    # and put it back before each later sampler.
    first_frame = None
    if comfyui.latent == IN_PLACE_OF_NOISE and teacher.first_frames and student.expert_count > 1:
        first_frame = graph.add("LatentCut", "First frame alone", samples=latent, dim="t", index=0, amount=1)

    # Sample.
    for k, transformer in enumerate(transformer_of_expert):
        model = graph.add(
            "LoraLoaderModelOnly",
            f"Expert {k + 1}",
            model=bases[transformer],
            lora_name=f"expert_{k + 1}_comfyui.safetensors",
            strength_model=1.0,
        )
        if k > 0 and first_frame:
            latent = graph.add(
                "ReplaceVideoLatentFrames", "First frame again", destination=latent, source=first_frame, index=0
            )
        model = graph.add(comfyui.shift, "Time shift", model=model, shift=shift_of(student.grid))
        links = {"model": model, "positive": positive, "negative": negative, "latent_image": latent}
        latent = graph.add("KSamplerAdvanced", f"Steps of expert {k + 1}", **links, **_sampler_options(student, k))

    # Decode and save.
    pixels = graph.add("VAEDecode", "Decode", samples=latent, vae=vae)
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


def _add_latent(
    graph: _Graph, teacher: PipelineTeacher, comfyui: ComfyUI, vae: Link, prompt: Link
) -> tuple[Link, Link, Link]:
    """Add the nodes that make the initial latent. Returns the samplers' positive and negative prompt, and that latent.

    The student samples without guidance, so the prompt serves as the negative prompt too.
    """
    size = {"width": teacher.size[1], "height": teacher.size[0], "batch_size": 1}
    if length_argument(teacher.pipeline_class):  # also for one frame, since a video node would make a clip
        size["length"] = teacher.frames
    image = {}
    if teacher.first_frames:
        # In ComfyUI's window, this node grows with its image. It is added this late so that it is last in its column.
        image["start_image"] = graph.add("LoadImage", "First frame", image="first_frame.png")
    if comfyui.latent == BESIDE_NOISE:  # this node also passes on both prompts
        node_id, _ = graph.add(comfyui.latent, "Size", positive=prompt, negative=prompt, vae=vae, **size, **image)
        return [node_id, 0], [node_id, 1], [node_id, 2]
    if comfyui.latent == IN_PLACE_OF_NOISE:
        return prompt, prompt, graph.add(comfyui.latent, "Size", vae=vae, **size, **image)
    return prompt, prompt, graph.add(comfyui.latent, "Size", **size)


def _sampler_options(student: StudentFile, k: int) -> dict[str, Any]:
    """Return the options of the sampler node that makes the steps of expert k."""
    steps = [step for step, expert in enumerate(student.experts) if expert == k]
    return {
        "add_noise": "enable" if k == 0 else "disable",
        "noise_seed": 0,
        "steps": len(student.experts),
        "cfg": 1.0,
        "sampler_name": "euler",
        "scheduler": "simple",
        "start_at_step": steps[0],
        "end_at_step": steps[-1] + 1,
        "return_with_leftover_noise": "disable" if k == student.expert_count - 1 else "enable",
    }


def has_workflow(teacher: PipelineTeacher, student: StudentFile) -> bool:
    """Return whether ComfyUI supports the student's base. It does not have pdmd's built-in teachers."""
    return bool(teacher.comfyui) and stated_name(student.teacher) not in SHIPPED


def left_out_by_comfyui(teacher: PipelineTeacher) -> str:
    """Return in words where the workflow skips changes by the teacher's own LoRA; empty if it skips none."""
    parts = []
    # ComfyUI patches only modules without submodules (`_load_list` in its ModelPatcher). So it misses a scale-shift
    # table, which belongs to a whole block.
    changed_parameters = [name for fine_tune in teacher.merged for name in fine_tune.dense]
    if any("scale_shift_table" in name for name in changed_parameters):
        parts.append("tables of scales and shifts")
    if any(fine_tune.encoders for fine_tune in teacher.merged):
        parts.append("the text encoder")
    return " and in ".join(parts)


def published_files(base_name: str) -> Sequence[str]:
    """Return ComfyUI's file for each transformer of a published model; nothing for any other model."""
    name = base_name.rpartition("/")[2]  # without the owner
    by_name = {model.hub_id.rpartition("/")[2]: model.comfyui for model in PUBLISHED.values() if model.hub_id}
    return by_name.get(name, ())


def base_files(teacher: PipelineTeacher, base_name: str) -> Sequence[str]:
    """Return the file that the workflow loads for each of the base's transformers."""
    name = base_name.rpartition("/")[2]
    return published_files(base_name) or [f"{name}_{k + 1}.safetensors" for k in range(len(teacher.experts))]


def base_advice(teacher: PipelineTeacher, base_name: str, has_plain_weights: bool) -> str:
    """Return Markdown on where the workflow's base comes from.

    Renaming the weights converts the base only if it `has_plain_weights`: neither quantised weights, nor LoRA files.
    """
    assert teacher.comfyui
    files = base_files(teacher, base_name)
    listed = " and ".join(f"`{file}`" for file in files)
    if published_files(base_name):
        return AVOID_UNSCALED.format(files=listed)
    renames = teacher.comfyui.base_names
    if renames is None or not has_plain_weights:
        return NO_SUCH_FILE.format(files=listed) + CONVERT_YOURSELF
    files_by_part = dict(zip(teacher.expert_names(len(files)), files, strict=True))
    return NO_SUCH_FILE.format(files=listed) + CONVERSION.format(renames=dict(renames), files_by_part=files_by_part)
