"""Reads the header of a .safetensors file, without torch and without loading any weights.

The names of the tensors show whether the weights are quantised to eight bits, since such a weight comes with a second
tensor, its scale. The metadata may say how a Stable Diffusion model or its LoRA was trained.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.io.console.once import log_once_per_command

#: The names of tensors that only tell other tools how to compute in eight bits. pdmd computes in 16 or 32 bits.
QUANTISATION_MARK = re.compile(r"(^|\.)(scaled_fp8|scale_input|input_scale|comfy_quant)$")
#: SPARSE_GATE is in the names of the layers that FastVideo's sparse attention (VSA) adds to each block. The message
#: below says why pdmd refuses such a model.
SPARSE_GATE = ".to_gate_compress."
NEEDS_SPARSE_ATTENTION = (
    "it was trained with FastVideo's sparse attention, which diffusers lacks; sample it with FastVideo, and measure "
    "its clips with pdmd bench --media"
)
#: What a network predicts: the name in a header or in the original code's configuration -> diffusers' name.
PREDICTIONS = {
    "epsilon": "epsilon", "eps": "epsilon", "v": "v_prediction", "v_prediction": "v_prediction", "x0": "sample",
}  # fmt: skip


def open_tensors(file: Path) -> Any:
    """Open a .safetensors file without torch. Use the result in a `with` statement."""
    from safetensors import safe_open  # an installation only for `pdmd compare` lacks this package

    return safe_open(file, "numpy")


def _trigger_phrase(file: Path) -> str:
    """Return the words that a prompt needs for a LoRA to take effect, or "" if the file's header states none.

    The key is that of Stability AI's model specification.
    """
    with open_tensors(file) as opened:
        return str((opened.metadata() or {}).get("modelspec.trigger_phrase", "")).strip()


def stated_triggers(files: Iterable[Path]) -> dict[str, Path]:
    """Return the trigger phrases that the headers of LoRA files state, each with a file that has it."""
    file_by_phrase: dict[str, Path] = {}
    for file in files:
        if phrase := _trigger_phrase(file):
            file_by_phrase.setdefault(" ".join(phrase.split()), file)
    return file_by_phrase


def has_trigger(text: str, phrase: str) -> bool:
    """Return whether a text has one of the triggers in a phrase, which commas or semicolons separate."""
    triggers = [trigger.strip().casefold() for trigger in re.split("[,;]", phrase)]
    return any(trigger in text.casefold() for trigger in triggers if trigger)


def tensor_files(files: Iterable[Path]) -> dict[str, Path]:
    """Return the file that holds each tensor, by the tensor's name. Files other than .safetensors are skipped."""
    file_of_tensor: dict[str, Path] = {}
    for file in files:
        if file.suffix == ".safetensors":
            with open_tensors(file) as opened:
                file_of_tensor |= dict.fromkeys(opened.keys(), file)
    return file_of_tensor


def scales_in(names: Collection[str]) -> dict[str, str]:
    """Return the name of the scale of each quantised weight, by the weight's name. `names` are all tensors' names.

    The scale of "fc.weight" is called "fc.scale_weight", "fc.weight_scale" or "fc.weight_scale_inv". The weight is
    multiplied by its scale in all three cases, despite the last name.
    """
    scales = {}
    for name in names:
        if name.endswith("weight"):
            for scale in f"{name.removesuffix('weight')}scale_weight", f"{name}_scale", f"{name}_scale_inv":
                if scale in names:
                    scales[name] = scale
    return scales


def first_and_count(names: Iterable[str]) -> str:
    """Return tensor names for a message: the first in alphabetical order, and a count, as in "a.bias and 2 more"."""
    first, *others = sorted(names)
    return f"{first} and {len(others)} more" if others else first


def has_scales(files: Iterable[Path]) -> bool:
    """Return whether any of these files has a quantised weight with a scale."""
    return bool(scales_in(tensor_files(files)))


def report_unused(place: Path, names: Iterable[str]) -> None:
    log_once_per_command(f"{place} has tensors that are not used: {first_and_count(names)}")


@dataclass(frozen=True)
class Training:
    """What a header says about the training of a Stable Diffusion model or its adapter.

    prediction  what the network predicts, by diffusers' name if there is one; None if the header does not say
    zero_snr    whether the last timestep was pure noise
    clip_skip   how many of CLIP's last layers were skipped. As in diffusers, 1 is what others call "clip skip 2"
    """

    prediction: str | None
    zero_snr: bool
    clip_skip: int


def stated_training(metadata: Mapping[str, str]) -> Training:
    """Return what a header's metadata says about training.

    The keys are those of Stability AI's model specification ("modelspec.") and of kohya's scripts ("ss_"). kohya's
    scripts write "None" for a missing value.
    """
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
