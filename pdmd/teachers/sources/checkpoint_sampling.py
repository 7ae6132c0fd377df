"""Reads how a Stable Diffusion checkpoint in a single file must be sampled.

A fine-tune may predict v instead of noise, have another noise schedule, or skip CLIP's last layers. It says so in up to
three places, none of which diffusers reads:

- its "marks": tensors called `v_pred` and `ztsnr`, or a prediction type of "v" in the header;
- what the training scripts have written into the safetensors header;
- a .yaml of the same name beside the file, in the format of Stable Diffusion's original code.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.errors import explained
from pdmd.teachers.sources.headers import PREDICTIONS, stated_training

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


@dataclass(frozen=True)
class CheckpointSampling:
    """What a checkpoint says about its sampling.

    scheduler  the options in which its scheduler differs from the base model's
    marked     the part of `scheduler` that the file's marks state. Earlier versions of pdmd followed only this part
    clip_skip  how many of CLIP's last layers are skipped
    warnings   about what the checkpoint states and pdmd does not follow
    """

    scheduler: dict[str, object]
    marked: dict[str, object]
    clip_skip: int
    warnings: list[str]


def read_sampling(file: Path, opened: Any, is_xl: bool) -> CheckpointSampling:
    """Return how a checkpoint is sampled. `opened` is the file, opened by safetensors, and `is_xl` is true for SDXL.

    Raises UserError if the .yaml beside the file cannot be read.
    """
    names = set(opened.keys())
    metadata = opened.metadata() or {}
    marked = _marked_options(names, metadata)
    scheduler = dict(marked)
    warnings: list[str] = []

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
                warnings.append(f"{config} is not used, because it has no model.params")
                continue
            predictions.append(_prediction(params))
            zero_snr = zero_snr or "ZeroSNR" in str(params.get("denoiser_config"))
            clip_skip = clip_skip or _clip_skip(params)
            scheduler |= _schedule(params)

    # The file may store its noise schedule as a tensor. pdmd does not sample with that tensor, but reads its last value
    # to detect zero terminal SNR, and to warn of an unusual schedule that no .yaml describes.
    last_alpha = _last_alpha(opened) if "alphas_cumprod" in names else LAST_ALPHA
    yaml_has_schedule = scheduler != marked  # so far, only a .yaml's schedule can have been added to the marks
    if last_alpha < ZERO_SNR:
        zero_snr = True
    elif not math.isclose(last_alpha, LAST_ALPHA, rel_tol=0.1) and not yaml_has_schedule:
        warnings.append(f"{file} stores a noise schedule of its own in alphas_cumprod, and is sampled with its base's")

    warnings += _unknown_prediction_warnings(file, predictions)
    # The first prediction type other than noise wins, because merged models often keep a stale "epsilon".
    for prediction in predictions:
        if prediction in ("v_prediction", "sample"):
            scheduler.setdefault("prediction_type", prediction)

    predicts_noise = "prediction_type" not in scheduler
    if zero_snr and not predicts_noise:
        scheduler["rescale_betas_zero_snr"] = True
    elif zero_snr and not marked:  # with the mark `ztsnr`, `scheduler` has the option already
        warnings.append(f"{file} was trained with zero terminal SNR, and is sampled without, because it predicts noise")

    if is_xl and clip_skip > 1:
        warnings.append(f"{file} states clip skip {clip_skip + 1}, but SDXL is trained and sampled with clip skip 2")
    return CheckpointSampling(scheduler, marked, 0 if is_xl else clip_skip, warnings)


def _unknown_prediction_warnings(file: Path, predictions: list[str | None]) -> list[str]:
    unknown = [name for name in predictions if name not in (None, "epsilon", "v_prediction", "sample")]
    return [f"{file} is said to predict {prediction!r}, which pdmd does not know" for prediction in unknown]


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
