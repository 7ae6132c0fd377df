"""Runs the ranks of a distributed job as threads, with collectives that do what torch.distributed documents."""

import copy
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import torch
from torch import Tensor

from pdmd.distributed import processes, sharding

#: Seconds. A rank waits this long only if another rank never makes the same call.
TIMEOUT = 60


class Collectives:
    """Takes the place of the module torch.distributed. Only one rank runs at a time, until it reaches a collective."""

    ReduceOp = torch.distributed.ReduceOp

    def __init__(self, count: int) -> None:
        self.count, self.thread = count, threading.local()
        self.turn, self.meeting = threading.Lock(), threading.Barrier(count, timeout=TIMEOUT)
        self.sent: list[Any] = [None] * count

    def is_initialized(self) -> bool:
        return True

    def get_world_size(self) -> int:
        return self.count

    def get_rank(self) -> int:
        return self.thread.rank

    def barrier(self) -> None:
        self.turn.release()
        try:
            self.meeting.wait()
        finally:
            self.turn.acquire()

    def exchange[T](self, value: T) -> list[T]:
        """A copy of each rank's value."""
        self.sent[self.get_rank()] = value
        self.barrier()
        received = copy.deepcopy(self.sent)
        self.barrier()
        return received

    def all_gather(self, outputs: list[Tensor], x: Tensor) -> None:
        assert x.is_contiguous()
        for output, received in zip(outputs, self.exchange(x.detach()), strict=True):
            assert output.shape == received.shape
            output.copy_(received)

    def all_gather_object(self, outputs: list[Any], value: Any) -> None:
        assert len(outputs) == self.count
        outputs[:] = self.exchange(value)

    def broadcast_object_list(self, values: list[Any], src: int = 0) -> None:
        values[:] = self.exchange(values)[src]

    def all_reduce(self, x: Tensor, op: Any = ReduceOp.SUM, group: list[int] | None = None) -> None:
        """A `group` is a list of ranks. All groups must make the call."""
        received = torch.stack(self.exchange(x.detach()))[group or slice(None)]
        reduce = {self.ReduceOp.SUM: torch.sum, self.ReduceOp.MAX: torch.amax, self.ReduceOp.MIN: torch.amin}[op]
        x.copy_(reduce(received, 0))


def on_ranks[T](count: int, work: Callable[[int], T]) -> list[T]:
    """What work(rank) returns on each of `count` ranks. If one rank fails, its error is raised."""
    collectives = Collectives(count)

    def work_as(rank: int) -> T:
        collectives.thread.rank = rank
        with collectives.turn:
            try:
                return work(rank)
            except BaseException:
                collectives.meeting.abort()
                raise

    with (
        mock.patch.object(processes, "dist", collectives),
        mock.patch.object(sharding, "dist", collectives),
        ThreadPoolExecutor(count) as pool,
    ):
        jobs = [pool.submit(work_as, rank) for rank in range(count)]
    for job in jobs:
        if not isinstance(job.exception(), threading.BrokenBarrierError):
            job.result()
    return [job.result() for job in jobs]
