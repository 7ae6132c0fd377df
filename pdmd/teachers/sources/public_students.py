"""A table of the few-step models that others have published, with the settings at which their makers sample them.

The files of such a model or LoRA usually do not say how many steps it needs. So pdmd recognises it by its name, and
`pdmd.sample.resolve` takes its settings from this table. For example, a folder called sdxl-turbo gets the settings
{"steps": 1, "guidance": 0.0}. The table is PUBLIC_STUDENTS, and `recognise_public_student` looks a model up in it.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pdmd.teachers.sources.lora_files import as_on_hub, short_name
from pdmd.teachers.sources.published import HUB_IDS
from pdmd.teachers.sources.sampling import Origin, SamplingSettings, stated_by

SDXL = "stabilityai/stable-diffusion-xl-base-1.0"
#: Words in the name of any other model or LoRA which say that it was made for few steps.
FEW_STEP_WORDS = re.compile(r"turbo|lightning|lightx2v|fastwan|schnell|distill|klein-\d", re.IGNORECASE)
#: Further signs of a few-step LoRA in its name. A name such as style_2000steps or style_2_step_500 counts updates.
FEW_STEP_LORA_WORDS = re.compile(
    r"causvid|hyper-?(?:sd|flux)|(?<![a-z])lcm(?![a-z])|(?<![\d.])[1-8]-?steps?(?![a-z\d])", re.IGNORECASE
)
#: The pipeline that FastVideo's folders name. diffusers does not have it.
FASTWAN_PIPELINE = "WanDMDPipeline"


@dataclass(frozen=True)
class PublicStudent:
    """A published few-step model.

    hub_id    its repository on the hub
    pattern   a regular expression that recognises it in the name of a model's folder, or in the path of a LoRA
    source    where its makers say how to sample it
    settings  its official settings, with the keys of a pdmd.json
    loras     for a LoRA, the files that `hub_id` stands for; empty for a whole model
    base      the hub id of the model that it was distilled from, if that is public
    obstacle  why pdmd cannot sample it; empty if it can
    in_name   the settings that the name of the user's LoRA file states, such as {"steps": 8} for "8steps". It is None
              in the table, and `recognise_public_student` fills it in
    """

    hub_id: str
    pattern: str
    source: str
    settings: Mapping[str, Any]
    loras: Sequence[str] = ()
    base: str = ""
    obstacle: str = ""
    in_name: Mapping[str, Any] | None = None

    @property
    def sampling(self) -> SamplingSettings:
        """Its official settings, followed by those in the LoRA's name, which override them."""
        return stated_by(Origin.OFFICIAL, self.settings) | stated_by("the LoRA's name", self.in_name or {})

    @property
    def as_options(self) -> str:
        """How to name the student in a command: usually by its hub id.

        Wan2.2-Lightning has LoRAs for two base models, text-to-video and image-to-video, in one repository. A hub id
        can stand for only one student, the first in the table. So the other is named with --model and --lora.
        """
        first = lora_by_hub_id(self.hub_id)
        hub_id_suffices = first is None or first.base == self.base
        if hub_id_suffices:
            return self.hub_id
        return " ".join([f"--model {self.base}", *(f"--lora {file}" for file in self.loras)])


def _wan_lightning(task: str, folder: str) -> PublicStudent:
    hub_id = "lightx2v/Wan2.2-Lightning"
    files = [f"{hub_id}/{folder}/{expert}_noise_model.safetensors" for expert in ("high", "low")]
    pattern, source = r"wan2\.?2.*(lightning|4steps-lora)", "wan/configs in ModelTC/Wan2.2-Lightning"
    settings = {"steps": 4, "shift": 5.0, "guidance": 1.0}
    return PublicStudent(hub_id, pattern, source, settings, files, HUB_IDS[f"wan2.2-{task}-a14b"])


def _klein(size: str) -> PublicStudent:
    """Return the entry for FLUX.2-klein. It needs no settings: its model_index.json says that it is distilled."""
    hub_id, base = f"black-forest-labs/FLUX.2-klein-{size}B", HUB_IDS[f"flux.2-klein-base-{size}b"]
    return PublicStudent(hub_id, rf"^flux\.?2.klein.{size}b$", "its model_index.json", {}, base=base)


def _lcm_lora(version: str, base: str) -> PublicStudent:
    hub_id = f"latent-consistency/lcm-lora-{version}"
    settings = {"steps": 4, "guidance": 1.0, "scheduler": "LCMScheduler"}
    source = "diffusers' guide to latent consistency models"
    return PublicStudent(hub_id, r"lcm[-_]lora", source, settings, [hub_id], base)


