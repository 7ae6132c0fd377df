"""Finds out whether all ranks of a torchrun job are running this command.

torchrun's environment variables alone do not tell: a training job may have started the benchmark on only some of its
ranks, which would then wait in vain for the others. So each rank writes its name into the job's key-value store, and
waits a short time for the rest.
"""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta

import torch.distributed as dist

from pdmd.distributed.store import open_store
from pdmd.errors import first_line

#: How long a rank waits for the others, and how often it looks for them.
WAIT_SECONDS, POLL_SECONDS = 20.0, 0.05


@contextmanager
def roll_call() -> Iterator[str]:
    """Yield an empty string if all ranks are present, or else the reason why they cannot work together.

    If all are present, they should join their process group inside the block, because the block keeps rank 0's store
    open for the others.
    """
    try:
        store = open_store(timedelta(seconds=WAIT_SECONDS), wait_for_workers=False)
        rank, count = int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"])
        absent = f"not all {count} ranks have started this command within {WAIT_SECONDS:g} s"
        failure = "" if all_present(store, rank, count) else absent
    except (ValueError, RuntimeError, OSError) as error:
        failure = f"the ranks cannot connect ({first_line(error)})"
    yield failure


def all_present(store: dist.Store, rank: int, count: int) -> bool:
    """Return whether all `count` ranks call this function within WAIT_SECONDS.

    Every rank gets the same answer. The first rank to stop waiting decides, also for ranks that come late.
    """
    # torchrun's store outlives a command, so each roll call has its own number and its own keys.
    number = store.add(f"pdmd/roll_calls_of/{rank}", 1)
    keys = [f"pdmd/roll_call/{number}/{other}" for other in range(count)]
    store.set(keys[rank], "present")

    deadline = time.monotonic() + WAIT_SECONDS
    while not store.check(keys) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)

    # `compare_set` stores this rank's answer only if no answer is there yet, and returns the answer that is stored.
    answer = "all" if store.check(keys) else "some"
    return store.compare_set(f"pdmd/roll_call/{number}", "", answer) == b"all"
