"""What a .safetensors file says about itself: the scales of its weights, and how it is sampled. This needs no torch."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.errors import warn_once

#: Tensors that only say how a program should compute in eight bits. pdmd computes in 16 or 32.
QUANTISATION_MARK = re.compile(r"(^|\.)(scaled_fp8|scale_input|input_scale|comfy_quant)$")
#: The layers that FastVideo's sparse attention (VSA) adds to each block, and why such a model is refused.
SPARSE_GATE = ".to_gate_compress."
NEEDS_SPARSE_ATTENTION = (
    "it was trained with FastVideo's sparse attention, which diffusers lacks; sample it with FastVideo, and measure "
    "its clips with pdmd bench --media"
)
#: diffusers' name of what a network predicts, by the names in headers and in the original code's configurations.
PREDICTIONS = {
    "epsilon": "epsilon", "eps": "epsilon", "v": "v_prediction", "v_prediction": "v_prediction", "x0": "sample",
}  # fmt: skip


def open_tensors(file: Path) -> Any:
    """A .safetensors file, opened without torch. Use it in a `with` statement."""
    from safetensors import safe_open  # an installation for comparing alone lacks it

    return safe_open(file, "numpy")


def trigger_phrase(file: Path) -> str:
    """Return the words that a prompt needs for a LoRA to take effect, if the file's header states them in the key of
    Stability AI's model specification. Returns an empty string otherwise."""
    with open_tensors(file) as opened:
        return str((opened.metadata() or {}).get("modelspec.trigger_phrase", "")).strip()


def tensor_files(files: Iterable[Path]) -> dict[str, Path]:
    """The file that holds each tensor. Files of other formats, such as a list of shards, are skipped."""
    file_of_tensor: dict[str, Path] = {}
    for file in files:
        if file.suffix == ".safetensors":
            with open_tensors(file) as opened:
                file_of_tensor |= dict.fromkeys(opened.keys(), file)
    return file_of_tensor


def scales_in(names: Collection[str]) -> dict[str, str]:
    """The name of the scale of each weight that has one. Despite its name, a `weight_scale_inv` multiplies too."""
    scales = {}
    for name in names:
        if name.endswith("weight"):
            for scale in f"{name.removesuffix('weight')}scale_weight", f"{name}_scale", f"{name}_scale_inv":
                if scale in names:
                    scales[name] = scale
    return scales


def listed(names: Iterable[str]) -> str:
    """The first of some tensors' names, and the number of the others."""
    first, *others = sorted(names)
    return f"{first} and {len(others)} more" if others else first


def has_scales(files: Iterable[Path]) -> bool:
    return bool(scales_in(tensor_files(files)))


def warn_of_unused(place: Path, names: Iterable[str]) -> None:
    warn_once(f"{place} has tensors that are not used: {listed(names)}")


@dataclass(frozen=True)
class Training:
    """What a header says about the training of a Stable Diffusion model or its adapter.

    prediction  in diffusers' words if it has any for it; None if the header does not say
    zero_snr    whether the last timestep was pure noise
    clip_skip   how many of CLIP's last layers were skipped. Other programs' "clip skip 2" is 1, as in diffusers
    """

    prediction: str | None
    zero_snr: bool
    clip_skip: int


def stated_training(metadata: Mapping[str, str]) -> Training:
    """Read the keys of Stability AI's model specification and of kohya's scripts, which write "None" for no value."""
    prediction = metadata.get("modelspec.prediction_type", "None")
    if metadata.get("ss_v_parameterization", "").lower() == "true":
        prediction = "v"
    layer_from_end = 1  # the layer of CLIP whose output is used; 1 is the last
    for key in "modelspec.encoder_layer", "ss_clip_skip":
        if metadata.get(key, "").isdecimal():
            layer_from_end = int(metadata[key])
            break
    return Training(
        prediction=None if prediction in ("None", "") else PREDICTIONS.get(prediction, prediction),
        zero_snr=metadata.get("ss_zero_terminal_snr", "").lower() == "true",
        clip_skip=max(layer_from_end - 1, 0),
    )
