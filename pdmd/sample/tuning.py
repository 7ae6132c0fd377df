"""Makes a loaded model sample faster on a GPU, for the length of a long job.

A "tuned" model has compiled denoisers, and Wan's decoder also runs in float16. Its samples differ from the untuned
model's only by rounding, so tuning is no part of a model's identity. reports/speed/gpus.md has the figures.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.distributed.sharding import blocks_of
from pdmd.io.console.once import log_once_per_command
from pdmd.io.modes import ordinary_modes
from pdmd.teachers.runtime.compiling import COMPILER_OPTIONS, compile_blocks, compile_problem

#: The layers of Wan's decoder that are compiled.
COMPILED_LAYERS = ("WanRMS_norm", "WanCausalConv3d")


@contextmanager
def tuned(model: Any, make_sample: Callable[[], object]) -> Iterator[None]:
    """Tune a `Sampler` or a `PipelineModel` inside this block, and mark its stopwatch as tuned.

    `make_sample` has to sample the model once, and is stopped within the first step. A model that cannot be compiled
    here stays as it is.
    """
    from pdmd.teachers.runtime.lora import base_of  # loads PEFT

    nets = list(dict.fromkeys(map(base_of, model.denoisers)))
    if problem := compile_problem(nets[0], make_sample):
        log_once_per_command(f"{model.name} is sampled without torch.compile: {problem}")
        yield
        return
    with ExitStack() as stack:
        for net in nets:
            stack.enter_context(_compiled(net))
        if is_wan_autoencoder(model.autoencoder):
            stack.enter_context(_decoding_in_float16(model.autoencoder, model.device))
        if model.stopwatch:
            model.stopwatch.is_tuned = True
        yield


@contextmanager
def _compiled(net: nn.Module) -> Iterator[None]:
    """Compile a network's blocks inside this block. torch keeps the kernels, so compiling them again takes no time."""
    blocks = blocks_of(net)
    calls_before = [block._compiled_call_impl for block in blocks]
    compile_blocks(net)
    try:
        yield
    finally:
        for block, call in zip(blocks, calls_before, strict=True):
            block._compiled_call_impl = call


@contextmanager
def _decoding_in_float16(vae: Any, device: torch.device) -> Iterator[None]:
    """Let Wan's autoencoder decode with a fast copy of its decoder, which has float16 weights.

    float16 rounds to 10 bits, as a GPU's float32 convolutions do by default. But it can overflow, so a clip that is not
    finite is decoded again in float32.
    """
    with ordinary_modes():
        decoder = copy.deepcopy(vae.decoder).to(device, torch.float16)
    to_channels_last(decoder)
    for layer in decoder.modules():
        if type(layer).__name__ in COMPILED_LAYERS:
            layer.compile(dynamic=False, options=COMPILER_OPTIONS)
    decode_in_float32 = vae.decode

    def run_decoder(x: Tensor, *args: Any, **kwargs: Any) -> Any:
        return decoder(x.half(), *args, **kwargs).to(x.dtype)

    def decode(*args: Any, **kwargs: Any) -> Any:
        with _replaced(vae.decoder, "forward", run_decoder):
            output = decode_in_float32(*args, **kwargs)
        return output if output[0].isfinite().all() else decode_in_float32(*args, **kwargs)

    with _replaced(vae, "decode", decode):
        yield


@contextmanager
def _replaced(module: nn.Module, name: str, method: Callable[..., Any]) -> Iterator[None]:
    """Replace one module's method inside this block."""
    before = getattr(module, name)
    setattr(module, name, method)
    try:
        yield
    finally:
        setattr(module, name, before)


def is_wan_autoencoder(vae: object) -> bool:
    return type(vae).__name__ == "AutoencoderKLWan"  # diffusers may not be installed


@ordinary_modes()
def to_channels_last(decoder: nn.Module) -> None:
    """Give a decoder's weights the channels-last layout, in which convolutions are faster."""
    layouts = {4: torch.channels_last, 5: torch.channels_last_3d}
    for weight in decoder.parameters():
        weight.data = weight.data.to(memory_format=layouts.get(weight.ndim, torch.preserve_format))
