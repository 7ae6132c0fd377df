"""Converts a checkpoint of Stable Diffusion 1.5 or SDXL in a single .safetensors file to a diffusers folder.

`converted(file)` returns that folder. It is kept in pdmd's cache, so a file is converted only once, and from then on
pdmd treats it like any other pipeline. diffusers does the conversion itself. This file makes up for two things that
diffusers misses:

1. It silently drops the tensors that it has no place for. `_unused_tensors` finds them.
2. It does not notice if a fine-tune predicts v instead of noise, has another noise schedule, or skips CLIP's last
   layers. `read_sampling` looks for that in three places:
   - the file's "marks": tensors called `v_pred` and `ztsnr`, or a prediction type of "v" in the header;
   - what the training scripts have written into the safetensors header;
   - a .yaml of the same name beside the file, in the format of Stable Diffusion's original code.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, explained
from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import cache_folder, parse_json, refuse_pointers, whole_folder, write_text
from pdmd.io.libraries.differences import dtype_option
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.headers import (
    PREDICTIONS,
    QUANTISATION_MARK,
    first_and_count,
    open_tensors,
    report_unused,
    scales_in,
    stated_training,
    tensor_files,
)
from pdmd.teachers.sources.pipeline_folder import CONVERTED

if TYPE_CHECKING:  # the command line imports this module before it needs torch
    from torch import Tensor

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
#: The options of the noise schedule. Each row has the key in a .yaml, the name of the option in diffusers' scheduler,
#: and Stable Diffusion's value.
SCHEDULE = (
    ("linear_start", "beta_start", 0.00085),
    ("linear_end", "beta_end", 0.012),
    ("timesteps", "num_train_timesteps", 1000),
)
#: LAST_ALPHA is the last of Stable Diffusion's `alphas_cumprod`. If a checkpoint's is below ZERO_SNR, its last timestep
#: is pure noise ("zero terminal SNR").
LAST_ALPHA, ZERO_SNR = 0.00466, 1e-5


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


def converted(file: Path) -> Path:
    """Return the folder of a checkpoint's pipeline, and convert the checkpoint first unless the cache has it.

    Names the tensors and settings in the file that the pipeline does not use. Raises UserError if the file is not a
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
    in_unet = [name for name in unused if name.startswith(UNET)]
    if in_unet:
        raise UserError(
            f"{file} has {first_and_count(in_unet)}, for which its base's U-Net has no place; give the model as a "
            "folder in diffusers' format"
        )
    if unused:
        report_unused(file, unused)
    for sentence in checkpoint.sampling.notes:
        log_once_per_command(sentence)
    return folder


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


def _converted_name(file: Path, checkpoint: Checkpoint) -> str:
    """Return the name of the converted folder, which also identifies the model. It is usually the file's checksum.

    For a file with 8-bit weights, or with scheduler options beyond its marks, the name also hashes those options.
    Results store the name, so this rule must not change.
    """
    sha256, scheduler = cached_sha256(file), checkpoint.sampling.scheduler
    if checkpoint.has_scales or scheduler != checkpoint.sampling.marked:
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
        converted_files = sorted(folder.glob("*/*.safetensors"))
        lost = _left_out(file, converted_files, checkpoint.dtype, preferred_prefixes=(UNET, *NETWORKS))
    unused = [name for name in lost if not NOT_WEIGHTS.search(name)]
    with suppress(OSError, UserError):  # the cache may be read-only
        write_text(record, json.dumps(unused))
    return unused


