"""How a checkpoint of Stable Diffusion is sampled, according to its marks, its header and the .yaml beside it.
diffusers reads none of these."""

from __future__ import annotations

import math
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.errors import explained
from pdmd.teachers.sources.headers import PREDICTIONS, stated_training

#: The noise schedule in a .yaml: its key, the scheduler's option, and Stable Diffusion's value.
SCHEDULE = (
    ("linear_start", "beta_start", 0.00085),
    ("linear_end", "beta_end", 0.012),
    ("timesteps", "num_train_timesteps", 1000),
)
#: The last of Stable Diffusion's `alphas_cumprod`. Below ZERO_SNR, the last timestep is pure noise.
LAST_ALPHA, ZERO_SNR = 0.00466, 1e-5


@dataclass(frozen=True)
class CheckpointSampling:
    """What a checkpoint says about its sampling.

    scheduler  the options in which the scheduler differs from the base model's
    marked     those of them that the file's marks state, which is all that earlier versions followed
    clip_skip  how many of CLIP's last layers are skipped
    ignored    sentences about what is stated and not followed
    """

    scheduler: dict[str, object]
    marked: dict[str, object]
    clip_skip: int
    ignored: list[str]


def read_sampling(file: Path, opened: Any, is_xl: bool) -> CheckpointSampling:
    """`opened` is the file, opened by safetensors. Raises UserError if its .yaml cannot be read."""
    names, metadata = set(opened.keys()), opened.metadata() or {}
    marked: dict[str, object] = {}
    if "v_pred" in names or metadata.get("modelspec.prediction_type") == "v":  # as kohya's scripts and ComfyUI do
        marked["prediction_type"] = "v_prediction"
    if "ztsnr" in names:
        marked["rescale_betas_zero_snr"] = True

    training, ignored = stated_training(metadata), list[str]()
    scheduler, clip_skip = dict(marked), training.clip_skip
    predictions, zero_snr = [training.prediction], training.zero_snr
    for config in filter(Path.is_file, (file.with_suffix(".yaml"), file.with_suffix(".yml"))):
        with explained(f"cannot read {config}, which configures {file.name}"):
            model = _entry(_read_yaml(config), "model", "params")
            if not isinstance(model, dict):
                ignored.append(f"{config} is not used, because it has no model.params")
                continue
            predictions.append(_prediction(model))
            zero_snr = zero_snr or "ZeroSNR" in str(model.get("denoiser_config"))
            clip_skip = clip_skip or _clip_skip(model)
            scheduler |= _schedule(model)

    last_alpha = _last_alpha(opened) if "alphas_cumprod" in names else LAST_ALPHA
    if last_alpha < ZERO_SNR:
        zero_snr = True
    elif not math.isclose(last_alpha, LAST_ALPHA, rel_tol=0.1) and scheduler == marked:
        ignored.append(f"{file} stores a noise schedule of its own in alphas_cumprod, and is sampled with its base's")
    for prediction in predictions:
        if prediction in ("v_prediction", "sample"):  # merged models often keep a stale "epsilon"
            scheduler.setdefault("prediction_type", prediction)
        elif prediction not in (None, "epsilon"):
            ignored.append(f"{file} is said to predict {prediction!r}, which pdmd does not know")
    if zero_snr and "prediction_type" in scheduler:
        scheduler["rescale_betas_zero_snr"] = True
    elif zero_snr and not marked:
        ignored.append(f"{file} was trained with zero terminal SNR, and is sampled without, because it predicts noise")
    if is_xl and clip_skip > 1:
        ignored.append(f"{file} states clip skip {clip_skip + 1}, but SDXL is trained and sampled with clip skip 2")
    return CheckpointSampling(scheduler, marked, 0 if is_xl else clip_skip, ignored)


def _read_yaml(file: Path) -> Any:
    """PyYAML is imported only here, because an installation for comparing alone lacks it."""
    import yaml  # type: ignore[import-untyped,unused-ignore]

    return yaml.safe_load(file.read_bytes())


def _entry(table: Any, *keys: str) -> Any:
    """The value under these keys in nested tables; None if there is none."""
    for key in keys:
        table = table.get(key) if isinstance(table, dict) else None
    return table


def _prediction(model: dict[str, Any]) -> str | None:
    """SD 1.5's configuration names the prediction, and SDXL's the class that scales the network's output."""
    if str(_entry(model, "denoiser_config", "params", "scaling_config", "target")).endswith(".VScaling"):
        return "v_prediction"
    stated = model.get("parameterization")
    return None if stated is None else PREDICTIONS.get(stated, stated)


def _clip_skip(model: dict[str, Any]) -> int:
    encoder = _entry(model, "cond_stage_config", "params") or {}
    if encoder.get("layer") == "hidden" and (encoder.get("layer_idx") or 0) < 0:
        return -int(encoder["layer_idx"]) - 1
    return int(encoder.get("layer") == "penultimate")


def _schedule(model: dict[str, Any]) -> dict[str, object]:
    options: dict[str, object] = {}
    for key, option, usual in SCHEDULE:
        value = type(usual)(model.get(key, usual))  # YAML reads 1e-4 as text
        if value != usual:
            options[option] = value
    return options


def _last_alpha(opened: Any) -> float:
    """The last of `alphas_cumprod`. In precisions that numpy cannot read, it is taken for the usual one."""
    is_readable = opened.get_slice("alphas_cumprod").get_dtype() in ("F16", "F32", "F64")
    return float(opened.get_tensor("alphas_cumprod")[-1]) if is_readable else LAST_ALPHA
