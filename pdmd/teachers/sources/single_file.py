"""Converts a checkpoint of Stable Diffusion 1.5 or SDXL in a single .safetensors file to a diffusers folder.

The folder is kept in pdmd's cache, so a file is converted only once. From then on, pdmd treats it like any other
pipeline's folder.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from pdmd.errors import UserError, explained, warn_once
from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.files import cache_folder, parse_json, refuse_pointers, whole_folder, write_text
from pdmd.libraries.differences import dtype_option
from pdmd.teachers.sources.checkpoint_sampling import CheckpointSampling, read_sampling
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.headers import first_and_count, open_tensors, scales_in, warn_of_unused
from pdmd.teachers.sources.pipeline_folder import CONVERTED

#: The prefixes of the U-Net's tensors, and of those of the other networks.
UNET = "model.diffusion_model."
NETWORKS = ("first_stage_model.", "cond_stage_model.", "conditioner.")
#: Tensors that hold no weights of a pipeline: the noise schedule, constants of CLIP, and "marks". A mark is a tensor
#: such as `v_pred`, whose mere presence says how the model must be sampled.
NOT_WEIGHTS = re.compile(
    r"^(v_pred|ztsnr|betas|logvar|denoiser\.sigmas|model_ema\.(decay|num_updates)|posterior_\w+|\w*alphas_cumprod\w*)$"
    r"|\.(position_ids|logit_scale)$"
)
#: The file in a converted folder that lists the checkpoint's tensors which the conversion has left out.
UNUSED_FILE = "unused_tensors.json"
#: The first layer of a U-Net. It has more than four input channels in a model for inpainting.
UNET_INPUT = f"{UNET}input_blocks.0.0.weight"


class MayBeLora(UserError):  # noqa: N818 - says what is wrong
    """What the user has named as a model is not a model, and may be a LoRA. The CLI adds how to pass a LoRA."""


@dataclass(frozen=True)
class Architecture:
    """A kind of checkpoint.

    prefix         how the names of its text encoder's weights begin, by which the kind is recognised
    pipeline       the name of diffusers' pipeline class for it
    configured_by  the hub id of its base model, which supplies the configuration and tokenizer that a checkpoint lacks
    """

    prefix: str
    pipeline: str
    configured_by: str


ARCHITECTURES = (
    Architecture("conditioner.embedders.1.", "StableDiffusionXLPipeline", "stabilityai/stable-diffusion-xl-base-1.0"),
    Architecture(
        "cond_stage_model.transformer.", "StableDiffusionPipeline", "stable-diffusion-v1-5/stable-diffusion-v1-5"
    ),
)


@dataclass(frozen=True)
class Checkpoint:
    """What is known of a checkpoint before it is converted.

    architecture  SD 1.5 or SDXL
    dtype         the precision in which its weights can be converted without loss
    has_scales    whether it has 8-bit weights that must be multiplied by their scales
    sampling      what it says about its scheduler and its clip skip
    """

    architecture: Architecture
    dtype: str
    has_scales: bool
    sampling: CheckpointSampling

    @property
    def settings(self) -> dict[str, Any]:
        """The arguments that the checkpoint needs in its pipeline's call, as the keys of a pdmd.json."""
        return {"call": {"clip_skip": self.sampling.clip_skip}} if self.sampling.clip_skip else {}


def read_checkpoint(file: Path) -> Checkpoint:
    """Describe a checkpoint, without loading its weights.

    Raises UserError unless the file is a whole text-to-image checkpoint of one of the ARCHITECTURES.
    """
    if file.suffix != ".safetensors":
        raise UserError(f"{file} is not a folder or a .safetensors file; convert a .ckpt first: it can hold code")
    refuse_pointers([file])  # a clone without Git LFS has a small pointer in place of the weights
    with explained(f"cannot read {file}"), open_tensors(file) as opened:
        names = set(opened.keys())
        dtypes = {opened.get_slice(name).get_dtype() for name in names if name.endswith(".weight")}
        input_channels = opened.get_slice(UNET_INPUT).get_shape()[1] if UNET_INPUT in names else 0
    architecture = _architecture_of(names)
    has_edm_schedule = "edm_mean" in names or "edm_vpred.sigma_max" in names
    # pdmd supports neither inpainting models, which have more input channels, nor models with EDM's noise schedule.
    if input_channels != 4 or architecture is None or has_edm_schedule:
        raise MayBeLora(
            f"{file} is not a whole text-to-image checkpoint of Stable Diffusion 1.5 or SDXL; give other models as a "
            "folder in diffusers' format"
        )
    if "U8" in dtypes:
        raise UserError(f"{file} is quantised to fewer than eight bits; give the model in 8, 16 or 32 bits")
    with open_tensors(file) as opened:
        sampling = read_sampling(file, opened, is_xl="XL" in architecture.pipeline)
    return Checkpoint(architecture, _lossless_dtype(dtypes), bool(scales_in(names)), sampling)


def _architecture_of(tensor_names: set[str]) -> Architecture | None:
    for architecture in ARCHITECTURES:
        if any(name.startswith(architecture.prefix) for name in tensor_names):
            return architecture
    return None


