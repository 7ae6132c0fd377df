"""Tells the user how an adapter file, such as a LoRA, is read. `report` prints one line for each file:

    LoRA ink.safetensors: rank 16, scale 0.5, from its alpha tensors

The scale is usually alpha / rank, but training tools state alpha in different places, or not at all. adapter_files.py
decides that, and this file only puts its `Scale` into words. The line is a warning if the scale is in doubt.

Further lines say that the file changes nothing, or that layers are left out. Only the file is read, so a dry run
prints the same lines. A tensor's "role" says what it is to its layer, such as "lora_A" or "alpha".
"""

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from safetensors import safe_open

from pdmd.io.console.once import log_once_per_command, note_once_per_command, warn_once_per_command
from pdmd.teachers.adapters.adapter_files import (
    PEFT_CONFIG,
    LayerKeys,
    Reading,
    Scale,
    ScaleOrigin,
    keys_by_layer,
    scale_of,
)
from pdmd.teachers.sources.headers import first_and_count, stated_training
from pdmd.teachers.sources.model_files import SETTINGS_FILE

STRENGTH_OPTIONS = "--lora-strength, or --set teacher_lora_strength in training"
#: The roles of the tensors that are multiplied to give a layer's change.
FACTORS = ("lora_A", "lora_B", "hada_", "lokr_")
#: How the line explains a scale that is not in doubt.
EXPLANATIONS = {
    ScaleOrigin.ALPHA_TENSORS: "from its alpha tensors",
    ScaleOrigin.DIFFUSERS_HEADER: "from the configuration in its header",
    ScaleOrigin.PEFT_FILE: "from {peft_config}",
    ScaleOrigin.HEADER_ALPHA: "from {stated} in its header",
    ScaleOrigin.FOLDED: "since it was converted from kohya's format, which puts alpha into the factors",
    ScaleOrigin.FINETRAINERS_HEADER: "from {stated} in its header",
    ScaleOrigin.UNSTATED: "since it states no alpha",
}


def report(file: Path, reading: Reading) -> None:
    """Print the file's lines. Raises the errors of `read_changes` if the file cannot be read."""
    layers = keys_by_layer(file)
    left_out = [layer for layer in layers if reading.skips(layer)]
    merged = {layer: keys for layer, keys in layers.items() if layer not in left_out}
    scale = scale_of(file, reading)
    _report_scale(scale, merged)
    if left_out:
        note_once_per_command(
            f"LoRA {file} has Wan2.1's layers for the input image, which Wan2.2 lacks; leaving out "
            f"{first_and_count(left_out)}"
        )
    if merged and all(_changes_nothing(file, keys, scale.of_layer(layer)) for layer, keys in merged.items()):
        is_dora = any("dora_scale" in keys for keys in merged.values())
        note_once_per_command(
            f"LoRA {file} changes nothing{' but the magnitudes of DoRA' if is_dora else ''}: its update is zero in "
            "every layer; check the training that saved it, or give another file"
        )
    elif not merged:
        note_once_per_command(f"LoRA {file} changes nothing, since all its layers are left out; give another file")


def report_other_training(file: Path, pipeline: Any, clip_skip: int | None) -> None:
    """Say if a Stable Diffusion adapter was trained with other settings than those that the pipeline samples with.

    This is not an error, because people often use an adapter on another model than the one it was trained on.
    """
    if "unet" not in pipeline.components:
        return
    with safe_open(file, "pt") as opened:
        training = stated_training(opened.metadata() or {})
    scheduler = pipeline.scheduler.config
    prediction = scheduler.get("prediction_type", "epsilon")
    if training.prediction not in (None, prediction):
        note_once_per_command(
            f"{file} was trained with prediction type {training.prediction}, and its base has {prediction}"
        )
    if training.zero_snr and not scheduler.get("rescale_betas_zero_snr"):
        note_once_per_command(f"{file} was trained with zero terminal SNR, and its base is sampled without")
    is_xl = "text_encoder_2" in pipeline.components  # SDXL is always trained on the second last layer
    # Both numbers count the skipped layers, as diffusers does. The "clip skip" that users know is one higher.
    if training.clip_skip not in (0, clip_skip) and not is_xl:
        note_once_per_command(
            f"{file} was trained with clip skip {training.clip_skip + 1}; to sample it so, its base needs "
            f'"call": {{"clip_skip": {training.clip_skip}}} in a {SETTINGS_FILE} (docs/models.md#pdmdjson)'
        )


def _report_scale(scale: Scale, layers: Collection[str]) -> None:
    ranks = {layer: rank for layer, rank in scale.ranks.items() if layer in layers}
    if not ranks:
        log_once_per_command(f"LoRA {scale.file}: no low-rank factors, so it has no rank and needs no alpha")
        return
    figures = f"LoRA {scale.file}: rank {_range(ranks.values())}, scale {_range(list(map(scale.of_layer, ranks)))}"
    if scale.origin is ScaleOrigin.EARLIER_TRAINING:
        ignored = scale.peft_config or f"{_as_text(scale.stated)} in its header"
        log_once_per_command(
            f"{figures}, as in the earlier training, which did not use {ignored}; only a new run, without start_from, "
            "uses it"
        )
    elif doubt := _doubt_about(scale):
        warn_once_per_command(f"{figures}, {doubt}")
    else:
        explanation = EXPLANATIONS[scale.origin].format(peft_config=scale.peft_config, stated=_as_text(scale.stated))
        log_once_per_command(f"{figures}, {explanation}")


def _doubt_about(scale: Scale) -> str:
    """Return why a scale may be wrong, and what to do; "" if there is no doubt."""
    if scale.has_doubtful_header:
        return f"a guess, since its header has {_as_text(scale.stated)}; correct it with {STRENGTH_OPTIONS}"
    if scale.is_of_peft and scale.origin in (ScaleOrigin.UNSTATED, ScaleOrigin.FOLDED):
        return (
            f"a guess, since PEFT's {PEFT_CONFIG} is missing; put it beside the file, or give alpha / rank as "
            f"{STRENGTH_OPTIONS}"
        )
    return ""


def is_all_zero(file: Path) -> bool:
    """Return whether a file leaves every layer as it is, as a LoRA does before its first update."""
    layers = keys_by_layer(file).values()
    return bool(layers) and all("dora_scale" not in keys and _changes_nothing(file, keys, 1.0) for keys in layers)


def _changes_nothing(file: Path, keys: LayerKeys, scale: float) -> bool:
    """Return whether a layer's change is zero, apart from DoRA's magnitudes. One zero factor makes the product zero."""
    replaces_parameter = "weight" in keys or "bias" in keys
    if replaces_parameter:
        return False
    with safe_open(file, "pt") as opened:
        zero_roles = {role for role, key in keys.items() if not opened.get_tensor(key).float().any()}
    factor_roles = {role for role in keys if role.startswith(FACTORS) and not role.endswith(".bias")}
    product_is_zero = not factor_roles or scale == 0 or not zero_roles.isdisjoint(factor_roles)
    added_roles = keys.keys() - {*factor_roles, "alpha", "dora_scale"}  # such as "diff" and "lora_B.bias"
    return product_is_zero and added_roles <= zero_roles


def _range(values: Collection[float]) -> str:
    low, high = f"{min(values):.4g}", f"{max(values):.4g}"
    return low if low == high else f"{low} to {high}"


def _as_text(stated: Mapping[str, str]) -> str:
    return " and ".join(f"{key}={text[:20]}" for key, text in stated.items())
