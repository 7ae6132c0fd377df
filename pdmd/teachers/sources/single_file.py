"""A checkpoint of Stable Diffusion 1.5 or SDXL in a single .safetensors file. It is converted once to a pipeline's
folder in pdmd's cache, and from then on it is a folder like any other."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pdmd.errors import UserError, explained
from pdmd.io.checksums import cached_sha256
from pdmd.io.files import cache_folder, refuse_pointers, whole_folder
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.pipeline_folder import CONVERTED

#: The first layer of a U-Net. It has more than four input channels in a model for inpainting.
UNET_INPUT = "model.diffusion_model.input_blocks.0.0.weight"


class MayBeLora(UserError):  # noqa: N818 - says what is wrong
    """What was named as a model is none, and may be a LoRA. The command line adds where a LoRA goes."""


@dataclass(frozen=True)
class Architecture:
    """A kind of checkpoint. It is known by the `prefix` of its text encoder's weights. A checkpoint holds no
    configuration and no tokenizer, so these come from the model `configured_by` on the hub."""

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
    """What a file's header says. `dtype` is the precision that loses nothing, and `scheduler` has the options in which
    its scheduler differs from the base model's."""

    architecture: Architecture
    dtype: str
    scheduler: dict[str, object]


def read_checkpoint(file: Path) -> Checkpoint:
    """Raises UserError unless the file is a whole text-to-image checkpoint of one of the ARCHITECTURES."""
    from safetensors import safe_open

    if file.suffix != ".safetensors":
        raise UserError(f"{file} is not a folder or a .safetensors file; convert a .ckpt first: it can hold code")
    refuse_pointers([file])
    with explained(f"cannot read {file}"), safe_open(file, "numpy") as opened:
        names, metadata = set(opened.keys()), opened.metadata() or {}
        dtypes = {opened.get_slice(name).get_dtype() for name in names if name.endswith(".weight")}
        channels = opened.get_slice(UNET_INPUT).get_shape()[1] if UNET_INPUT in names else 0
    known = [kind for kind in ARCHITECTURES if any(name.startswith(kind.prefix) for name in names)]
    if channels != 4 or not known or "edm_mean" in names or "edm_vpred.sigma_max" in names:
        raise MayBeLora(
            f"{file} is not a whole text-to-image checkpoint of Stable Diffusion 1.5 or SDXL; give other models as a "
            "folder in diffusers' format"
        )
    # These marks are how kohya's scripts and ComfyUI tell a fine-tune that predicts v. diffusers ignores them.
    scheduler: dict[str, object] = {}
    if "v_pred" in names or metadata.get("modelspec.prediction_type") == "v":
        scheduler["prediction_type"] = "v_prediction"
    if "ztsnr" in names:
        scheduler["rescale_betas_zero_snr"] = True
    dtype = "float16" if dtypes == {"F16"} else "bfloat16" if dtypes == {"BF16"} else "float32"
    return Checkpoint(known[0], dtype, scheduler)


def converted(file: Path) -> Path:
    """The pipeline's folder for a checkpoint, named by the file's checksum. Raises UserError if the file is not such
    a checkpoint, or if the configuration cannot be downloaded."""
    checkpoint = read_checkpoint(file)
    folder = cache_folder(CONVERTED) / cached_sha256(file)
    if not folder.is_dir():
        # Another process may finish the same conversion first.
        with suppress(FileExistsError), whole_folder(folder) as temporary:
            _convert(file, checkpoint, temporary)
    return folder


def _convert(file: Path, checkpoint: Checkpoint, to: Path) -> None:
    import diffusers
    import torch

    kind, dtype = checkpoint.architecture, getattr(torch, checkpoint.dtype)
    try:
        _, config = small_files(kind.configured_by)
    except UserError as error:
        raise UserError(f"{file} needs the configuration and tokenizer of its base model, but {error}") from error
    with explained(f"cannot convert {file} to a {kind.pipeline} in {to.parent}"):
        pipeline = getattr(diffusers, kind.pipeline).from_single_file(str(file), config=str(config.path), dtype=dtype)
        if checkpoint.scheduler:  # SD 1.5's own scheduler cannot rescale its betas
            options = checkpoint.scheduler | {"clip_sample": False}
            pipeline.scheduler = diffusers.DDIMScheduler.from_config(pipeline.scheduler.config, **options)
        for part in pipeline.components.values():
            if isinstance(part, torch.nn.Module) and any(weight.is_meta for weight in part.parameters()):
                raise ValueError("it lacks some weights")
        pipeline.save_pretrained(to)
