"""One run in many processes, started by torchrun: how they meet, agree, and share a batch.

Every process draws the same whole batch and computes its own rows of it, so the result does not depend on the number of
processes. With one process nothing here does anything. docs/teachers.md.
"""

from __future__ import annotations

import contextlib
import io
import os
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from threading import Timer
from typing import Any

import torch
import torch.distributed as dist
from torch import Tensor

from pdmd.errors import UserError, first_line

#: How long a process waits for the others. The first one may have to encode all prompts before it comes. Only what
#: travels between CPUs waits for so long, such as flags. GPUs whose exchange is stuck stop after torch's half an hour.
PATIENCE = timedelta(hours=12)
#: How long processes wait for each other to start, and after how many seconds they say so.
MEETING, SILENCE = timedelta(minutes=30), 10


def world_size() -> int:
    """The number of processes in this run."""
    return dist.get_world_size() if dist.is_initialized() else 1


def rank() -> int:
    """This process's number, from 0."""
    return dist.get_rank() if dist.is_initialized() else 0


def meet(patience: timedelta = PATIENCE) -> dist.Store:
    """Connect the processes that torchrun started, each with a GPU of its own; returns the store that they share. Later
    a process waits for the others up to `patience`. Raises UserError if they do not meet."""
    if torch.cuda.is_available():
        torch.cuda.set_device(own_gpu(torch.cuda.device_count()))
    late = Timer(SILENCE, _say_who_is_waited_for)
    late.daemon = True
    late.start()
    try:
        store, number, count = next(dist.rendezvous("env://", timeout=MEETING))
        backend = "cpu:gloo,cuda:nccl" if torch.cuda.is_available() else "gloo"  # flags are on the CPU, also with GPUs
        dist.init_process_group(backend, store=store, rank=number, world_size=count)
        store.set_timeout(patience)
        group: Any = dist.group.WORLD
        group._get_backend(torch.device("cpu"))._set_default_timeout(patience)
    except (ValueError, RuntimeError) as error:
        raise UserError(
            f"the processes of WORLD_SIZE cannot connect ({first_line(error)}); start them with torchrun, or unset "
            "WORLD_SIZE to use one"
        ) from None
    finally:
        late.cancel()
    return store


def own_gpu(count: int) -> int:
    """The number of this process's GPU, of the `count` that it sees. If a cluster shows each process a GPU of its own,
    that is number 0 for all. Raises UserError if this machine has more processes than GPUs."""
    number = int(os.environ.get("LOCAL_RANK") or os.environ.get("RANK") or 0)
    if "LOCAL_RANK" not in os.environ:  # numbered over all machines
        number %= count
    if number >= count > 1:
        raise UserError(f"this machine has {count} GPUs; start as many processes: --nproc-per-node {count}")
    return number if count > 1 else 0


def _say_who_is_waited_for() -> None:
    about = ", ".join(f"{name}={os.environ.get(name)}" for name in ("WORLD_SIZE", "RANK", "MASTER_ADDR"))
    line = f"waiting for the other processes of this run ({about}); to run without them, unset WORLD_SIZE"
    print(line, file=sys.stderr, flush=True)


@contextlib.contextmanager
def joined() -> Iterator[None]:
    """Inside, the processes that torchrun started are connected, and only the first writes to standard output.

    When the run fails, one process raises UserError, and the others leave with exit code 2. Raises UserError if the
    processes do not meet, or if one of them is lost.
    """
    if os.environ.get("WORLD_SIZE", "1") == "1":
        yield
        return
    store = meet()
    try:
        with contextlib.redirect_stdout(io.StringIO()) if rank() else contextlib.nullcontext():
            yield
    except UserError:
        if _speaks(store):
            raise
        raise SystemExit(2) from None
    except RuntimeError as error:
        if not lost_peer(error):
            raise
        if _speaks(store):
            lost = f"another process of this run has ended ({first_line(error)})"
            raise UserError(f"{lost}; resume from the last checkpoint with --resume") from None
        raise SystemExit(2) from None
    dist.destroy_process_group()


def lost_peer(error: BaseException) -> bool:
    """Whether an error means that another process has ended."""
    return isinstance(error, dist.DistError) or (isinstance(error, RuntimeError) and "gloo" in str(error))


