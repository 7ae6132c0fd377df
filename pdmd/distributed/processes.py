"""Connects the processes of a run under torchrun, lets them exchange values, and splits a batch among them.

Every rank draws the same global batch and computes its own rows, so the result does not depend on the world size. In a
single process, everything here is a no-op. docs/gpus.md explains how to start a distributed run.

A command trains inside `joined`. The small collectives, such as `broadcast` and `any_rank`, keep the ranks in step, and
`RowSplit` gives each rank its rows of a batch.
"""

import contextlib
import io
import math
import os
import secrets
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from threading import Timer
from typing import Any

import torch
import torch.distributed as dist
from torch import Tensor

from pdmd.distributed.store import keep_backends_on_loopback, open_store
from pdmd.errors import UserError, first_line
from pdmd.io.files import check_place, nearest_existing, write_bytes

#: How long a rank waits for the others; rank 0 may have to download a model first. This applies only to collectives
#: on the CPU, such as `any_rank`. A stuck collective on GPUs times out after torch's default of half an hour.
TIMEOUT = timedelta(hours=12)
#: The timeout of the rendezvous, and the seconds after which a waiting rank warns.
RENDEZVOUS_TIMEOUT, WARN_AFTER = timedelta(minutes=30), 10
#: How often rank 0 looks for ranks that have arrived.
POLL_SECONDS = 0.01


def world_size() -> int:
    return dist.get_world_size() if dist.is_initialized() else 1


def rank() -> int:
    return dist.get_rank() if dist.is_initialized() else 0


# Connecting the processes


@contextlib.contextmanager
def joined() -> Iterator[None]:
    """Join torchrun's process group for this block. Only rank 0 writes to standard output.

    A UserError in the block is reported only once: one rank raises it, and the others exit with code 2. If another
    process dies, torch's error becomes a UserError, which is also reported once. Raises UserError too if the rendezvous
    fails.
    """
    if os.environ.get("WORLD_SIZE", "1") == "1":
        yield
        return
    store = meet()
    try:
        with contextlib.nullcontext() if rank() == 0 else contextlib.redirect_stdout(io.StringIO()):
            yield
    except UserError:
        if _claim_error_report(store):
            raise
        raise SystemExit(2) from None
    except RuntimeError as error:
        if not lost_peer(error):
            raise
        if _claim_error_report(store):
            lost = f"another process of this run has ended ({first_line(error)})"
            raise UserError(f"{lost}; resume from the last checkpoint with --resume") from error
        raise SystemExit(2) from None
    dist.destroy_process_group()


def lost_peer(error: BaseException) -> bool:
    """Return whether an error means that another process has ended."""
    return isinstance(error, dist.DistError) or (isinstance(error, RuntimeError) and "gloo" in str(error))


def _claim_error_report(store: dist.Store) -> bool:
    """Try to become the one rank that reports an error. Only the first rank to call this gets True.

    If the store has died, the ranks cannot agree, so all get True.
    """
    try:
        return store.add("pdmd/ended", 1) == 1
    except RuntimeError:
        return True


def meet(timeout: timedelta = TIMEOUT) -> dist.Store:
    """Initialise the process group with one GPU per rank, and return the key-value store that the ranks share.

    `timeout` applies to later collectives on the CPU. Raises UserError if the rendezvous fails.
    """
    if torch.cuda.is_available():
        torch.cuda.set_device(own_gpu(torch.cuda.device_count()))
    warning = Timer(WARN_AFTER, _warn_still_waiting)
    warning.daemon = True
    warning.start()
    try:
        store: dist.Store = open_store(RENDEZVOUS_TIMEOUT)
        own_rank, processes = int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"])
        store = attempt_store(store, own_rank, processes)
        backend = "cpu:gloo,cuda:nccl" if torch.cuda.is_available() else "gloo"  # `any_rank` always uses the CPU
        keep_backends_on_loopback()
        dist.init_process_group(backend, store=store, rank=own_rank, world_size=processes)
        # Set the timeout for the store and the CPU's backend only, so that the GPUs' backend keeps its default.
        store.set_timeout(timeout)
        group: Any = dist.group.WORLD
        group._get_backend(torch.device("cpu"))._set_default_timeout(timeout)
    except (ValueError, RuntimeError, OSError) as error:
        raise UserError(
            f"the processes of WORLD_SIZE cannot connect ({first_line(error)}); start them with torchrun, or unset "
            "WORLD_SIZE to use one"
        ) from error
    finally:
        warning.cancel()
    return store


