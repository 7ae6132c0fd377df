"""Stand-ins for the kernels that need a GPU or a download: cuDNN's attention, FlashAttention 3 and torch.compile.

They compute with torch's own kernels, and refuse what diffusers' attention_dispatch.py says that the real ones refuse.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

import torch
from diffusers.models import attention_dispatch

#: diffusers' backends, by pdmd's names for them.
BACKENDS = {"cudnn": "_native_cudnn", "flash3": "_flash_3_hub"}
#: What `stand_in_kernels` notes when a compiled block runs.
COMPILED = "compiled"


@contextmanager
def stand_in_kernels() -> Iterator[set[str]]:
    """Yields the set of the stand-ins that have run so far: keys of BACKENDS, and COMPILED."""
    used: set[str] = set()
    registry, backend_named = attention_dispatch._AttentionBackendRegistry, attention_dispatch.AttentionBackendName
    native = registry._backends[backend_named("native")]

    def stand_in(name: str) -> Callable[..., Any]:
        def attention(**arguments: Any) -> Any:
            for check in registry._constraints[backend_named(BACKENDS[name])]:  # such as that it takes no float32
                check(**arguments)
            if name == "flash3" and arguments["attn_mask"] is not None:
                raise ValueError("`attn_mask` is not supported for flash-attn 3.")
            used.add(name)
            return native(**arguments)

        return attention

    def compile_nothing(function: Callable[..., Any], **_: Any) -> Callable[..., Any]:
        def run(*args: Any, **kwargs: Any) -> Any:
            used.add(COMPILED)
            return function(*args, **kwargs)

        return run

    stand_ins = {backend_named(backend): stand_in(name) for name, backend in BACKENDS.items()}
    with (
        mock.patch.dict(registry._backends, stand_ins),
        mock.patch.object(attention_dispatch, "_check_attention_backend_requirements"),  # asks for the package kernels
        mock.patch.object(attention_dispatch, "_maybe_download_kernel_for_backend"),
        mock.patch.object(torch, "compile", compile_nothing),
    ):
        yield used