FASTWAN = PublicStudent(
    "FastVideo/FastWan2.2-TI2V-5B-FullAttn-Diffusers",
    r"^fastwan",
    "FastVideo's DmdDenoisingStage",
    {"steps": 3, "guidance": 1.0},
    base=HUB_IDS["wan2.2-ti2v-5b"],
)
PUBLIC_STUDENTS = (
    _wan_lightning("t2v", "Wan2.2-T2V-A14B-4steps-lora-250928"),
    _wan_lightning("i2v", "Wan2.2-I2V-A14B-4steps-lora-rank64-Seko-V1"),
    PublicStudent(
        "lightx2v/Qwen-Image-Lightning",
        r"qwen.image.lightning",
        "generate_with_diffusers.py in ModelTC/Qwen-Image-Lightning",
        {"steps": 4, "shift": 3.0, "guidance": 1.0, "prompt_suffix": ", Ultra HD, 4K, cinematic composition."},
        ["lightx2v/Qwen-Image-Lightning/Qwen-Image-Lightning-4steps-V2.0-bf16.safetensors"],
        HUB_IDS["qwen-image"],
    ),
    _lcm_lora("sdxl", SDXL),
    _lcm_lora("sdv1-5", "stable-diffusion-v1-5/stable-diffusion-v1-5"),
    PublicStudent(
        "tianweiy/DMD2",
        r"dmd2_sdxl_4step",
        "the README of tianweiy/DMD2",
        {"steps": 4, "guidance": 0.0, "scheduler": "LCMScheduler", "timesteps": [999, 749, 499, 249]},
        ["tianweiy/DMD2/dmd2_sdxl_4step_lora_fp16.safetensors"],
        SDXL,
    ),
    PublicStudent("stabilityai/sdxl-turbo", r"^sdxl.turbo$", "diffusers' guide to it", {"steps": 1, "guidance": 0.0}),
    PublicStudent(
        "black-forest-labs/FLUX.1-schnell",
        r"^flux\.?1.schnell$",
        "diffusers' guide to FLUX",
        {"steps": 4, "call": {"guidance_scale": 0.0, "max_sequence_length": 256}},
    ),
    PublicStudent(
        "Tongyi-MAI/Z-Image-Turbo",
        r"^z.image.turbo$",
        "the example of ZImagePipeline",
        {"steps": 8, "guidance": 0.0},
        base=HUB_IDS["z-image"],
    ),
    _klein("4"),
    _klein("9"),
    FASTWAN,
    replace(
        FASTWAN,
        hub_id="FastVideo/FastWan2.1-T2V-1.3B-Diffusers",
        base=HUB_IDS["wan2.1-1.3b"],
        obstacle="it needs FastVideo's sparse attention",
    ),
    PublicStudent(
        "lightx2v/Wan2.1-T2V-14B-StepDistill-CfgDistill",
        r"^wan2\.?1.t2v.14b.stepdistill",
        "",
        {},
        base=HUB_IDS["wan2.1-14b"],
        obstacle="it is not in diffusers' format",
    ),
    PublicStudent(
        "Efficient-Large-Model/Sana_Sprint_1.6B_1024px_diffusers",
        r"^sana.sprint",
        "the defaults of SanaSprintPipeline",
        {"steps": 2, "guidance": 4.5},
    ),
)


def lora_by_hub_id(name: str) -> PublicStudent | None:
    """Return the first public LoRA in the repository `name`; None if there is none.

    If the name has a revision, as in owner/name@revision, that revision is put into the names of the LoRA's files.
    """
    repository, separator, revision = name.partition("@")
    for student in PUBLIC_STUDENTS:
        if student.loras and student.hub_id.lower() == repository.lower():
            with_revision = student.hub_id + separator + revision
            files = [file.replace(student.hub_id, with_revision) for file in student.loras]
            return replace(student, loras=files)
    return None


def recognise_public_student(model: str, pipeline_class: str, loras: Sequence[str]) -> PublicStudent | None:
    """Return the public student that the model named `model` is, with these `loras` merged in; None if it is unknown.

    The names of the LoRAs are tried first, then the class of the model's pipeline, and then the model's name.
    """
    for lora in loras:
        if student := _recognised_lora(lora):
            return student
    if pipeline_class == FASTWAN_PIPELINE:
        return FASTWAN
    folder = _as_published(model.partition("@")[0]).name
    for student in PUBLIC_STUDENTS:
        is_usable_model = not student.loras and not student.obstacle
        if is_usable_model and re.search(student.pattern, folder, re.IGNORECASE):
            return student
    return None


def _recognised_lora(lora: str) -> PublicStudent | None:
    """Return the public student that a LoRA is, judged by the names of its file and folder; None if it is unknown.

    These names may also state the number of steps, as in Qwen-Image-Lightning-8steps.
    """
    folder_and_file = "/".join(_as_published(lora).parts[-2:])
    for student in PUBLIC_STUDENTS:
        if student.loras and re.search(student.pattern, folder_and_file, re.IGNORECASE):
            steps = re.search(r"(?<![\d.])([1-9]\d?)steps", folder_and_file)
            return replace(student, in_name={"steps": int(steps[1])}) if steps else student
    return None


def _as_published(path: str) -> Path:
    """Return a path with the model's name as its makers spell it. ModelScope's cache writes each dot as ___."""
    return as_on_hub(Path(path.replace("___", ".")))


def student_of(base: str) -> PublicStudent | None:
    """Return the first public student that was distilled from the model with this hub id; None if there is none."""
    return next((student for student in PUBLIC_STUDENTS if student.base == base), None)


def needs_few_steps(name: str) -> bool:
    """Return whether the name of a model or a LoRA file says that it is distilled already."""
    is_public = recognise_public_student(name, "", [name])  # tries the name both as a LoRA and as a model
    return bool(is_public or FEW_STEP_WORDS.search(short_name(name)))


def is_named_as_few_step_lora(lora: str, model: str) -> bool:
    """Return whether a LoRA's name says that it distils a model.

    A word that only names the base does not count: ink_z_image_turbo is a style if the `model` is Z-Image-Turbo, and
    ink_klein-4b is a style for any model.
    """
    name = short_name(lora).lower().replace("klein", "")
    words = FEW_STEP_WORDS.findall(name) + FEW_STEP_LORA_WORDS.findall(name)
    return bool(_recognised_lora(lora)) or any(word not in model.lower() for word in words)