def attempt_store(store: dist.Store, own_rank: int, count: int) -> dist.Store:
    """Return a fresh part of the store, which only the `count` processes of this attempt to run the job share.

    torchrun keeps its store when it restarts a job, so the store still has the addresses of dead processes. Each
    attempt therefore puts its keys under a new prefix. torchrun's count of restarts cannot serve as that prefix,
    because it can differ between machines.

    Instead rank 0 chooses the prefix. Each other rank draws a new ticket number from a counter in the store, and waits
    for rank 0 to write the prefix under that number. Since the number is new, no earlier attempt has answered it.

    Raises TimeoutError or RuntimeError unless all ranks call this in time.
    """
    if own_rank == 0:
        return _start_attempt(store, count)
    ticket = store.add("pdmd/tickets", 1)
    prefix = store.get(f"pdmd/answers/{ticket}").decode()  # waits for rank 0's answer
    attempt = dist.PrefixStore(prefix, store)
    attempt.add("arrived", 1)
    return attempt


def _start_attempt(store: dist.Store, count: int) -> dist.Store:
    """On rank 0: choose a new prefix, and answer every ticket with it until all other ranks have arrived."""
    prefix = f"pdmd/attempt/{store.add('pdmd/attempts', 1)}"
    attempt = dist.PrefixStore(prefix, store)
    answered = 0
    deadline = time.monotonic() + RENDEZVOUS_TIMEOUT.total_seconds()
    while attempt.add("arrived", 0) < count - 1:  # adding 0 reads a counter
        if time.monotonic() > deadline:
            raise TimeoutError("not all of them have started")
        while answered < store.add("pdmd/tickets", 0):
            answered += 1
            store.set(f"pdmd/answers/{answered}", prefix)
        time.sleep(POLL_SECONDS)
    return attempt


def own_gpu(count: int) -> int:
    """Return the index of this rank's GPU among the `count` visible GPUs.

    Raises UserError if this machine has more processes than GPUs.
    """
    index = int(os.environ.get("LOCAL_RANK") or os.environ.get("RANK") or 0)
    if "LOCAL_RANK" not in os.environ:  # RANK counts across all machines
        index %= count
    if count <= 1:  # a cluster may show each rank only its own GPU
        return 0
    if index >= count:
        raise UserError(f"this machine has {count} GPUs; start as many processes: --nproc-per-node {count}")
    return index


def check_own_device(device: str) -> None:
    """Raises UserError if the processes on this machine would share a GPU."""
    local = int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    if local == 1 or not device.startswith("cuda"):
        return
    if device != "cuda":
        raise UserError(f"all {local} processes would share {device}; with --device cuda, each takes a GPU of its own")
    if torch.cuda.device_count() < local:
        raise UserError(f"{local} processes would share {torch.cuda.device_count()} GPU(s); start one for each GPU")


def _warn_still_waiting() -> None:
    variables = ", ".join(f"{name}={os.environ.get(name)}" for name in ("WORLD_SIZE", "RANK", "MASTER_ADDR"))
    line = f"waiting for the other processes of this run ({variables}); to run without them, unset WORLD_SIZE"
    print(line, file=sys.stderr, flush=True)


# Exchanging values


def any_rank(flag: bool) -> bool:
    """Return whether the flag is set on any rank. All ranks must call this."""
    if world_size() == 1:
        return flag
    flags = torch.tensor(float(flag))
    dist.all_reduce(flags, dist.ReduceOp.MAX)
    return bool(flags)


def barrier() -> None:
    if world_size() > 1:
        dist.barrier()


@contextlib.contextmanager
def main_process_first() -> Iterator[None]:
    """Let rank 0 run the block first. The other ranks follow, and find on the disk what rank 0 has written."""
    if rank() > 0:
        barrier()
    yield
    if rank() == 0:
        barrier()


def broadcast(value: Any) -> Any:
    """Return rank 0's value, on every rank."""
    if world_size() == 1:
        return value
    values = [value]
    dist.broadcast_object_list(values)
    return values[0]


def all_gather(value: Any) -> list[Any]:
    """Return the values of all ranks in the order of the ranks, on every rank."""
    values = [value] * world_size()
    if world_size() > 1:
        dist.all_gather_object(values, value)
    return values


def mean(x: Tensor) -> Tensor:
    """Return the mean of a tensor over all ranks. The tensor must have the same shape on every rank."""
    if world_size() == 1:
        return x
    total = x.clone()
    dist.all_reduce(total)
    return total / world_size()


# Sharing a disk


def check_shared_disk(folder: Path) -> None:
    """Check that all ranks see the same disk at `folder`, which need not exist yet. Raises UserError otherwise.

    Each rank writes its own part of a checkpoint, and the parts are useless on separate disks. For the check, rank 0
    writes a marker file, and every rank looks for it.
    """
    marker = broadcast(nearest_existing(folder) / f".shared.part{secrets.randbelow(10**12)}")
    if rank() == 0:
        check_place("--out", folder, folder=True)
        marker.touch()
    try:
        barrier()
        sees_marker = all_gather(marker.exists())
    finally:
        if rank() == 0:
            marker.unlink()
    if not all(sees_marker):
        raise UserError(
            f"{folder} is on another disk for rank {sees_marker.index(False)} than for rank 0, so checkpoints could "
            "not be resumed; give an --out on a disk that all machines share"
        )


