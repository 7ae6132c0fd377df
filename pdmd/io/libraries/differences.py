"""Hides the differences between the supported versions of libraries, such as diffusers, transformers and PyAV.

Each function names the version at which the library changed, so that it can be removed once pdmd requires that version.

Two differences are not hidden. Wan's UniPC scheduler has other noise levels before diffusers 0.37, and Z-Image's
pipeline has other noise levels before 0.39. pdmd's own Euler steps have the same noise levels in all versions.
"""

from __future__ import annotations

import io
import logging
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from importlib import import_module
from typing import TYPE_CHECKING, Any

from pdmd.io.libraries.installed import install_command, is_before, version_of

if TYPE_CHECKING:
    import torch
    from av.video.frame import VideoFrame
    from torch import nn

# diffusers and transformers

#: From these versions on, `from_pretrained` takes `dtype`. An earlier pipeline ignores it, and loads in float32.
TAKES_DTYPE = {"diffusers": "0.40", "transformers": "4.56"}


def dtype_keyword(library: str) -> str:
    """Return the name of the argument that sets the precision in a library's `from_pretrained`."""
    return "torch_dtype" if is_before(library, TAKES_DTYPE[library]) else "dtype"


def dtype_option(library: str, dtype: Any) -> dict[str, Any]:
    """Return the keyword argument that makes a library load a model in `dtype`, to be passed with `**`."""
    return {dtype_keyword(library): dtype}


def pipeline_or_placeholder(name: str) -> Any:
    """Return a pipeline class of diffusers, or an empty class of that name if diffusers is too old to have it.

    pdmd's module for that pipeline can then still be imported, and requirements.py refuses its models when they are
    used.
    """
    import diffusers

    return getattr(diffusers, name, None) or type(name, (), {})


@contextmanager
def todays_tokenizer_name() -> Iterator[None]:
    """Let transformers 4 load, within this block, a tokenizer that transformers 5 has saved.

    transformers 5 calls its plain fast tokenizer `TokenizersBackend`, and writes that name into a pipeline's
    model_index.json, such as that of the built-in teacher `sprites`. The block adds the name to transformers 4, and
    hides the log messages that mention it.
    """
    if not is_before("transformers", "5"):
        yield
        return

    def is_about_something_else(record: logging.LogRecord) -> bool:
        return "TokenizersBackend" not in record.getMessage()

    logger = logging.getLogger("transformers.tokenization_utils_base")
    # This import replaces the module object `transformers`. It comes first, or the name added below would be lost.
    import_module("transformers.processing_utils")
    transformers: Any = import_module("transformers")
    transformers.TokenizersBackend = transformers.PreTrainedTokenizerFast
    logger.addFilter(is_about_something_else)
    try:
        yield
    finally:
        logger.removeFilter(is_about_something_else)
        del transformers.TokenizersBackend


def widen_float8(encoder: nn.Module, dtype: torch.dtype) -> None:
    """Convert a text encoder's float8 weights to `dtype` in place, as transformers 5 does by itself.

    An encoder with a quantiser is left alone, because the quantiser uses those weights as they are.
    """
    import torch

    if getattr(encoder.config, "quantization_config", None):
        return
    for p in encoder.parameters():
        if p.dtype == torch.float8_e4m3fn:
            p.data = p.data.to(dtype)


@contextmanager
def autocast_without_weights() -> Iterator[None]:
    """Let an encoder of transformers 4 run on the meta device within this block.

    The encoder's rotary embedding turns autocast off for its device, and torch refuses that for the meta device. So the
    block replaces `torch.autocast` by a function that does nothing for that device.
    """
    import torch

    autocast = torch.autocast

    def unless_meta(device_type: str, *args: Any, **kwargs: Any) -> Any:
        return nullcontext() if device_type == "meta" else autocast(device_type, *args, **kwargs)

    if is_before("transformers", "5"):
        vars(torch)["autocast"] = unless_meta
    try:
        yield
    finally:
        vars(torch)["autocast"] = autocast


# huggingface_hub


def hub_uses_requests() -> bool:
    """Return whether the hub's HTTP client is requests, as before version 1, and not httpx."""
    return is_before("huggingface-hub", "1")


