"""The share of a benchmark that one process does under torchrun."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any

from pdmd.errors import UserError, warn

BARRIER_TIMEOUT = timedelta(days=30)  # other ranks may have hours of clips left to make


@dataclass(frozen=True)
class Shard:
    """Rank `rank` of `count` processes. `wait` is a barrier: it returns once all ranks have called it. `gather` takes a
    value from every rank, and returns the list of them all."""

    rank: int = 0
    count: int = 1
    wait: Callable[[], object] = lambda: None
    gather: Callable[[Any], list[Any]] = lambda value: [value]

    def own_batches(self, keys: list[str], missing: set[str], size: int) -> list[list[str]]:
        """This rank's share of the batches that have a `missing` sample. A batch is a fixed slice of all `keys`."""
        batches = [keys[start : start + size] for start in range(0, len(keys), size)]
        unfinished = [batch for batch in batches if missing.intersection(batch)]
        return unfinished[self.rank :: self.count]


ALONE = Shard()


def own_shard(generates: bool = True, device: str = "cpu") -> Shard:
    """This process's shard under torchrun, or all the work without torchrun. If nothing is generated, rank 0 works
    alone unless all ranks call this, since torchrun's variables may be inherited from a cluster's shell or a training
    job. `device` is where the metrics run. Raises UserError if the ranks cannot connect."""
    if os.environ.get("WORLD_SIZE", "1") == "1":
        return ALONE
    if generates:
        return _connected_shard()
    if "LOCAL_RANK" not in os.environ:
        return ALONE
    if "MASTER_ADDR" in os.environ and "MASTER_PORT" in os.environ:
        from pdmd.distributed.roll_call import roll_call  # imports torch

        with roll_call() as failure:
            if not failure:
                if device == "cpu":  # a machine may then have more processes than GPUs
                    os.environ["CUDA_VISIBLE_DEVICES"] = ""
                return _connected_shard()
        warn(f"{failure}, so only rank 0 measures; to measure alone at once, unset WORLD_SIZE")
    return Shard(int(os.environ["RANK"]))  # not connected: its count is 1, so any rank but 0 has nothing to do


def _connected_shard() -> Shard:
    """Join the other ranks, unless this process has joined them already, and return its shard."""
    from pdmd.distributed import processes  # imports torch

    if processes.world_size() == 1:
        processes.meet(BARRIER_TIMEOUT)
    return Shard(processes.rank(), processes.world_size(), wait=partial(_from_all_ranks, None), gather=_from_all_ranks)


def _from_all_ranks(value: Any) -> list[Any]:
    """The values of all ranks. They travel on the CPU, where a rank may wait for BARRIER_TIMEOUT. Raises UserError if
    another rank has ended."""
    from pdmd.distributed import processes

    try:
        return processes.all_gather(value)
    except RuntimeError as error:
        if not processes.lost_peer(error):
            raise
        advice = "see its error, and repeat the command, which keeps the finished work"
        raise UserError(f"another process of this benchmark has ended; {advice}") from error