def _speaks(store: dist.Store) -> bool:
    """Whether this process reports the error: the first one that asks, or any if the store is gone with its process."""
    try:
        return store.add("pdmd/ended", 1) == 1
    except RuntimeError:
        return True


def any_rank(flag: bool) -> bool:
    """Whether the flag is set in any process. All processes must call this."""
    if world_size() == 1:
        return flag
    flags = torch.tensor(float(flag))
    dist.all_reduce(flags, dist.ReduceOp.MAX)
    return bool(flags)


def barrier() -> None:
    """Returns once every process has called this."""
    if world_size() > 1:
        dist.barrier()


@contextlib.contextmanager
def main_process_first() -> Iterator[None]:
    """The first process goes through alone, then all others: they find on the disk what it has written."""
    if rank() > 0:
        barrier()
    yield
    if rank() == 0:
        barrier()


def broadcast(value: Any) -> Any:
    """The first process's value, in all processes."""
    if world_size() == 1:
        return value
    values = [value]
    dist.broadcast_object_list(values)
    return values[0]


def all_gather(value: Any) -> list[Any]:
    """The value of each process, in all of them."""
    values = [value] * world_size()
    if world_size() > 1:
        dist.all_gather_object(values, value)
    return values


def mean(x: Tensor) -> Tensor:
    """The mean of the processes' tensors, all of one shape."""
    if world_size() == 1:
        return x
    total = x.clone()
    dist.all_reduce(total)
    return total / world_size()


def check_shares(batch: int, context: int, processes: int) -> None:
    """Raises UserError unless the processes form whole groups of `context` and a batch divides evenly among them."""
    if processes % context:
        raise UserError(
            f"context = {context} does not divide {processes} processes; start a multiple of it with torchrun"
        )
    groups = processes // context
    if batch % groups:
        which = f"{groups} groups of {context} processes" if context > 1 else f"{processes} processes"
        raise UserError(f"batch = {batch} cannot be split evenly over {which}; set a multiple of {groups}")


@dataclass(frozen=True)
class RowSplit:
    """How the processes of a run share the rows of a batch.

    They form groups of `context` neighbours. Each group computes its own rows, and the processes of a group share the
    tokens of these rows. `at_once` is the largest number of rows that a process samples at once; None: all of them.
    `before_part` is called before each part of a long computation, equally often in all processes, and may raise to
    stop it.
    """

    context: int = 1
    at_once: int | None = None
    before_part: Callable[[], None] = lambda: None

    @property
    def groups(self) -> int:
        return world_size() // self.context

    @property
    def group(self) -> int:
        """The number of this process's group."""
        return rank() // self.context

    def own(self, rows: int) -> slice:
        """This process's rows of a batch."""
        each = rows // self.groups
        return slice(self.group * each, (self.group + 1) * each)

    def gather(self, x: Tensor) -> Tensor:
        """The rows (n, ...) of all groups together, (groups n, ...)."""
        if world_size() == 1:
            return x
        parts = [torch.empty_like(x) for _ in range(world_size())]
        dist.all_gather(parts, x.contiguous())
        return torch.cat(parts[:: self.context])

    def sample(
        self,
        run: Callable[[Tensor, Any], Tensor],
        x: Tensor,
        cond: Any,
        progress: Callable[[float, int], object] = lambda done, total: None,
    ) -> Tensor:
        """run(x, cond) for all rows x (n, ...): each process computes its own, and all of them get the whole result.
        If the groups do not divide n, the last row is computed several times. `progress` is told how many rows of this
        process are done, before each run and at the end."""
        n, each = len(x), -(-len(x) // self.groups)
        if world_size() > 1:
            rows = (self.group * each + torch.arange(each)).clamp(max=n - 1)
            x, cond = x[rows], cond[rows]
        step, parts = self.at_once or each, []
        for i in range(0, each, step):
            progress(i, each)
            self.before_part()
            parts.append(run(x[i : i + step], cond[i : i + step]))
        progress(each, each)
        return self.gather(torch.cat(parts) if len(parts) > 1 else parts[0])[:n]