def limit_hub_timeouts() -> None:
    """Shorten the hub's timeouts to at most a day. People set huge values to mean "wait for ever", but the HTTP client
    of huggingface_hub 2.10 cannot connect at all with a timeout of more than 24 days."""
    from huggingface_hub import constants

    a_day = 24 * 60 * 60
    constants.HF_HUB_ETAG_TIMEOUT = min(constants.HF_HUB_ETAG_TIMEOUT, a_day)
    constants.HF_HUB_DOWNLOAD_TIMEOUT = min(constants.HF_HUB_DOWNLOAD_TIMEOUT, a_day)


def has_answer(error: BaseException) -> bool:
    """Return whether an error carries a response from the hub. Before version 1, the error's class does not tell."""
    return getattr(error, "response", None) is not None


def server_message(error: Any) -> str:
    """Return the hub's message in an HTTP error, or else the phrase of its status, such as "Not Found".

    Before version 1, huggingface_hub uses requests and not httpx, and the two have different names for that phrase.
    """
    phrase = error.response.reason if hub_uses_requests() else error.response.reason_phrase
    return str(getattr(error, "server_message", None) or phrase)


# torch


def reads_legacy_format() -> bool:
    """Return whether torch can read the file format from before torch 1.6 with `weights_only`. From 2.16 it cannot."""
    import torch

    file = io.BytesIO()
    try:
        torch.save({}, file, _use_new_zipfile_serialization=False)
        file.seek(0)
        torch.load(file, weights_only=True)
    except Exception:  # whichever error a later version raises
        return False
    return True


def cpu_has_bfloat16() -> bool:
    """Return whether the CPU has instructions for bfloat16. torch lists a CPU's features from 2.11 on."""
    import torch

    if not hasattr(torch.cpu, "get_capabilities"):
        return bool(torch.cpu._is_avx512_bf16_supported() or torch.cpu._is_amx_tile_supported())
    features = torch.cpu.get_capabilities()
    return bool(features.get("avx512_bf16") or features.get("amx_bf16"))


def cudnn_attention_fault() -> str:
    """Return why cuDNN's attention is unsafe with this torch, or "" if it is safe.

    torch itself prefers cuDNN's attention only from 9.15.1 on (`check_prefer_cudnn_attention` in its sdp_utils.cpp).
    """
    import torch

    version = torch.backends.cudnn.version()
    if not version or version >= 91501:
        return ""
    dotted = f"{version // 10000}.{version // 100 % 100}.{version % 100}"
    return f"cuDNN {dotted} has a fault at lengths that 128 does not divide (fixed in 9.15.1)"


# PyAV


def open_options() -> dict[str, Any]:
    """Return the options that let PyAV open a file whose title is not UTF-8. PyAV 19 needs none."""
    return {"metadata_errors": "ignore"} if is_before("av", "19") else {}


def colour_options(frame: VideoFrame) -> dict[str, Any]:
    """Return the options that make PyAV convert a frame to RGB with the colour matrix and range that the frame states.

    Before version 17, PyAV ignores both unless it is asked to change one of them. So these options ask for a target
    matrix, only to make PyAV heed the frame's own.
    """
    import av

    if not (is_before("av", "17") and frame.format.name.startswith("yuv")):
        return {}
    is_full_range = frame.color_range == int(av.video.reformatter.ColorRange.JPEG)
    return {"dst_colorspace": "ITU601", "src_color_range": "JPEG" if is_full_range else None}


def wandb_upload_limit(settings: Any, seconds: float) -> dict[str, Any]:
    """Return the settings that make W&B raise an error if its last uploads take longer than `seconds`.

    A limit in the user's own `settings` stays. wandb 0.22 has no such setting, and 0.32 has it.
    """
    if not hasattr(settings, "finish_timeout_raises"):
        return {}
    return {"finish_timeout": settings.finish_timeout or seconds, "finish_timeout_raises": True}


def old_wandb_warning() -> str:
    """Return the warning for a wandb before 0.28.2, or "" for a newer one.

    Its `wandb sync` writes each offline job of a run from the first row on. Before 0.27, it also has no limit for its
    last uploads.
    """
    if not is_before("wandb", "0.28.2"):
        return ""
    faults = "`wandb sync` writes a resumed offline job over the earlier updates"
    if is_before("wandb", "0.27"):
        faults += ", and the command never ends while W&B's server is down"
    return f"with wandb {version_of('wandb')}, {faults}; run: {install_command({'wandb': '0.28.2'})}"