def _left_out(original: Path, converted: Sequence[Path], dtype: str, preferred_prefixes: tuple[str, ...]) -> list[str]:
    """Return the names of the tensors in the file `original` that are in none of the `converted` files.

    diffusers renames tensors, and does not tell which it has used. So tensors are recognised by their values, in
    `dtype`, the precision of the conversion. They may have been reshaped, transposed, or split into queries, keys and
    values.

    Each converted tensor accounts for only one original. So if two originals are equal and only one was converted, the
    other is reported. Originals whose names begin with one of the `preferred_prefixes` are matched first.
    """
    import torch

    from pdmd.teachers.sources.quantised import WeightReader

    precision = getattr(torch, dtype)
    original_tensors = tensor_files([original])
    unmatched: Counter[tuple[int, int]] = Counter()  # the fingerprints of the converted tensors
    for file in converted:
        reader = WeightReader(tensor_files([file]), {})
        for name in reader.stored:
            unmatched[_fingerprint(reader.read(name).to(precision))] += 1

    # A quantised file also has the scales of its weights and other marks of quantisation. These do not count as lost.
    scales = scales_in(original_tensors)
    weights = [name for name in original_tensors.keys() - scales.values() if not QUANTISATION_MARK.search(name)]
    reader = WeightReader(original_tensors, scales)
    lost = []
    for name in sorted(weights, key=lambda name: (not name.startswith(preferred_prefixes), name)):
        x = reader.read(name).to(precision)
        is_fused_qkv = ".in_proj_" in name
        needed = Counter(map(_fingerprint, x.chunk(3) if is_fused_qkv else [x]))
        if all(unmatched[fingerprint] >= count for fingerprint, count in needed.items()):
            unmatched.subtract(needed)
        else:
            lost.append(name)
    return lost


def _fingerprint(x: Tensor) -> tuple[int, int]:
    """Return the number of elements and the sum of their bit patterns. Neither depends on the elements' order."""
    import torch

    bits = x.flatten().view(torch.int32 if x.element_size() == 4 else torch.int16)
    return len(bits), int(bits.sum(dtype=torch.int64))


# How a checkpoint must be sampled


@dataclass(frozen=True)
class CheckpointSampling:
    """What a checkpoint says about its sampling.

    scheduler  the options in which its scheduler differs from the base model's
    marked     the part of `scheduler` that the file's marks state
    clip_skip  how many of CLIP's last layers are skipped
    unfollowed a noise schedule or a prediction type that the checkpoint needs, and pdmd cannot follow
    notes      about what else it states in vain
    """

    scheduler: dict[str, object]
    marked: dict[str, object]
    clip_skip: int
    unfollowed: list[str]
    notes: list[str]


def read_sampling(file: Path, opened: Any, is_xl: bool) -> CheckpointSampling:
    """Return how a checkpoint is sampled. `opened` is the file, opened by safetensors, and `is_xl` is true for SDXL.

    Raises UserError if the .yaml beside the file cannot be read.
    """
    names = set(opened.keys())
    metadata = opened.metadata() or {}
    marked = _marked_options(names, metadata)
    scheduler = dict(marked)
    notes: list[str] = []

    # Collect what the header and the .yaml state.
    training = stated_training(metadata)
    predictions = [training.prediction]
    zero_snr = training.zero_snr
    clip_skip = training.clip_skip
    for config in file.with_suffix(".yaml"), file.with_suffix(".yml"):
        if not config.is_file():
            continue
        with explained(f"cannot read {config}, which configures {file.name}"):
            params = _entry(_read_yaml(config), "model", "params")
            if not isinstance(params, dict):
                notes.append(f"{config} is not used, because it has no model.params")
                continue
            predictions.append(_prediction(params))
            zero_snr = zero_snr or "ZeroSNR" in str(params.get("denoiser_config"))
            clip_skip = clip_skip or _clip_skip(params)
            scheduler |= _schedule(params)

    # The file may store its noise schedule as a tensor. pdmd does not sample with that tensor, but reads its last value
    # to detect zero terminal SNR, and to notice an unusual schedule that no .yaml describes.
    last_alpha = _last_alpha(opened) if "alphas_cumprod" in names else LAST_ALPHA
    yaml_has_schedule = scheduler != marked  # so far, only a .yaml's schedule can have been added to the marks
    known = None, "epsilon", "v_prediction", "sample"
    unfollowed = [f"the prediction type {name!r}" for name in predictions if name not in known]
    if last_alpha < ZERO_SNR:
        zero_snr = True
    elif not math.isclose(last_alpha, LAST_ALPHA, rel_tol=0.1) and not yaml_has_schedule:
        unfollowed.append("a noise schedule of its own in alphas_cumprod")

    # The first prediction type other than noise wins, because merged models often keep a stale "epsilon".
    for prediction in predictions:
        if prediction in ("v_prediction", "sample"):
            scheduler.setdefault("prediction_type", prediction)

    predicts_noise = "prediction_type" not in scheduler
    if zero_snr and not predicts_noise:
        scheduler["rescale_betas_zero_snr"] = True
    elif zero_snr and not marked:  # with the mark `ztsnr`, `scheduler` has the option already
        notes.append(f"{file} was trained with zero terminal SNR, and is sampled without, because it predicts noise")

    if is_xl and clip_skip > 1:
        notes.append(f"{file} states clip skip {clip_skip + 1}, but SDXL is trained and sampled with clip skip 2")
    return CheckpointSampling(scheduler, marked, 0 if is_xl else clip_skip, unfollowed, notes)


