"""Process groups for simulated GPUs: a fake group whose other ranks do not exist, or real processes without NCCL."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest import mock

import torch
import torch.distributed as dist
from torch.distributed.checkpoint import default_planner

from pdmd.distributed import sharding
from tests.support.versions import skip_before


@contextmanager
def fake_processes(count: int) -> Iterator[None]:
    """Inside, this is the first of `count` processes with a GPU each. What it sends goes nowhere, and what it receives
    has the right shape. Its checkpoints have only its own shards."""
    if count == 1:
        yield
        return
    skip_before("torch", "2.13")  # the fake tensors of torch 2.10 cannot be gathered
    from torch.testing._internal.distributed.fake_pg import FakeStore  # it makes the backend "fake" known

    with (
        _without_streams(),
        mock.patch.object(torch.cuda, "current_device", return_value=0),
        mock.patch.object(default_planner, "_validate_global_plan", return_value=[]),  # it would miss the other shards
    ):
        dist.init_process_group("fake", rank=0, world_size=count, store=FakeStore())
        try:
            yield
        finally:
            dist.destroy_process_group()
            for mesh in (sharding._mesh, sharding._context_mesh):
                mesh.cache_clear()  # they belong to the group


@contextmanager
def without_nccl() -> Iterator[None]:
    """Inside, real processes connect through gloo alone. That works since the cards' tensors are in host memory."""
    init_process_group = dist.init_process_group

    def init_with_gloo(backend: str, **options: Any) -> None:
        init_process_group("gloo", **options)

    with _without_streams(), mock.patch.object(dist, "init_process_group", init_with_gloo):
        yield


@contextmanager
def _without_streams() -> Iterator[None]:
    """FSDP runs copies and computations in CUDA streams. Inside, they are the CPU's streams, which do nothing."""
    with ExitStack() as stack:
        for name in ("Stream", "Event", "stream", "current_stream", "synchronize"):
            stack.enter_context(mock.patch.object(torch.cuda, name, getattr(torch.cpu, name)))
        for name in ("stream_id", "device_index", "device_type"):  # the FSDP of torch 2.16 reads them
            stack.enter_context(mock.patch.object(torch.cpu.Stream, name, 0, create=True))
        yield
