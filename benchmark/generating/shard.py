"""Divides a benchmark among the processes (ranks) that torchrun has started.

Without torchrun the shard is ALONE, so the same code serves one process and many.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any

from pdmd.errors import UserError, note

BARRIER_TIMEOUT = timedelta(days=30)  # other ranks may have hours of clips left to make


@dataclass(frozen=True)
class Shard:
    """Process number `rank` of `count` processes that work together.

    `wait` is a barrier: it returns once all ranks have called it. `gather` takes a value from every rank, and returns
    the list of all these values in the order of the ranks.
    """

    rank: int = 0
    count: int = 1
    wait: Callable[[], object] = lambda: None
    gather: Callable[[Any], list[Any]] = lambda value: [value]

    def own_batches(self, keys: list[str], missing: set[str], size: int) -> list[list[str]]:
        """Return this rank's share of the batches that have a `missing` sample. The ranks take such batches in turn.

        `keys` has a key for each sample, and `missing` the keys of those still to be made. A batch is a fixed slice of
        `size` keys. For example, with the keys a to f and a size of 2, if only b and e are missing, rank 0 of 2 gets
        [a, b] and rank 1 gets [e, f].
        """
        batches = [keys[start : start + size] for start in range(0, len(keys), size)]
        unfinished = [batch for batch in batches if missing.intersection(batch)]
        return unfinished[self.rank :: self.count]


ALONE = Shard()


def own_shard(generates: bool = True, device: str = "cpu") -> Shard:
    """Return this process's shard under torchrun, or ALONE without torchrun.

    A benchmark that `generates` samples always connects its ranks, and raises UserError if they cannot connect.

    A benchmark that only scores files may have inherited torchrun's variables from a cluster's shell or a training job.
    The other ranks may then never arrive. So it first holds a roll call, and connects only if all ranks answer.
    Otherwise rank 0 works alone.

    `device` is where the metrics run.
    """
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
                if device == "cpu":  # hide the GPUs, because the machine may have fewer of them than processes
                    os.environ["CUDA_VISIBLE_DEVICES"] = ""
                return _connected_shard()
        note(f"{failure}, so only rank 0 measures; to measure alone at once, unset WORLD_SIZE")
    return Shard(int(os.environ["RANK"]))  # not connected: its count is 1, so any rank but 0 has nothing to do


def _connected_shard() -> Shard:
    """Join the other ranks, unless this process has joined them already, and return its shard."""
    from pdmd.distributed import processes  # imports torch

    if processes.world_size() == 1:
        processes.meet(BARRIER_TIMEOUT)
    return Shard(processes.rank(), processes.world_size(), wait=partial(_from_all_ranks, None), gather=_from_all_ranks)


def _from_all_ranks(value: Any) -> list[Any]:
    """Return the values of all ranks. They travel on the CPU, where a rank may wait for BARRIER_TIMEOUT. Raises
    UserError if another rank has ended."""
    from pdmd.distributed import processes

    try:
        return processes.all_gather(value)
    except RuntimeError as error:
        if not processes.lost_peer(error):
            raise
        advice = "see its error, and repeat the command, which keeps the finished work"
        raise UserError(f"another process of this benchmark has ended; {advice}") from error