def _lossless_dtype(stored_dtypes: set[str]) -> str:
    """Return the name of a torch dtype that can hold weights in all of these dtypes of safetensors."""
    if stored_dtypes == {"F16"}:
        return "float16"
    if stored_dtypes == {"BF16"}:
        return "bfloat16"
    return "float32"


def converted(file: Path) -> Path:
    """Return the folder of a checkpoint's pipeline, and convert the checkpoint first unless the cache has it.

    Warns of the tensors and settings in the file that the pipeline does not use. Raises UserError if the file is not a
    supported checkpoint, if its U-Net has more layers than its base's, or if the configuration cannot be downloaded.
    """
    checkpoint = read_checkpoint(file)
    folder = cache_folder(CONVERTED) / _converted_name(file, checkpoint)
    if not folder.is_dir():
        # Another process may finish the same conversion first.
        with suppress(FileExistsError), whole_folder(folder) as temporary:
            _convert(file, checkpoint, temporary)
            _unused_tensors(file, checkpoint, temporary)  # only to write UNUSED_FILE before the folder is in place
    unused = _unused_tensors(file, checkpoint, folder)
    if in_unet := [name for name in unused if name.startswith(UNET)]:
        raise UserError(
            f"{file} has {first_and_count(in_unet)}, for which its base's U-Net has no place; give the model as a "
            "folder in diffusers' format"
        )
    if unused:
        warn_of_unused(file, unused)
    for sentence in checkpoint.sampling.warnings:
        warn_once(sentence)
    return folder


def _converted_name(file: Path, checkpoint: Checkpoint) -> str:
    """Return the name of the converted folder, which also identifies the model. It is usually the file's checksum.

    Earlier versions of pdmd converted two kinds of files to another model than today's:

    - A file with 8-bit weights, whose scales they ignored.
    - A file with scheduler options beyond those that its marks state (`sampling.marked`), which they ignored too.

    Such a file must not find its old conversion in the cache. So its name also hashes the scheduler's options.
    """
    sha256, scheduler = cached_sha256(file), checkpoint.sampling.scheduler
    earlier_versions_differ = checkpoint.has_scales or scheduler != checkpoint.sampling.marked
    if earlier_versions_differ:
        return json_sha256([sha256, scheduler], sort_keys=True)
    return sha256


def _convert(file: Path, checkpoint: Checkpoint, to: Path) -> None:
    """Load the checkpoint with diffusers, give it its scheduler, and save the pipeline in the folder `to`."""
    import diffusers
    import torch
    from safetensors.torch import load_file, save_file

    from pdmd.teachers.sources.quantised import dequantised

    class_name = checkpoint.architecture.pipeline
    dtype = getattr(torch, checkpoint.dtype)
    try:
        _, config = small_files(checkpoint.architecture.configured_by)
    except UserError as error:
        raise UserError(f"{file} needs the configuration and tokenizer of its base model, but {error}") from error
    with explained(f"cannot convert {file} to a {class_name} in {to.parent}"), TemporaryDirectory(dir=to) as scratch:
        plain_file = file
        if checkpoint.has_scales:
            # diffusers would ignore the scales, so they are applied first. That needs a temporary file, because
            # diffusers reads a pipeline only from a file.
            plain_file = Path(scratch, file.name)
            save_file(dequantised(load_file(file)), plain_file)
        precision = dtype_option("diffusers", dtype)
        pipeline_class = getattr(diffusers, class_name)
        pipeline = pipeline_class.from_single_file(str(plain_file), config=str(config.path), **precision)
        if checkpoint.sampling.scheduler:
            # The checkpoint needs other scheduler options than its base. It gets DDIM, because SD 1.5's own scheduler
            # cannot rescale its betas to a terminal SNR of zero.
            options = checkpoint.sampling.scheduler | {"clip_sample": False}
            pipeline.scheduler = diffusers.DDIMScheduler.from_config(pipeline.scheduler.config, **options)
        for part in pipeline.components.values():  # a weight that the file lacks stays on the meta device
            if isinstance(part, torch.nn.Module) and any(weight.is_meta for weight in part.parameters()):
                raise ValueError("it lacks some weights")
        pipeline.save_pretrained(to)


def _unused_tensors(file: Path, checkpoint: Checkpoint, folder: Path) -> list[str]:
    """Return the names of the checkpoint's tensors that the converted pipeline in `folder` does not have.

    The comparison reads all weights, so its result is stored in that folder and reused.
    """
    record = folder / UNUSED_FILE
    with explained(f"cannot compare {file} with {folder}"):
        if record.is_file():
            return list(parse_json(record.read_bytes()))
        from pdmd.teachers.sources.lost_tensors import left_out

        converted_files = sorted(folder.glob("*/*.safetensors"))
        lost = left_out(file, converted_files, checkpoint.dtype, preferred_prefixes=(UNET, *NETWORKS))
    unused = [name for name in lost if not NOT_WEIGHTS.search(name)]
    with suppress(OSError, UserError):  # the cache may be read-only
        write_text(record, json.dumps(unused))
    return unused
