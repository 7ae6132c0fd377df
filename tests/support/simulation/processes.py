"""A fake process group, in which this process is rank 0. The other ranks do not exist."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from unittest import mock

import torch
import torch.distributed as dist

from pdmd.distributed import sharding
from tests.support.versions import skip_before


@contextmanager
def fake_processes(count: int) -> Iterator[None]:
    """Inside, this is the first of `count` processes with a GPU each. What it sends goes nowhere, and what it receives
    has the right shape. FSDP runs copies and computations in streams, which do nothing here."""
    if count == 1:
        yield
        return
    skip_before("torch", "2.13")  # the fake tensors of torch 2.10 cannot be gathered
    from torch.testing._internal.distributed.fake_pg import FakeStore  # it makes the backend "fake" known

    with ExitStack() as stack:
        for name in ("Stream", "Event", "stream", "current_stream", "synchronize"):
            stack.enter_context(mock.patch.object(torch.cuda, name, getattr(torch.cpu, name)))
        stack.enter_context(mock.patch.object(torch.cuda, "current_device", return_value=0))
        dist.init_process_group("fake", rank=0, world_size=count, store=FakeStore())
        try:
            yield
        finally:
            dist.destroy_process_group()
            for mesh in (sharding._mesh, sharding._context_mesh):
                mesh.cache_clear()  # they belong to the group