def _marked_options(tensor_names: set[str], metadata: dict[str, str]) -> dict[str, object]:
    """Return the scheduler options that a file's marks state. kohya's scripts and ComfyUI use the same marks."""
    options: dict[str, object] = {}
    if "v_pred" in tensor_names or metadata.get("modelspec.prediction_type") == "v":
        options["prediction_type"] = "v_prediction"
    if "ztsnr" in tensor_names:
        options["rescale_betas_zero_snr"] = True
    return options


def _read_yaml(file: Path) -> Any:
    """Parse a YAML file. PyYAML is imported only here, because an installation that only compares results lacks it."""
    import yaml  # type: ignore[import-untyped,unused-ignore]

    return yaml.safe_load(file.read_bytes())


def _entry(table: Any, *keys: str) -> Any:
    """Return table[keys[0]][keys[1]]..., or None if there is no such entry."""
    for key in keys:
        table = table.get(key) if isinstance(table, dict) else None
    return table


def _prediction(params: dict[str, Any]) -> str | None:
    """Return what the network predicts according to the `model.params` of a .yaml; None if they do not say.

    SD 1.5's configuration names the prediction. SDXL's names the class that scales the network's output.
    """
    if str(_entry(params, "denoiser_config", "params", "scaling_config", "target")).endswith(".VScaling"):
        return "v_prediction"
    stated = params.get("parameterization")
    return None if stated is None else PREDICTIONS.get(stated, stated)


def _clip_skip(params: dict[str, Any]) -> int:
    """Return how many of CLIP's last layers the `model.params` of a .yaml skip. A `layer_idx` of -2 skips one."""
    encoder = _entry(params, "cond_stage_config", "params") or {}
    if encoder.get("layer") == "hidden" and (encoder.get("layer_idx") or 0) < 0:
        return -int(encoder["layer_idx"]) - 1
    return 1 if encoder.get("layer") == "penultimate" else 0


def _schedule(params: dict[str, Any]) -> dict[str, object]:
    """Return the scheduler options in which the `model.params` of a .yaml differ from Stable Diffusion's schedule."""
    options: dict[str, object] = {}
    for key, option, usual in SCHEDULE:
        value = type(usual)(params.get(key, usual))  # YAML reads 1e-4 as text
        if value != usual:
            options[option] = value
    return options


def _last_alpha(opened: Any) -> float:
    """Return the last of the file's `alphas_cumprod`, or the usual value if numpy cannot read the tensor's dtype."""
    is_readable = opened.get_slice("alphas_cumprod").get_dtype() in ("F16", "F32", "F64")
    return float(opened.get_tensor("alphas_cumprod")[-1]) if is_readable else LAST_ALPHA