def own_share[T](missing: Sequence[T], folder: Path, advice: str = "") -> Sequence[T]:
    """Return this rank's share of the files that are `missing` in a cache folder. All ranks must call this.

    The ranks split the work of making these files. But each machine may have its own cache at that path, and then needs
    all the files. So the work is split only among the ranks that see the same folder. To find each other, the ranks
    write marker files into it. Raises UserError, ending in `advice`, if the folder cannot be written.
    """
    if world_size() == 1 or not any_rank(bool(missing)):
        return missing
    token = broadcast(secrets.randbelow(10**12))
    markers = [folder / f".rank{other}.part{token}" for other in range(world_size())]
    write_bytes(markers[rank()], b"", advice)
    try:
        barrier()  # all markers are written
        sharing = [other for other, marker in enumerate(markers) if other == rank() or marker.exists()]
        barrier()  # all ranks have looked, so the markers can be deleted
    finally:
        markers[rank()].unlink(missing_ok=True)
    return missing[sharing.index(rank()) :: len(sharing)]


# Splitting a batch


def check_batch_split(batch: int, context: int, processes: int) -> str:
    """Check that a batch can be split among the processes. Return a note for the user, which is usually empty.

    The processes form context-parallel groups of `context` processes each. With 4 groups, a batch of 4, 8, 12 and so on
    is split evenly. A batch of 1 or 2 works too, and the note then says that several groups compute the same sample.
    Raises UserError for any other batch, and if the processes do not form whole groups.
    """
    if processes % context:
        raise UserError(
            f"context = {context} does not divide {processes} processes; start a multiple of it, or add --set context=1"
        )
    groups = processes // context
    which = f"{groups} groups of {context} processes" if context > 1 else f"{processes} processes"
    if batch % groups == 0:
        return ""
    if groups % batch:
        raise UserError(f"batch = {batch} cannot be split evenly over {which}; set a multiple of {groups}")
    return (
        f"batch = {batch} is smaller than the {which}, so {groups // batch} of them compute each sample; the student "
        f"is the same, and --set batch={groups} would use them all"
    )


@dataclass(frozen=True)
class RowSplit:
    """How the rows of a batch are split across ranks.

    Neighbouring ranks form context-parallel groups. Each group computes its own rows, and splits their tokens among its
    ranks.

    context      the number of ranks in a group
    at_once      the micro-batch size for sampling; None means all of a group's rows
    before_part  is called before each micro-batch, equally often on all ranks; it may raise to stop a long computation
    """

    context: int = 1
    at_once: int | None = None
    before_part: Callable[[], None] = lambda: None

    @property
    def groups(self) -> int:
        return world_size() // self.context

    @property
    def group(self) -> int:
        """The index of this rank's context-parallel group."""
        return rank() // self.context

    def own(self, rows: int) -> slice:
        """Return this rank's slice of a batch. With more groups than `rows`, several groups get the same row."""
        per_group = max(1, rows // self.groups)
        first = self.group * per_group % rows
        return slice(first, first + per_group)

    def gather(self, x: Tensor) -> Tensor:
        """Concatenate the rows x (n, ...) of all groups, and return them as (groups * n, ...) on every rank."""
        if world_size() == 1:
            return x
        parts = [torch.empty_like(x) for _ in range(world_size())]
        dist.all_gather(parts, x.contiguous())
        return torch.cat(parts[:: self.context])  # the ranks of a group have the same rows

    def sample(
        self,
        run: Callable[[Tensor, Any], Tensor],
        x: Tensor,
        cond: Any,
        progress: Callable[[float, int], object] = lambda done, total: None,
    ) -> Tensor:
        """Compute run(x, cond) for all rows x (n, ...). Each rank computes its own rows and receives the whole result.

        If n is not a multiple of the number of groups, the last row is repeated as padding. `progress` is called with
        this rank's finished and total rows, before each micro-batch and at the end.
        """
        n = len(x)
        per_group = math.ceil(n / self.groups)
        if world_size() > 1:
            rows = (self.group * per_group + torch.arange(per_group)).clamp(max=n - 1)
            x, cond = x[rows], cond[rows]
        micro_batch = self.at_once or per_group
        outputs = []
        for i in range(0, per_group, micro_batch):
            progress(i, per_group)
            self.before_part()
            outputs.append(run(x[i : i + micro_batch], cond[i : i + micro_batch]))
        progress(per_group, per_group)
        return self.gather(torch.cat(outputs) if len(outputs) > 1 else outputs[0])[:n]
