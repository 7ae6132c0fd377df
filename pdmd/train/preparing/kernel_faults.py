"""Knows which settings for speed are unsafe with this machine's torch, because their GPU kernels have a fault.

Timing a block would not reveal these faults. So the tuner does not choose such a setting, and a new run is refused if
the user has chosen it.
"""

from dataclasses import dataclass

import torch

from pdmd.io.libraries.differences import compile_keeps_addmm_whole
from pdmd.teachers.interface import Compute

#: cuDNN 9.15.1, as torch numbers it. torch itself prefers cuDNN's attention only from this version on
#: (`check_prefer_cudnn_attention` in its sdp_utils.cpp).
FIRST_SAFE_CUDNN = 91501


@dataclass(frozen=True)
class KernelFault:
    """A `setting`, such as "attention=cudnn", and the `reason` why it is unsafe here."""

    setting: str
    reason: str


def kernel_faults(compute: Compute, has_lora: bool) -> list[KernelFault]:
    """Return the known faults of training as `compute` says. `has_lora` is whether a LoRA adapter is trained."""
    if not compute.device.startswith("cuda"):
        return []
    faults = []
    if compute.attention == "cudnn":
        version = torch.backends.cudnn.version()
        if version and version < FIRST_SAFE_CUDNN:
            reason = f"cuDNN {_dotted(version)} has a fault at lengths that 128 does not divide"
            faults.append(KernelFault("attention=cudnn", f"{reason} (fixed in {_dotted(FIRST_SAFE_CUDNN)})"))
    # A fused LoRA layer relies on a single rounding in `addmm` (teachers/runtime/fused_lora.py).
    if compute.compile and has_lora and compute.dtype == "bfloat16" and not compile_keeps_addmm_whole():
        reason = f"the compiler of torch {torch.__version__} may round a LoRA's small output away in bfloat16"
        faults.append(KernelFault("compile=true", reason))
    return faults


def _dotted(version: int) -> str:
    """Return a version of cuDNN 9 or later as text, such as "9.10.2" for 91002."""
    return f"{version // 10000}.{version // 100 % 100}.{version % 100}"
