"""Searches for the settings, the micro-batch and the number of processes with which a run fits a given memory.

pdmd uses it to advise a user whose run is too large, as in "it would fit with --set dtype=bfloat16". The search only
calls the estimates, and loads nothing. `size` has the teacher's counts of parameters and activations. In the settings,
`fake` is the critic, and `context` is the number of processes that split one sample's tokens among them.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from pdmd.config import ADAPTER_RATE, ON_RESUME, Config
from pdmd.train.memory import estimate
from pdmd.train.memory.sizes import Size

#: Settings that save memory, in the order in which they are offered. The value of `accumulate` depends on the batch:
#: `settings_that_save` chooses it so that each micro-batch has one sample.
SAVINGS: dict[str, Any] = {
    "dtype": "bfloat16",
    "checkpointing": True,
    "accumulate": None,
    "student": "lora",
    "fake": "lora",
    "offload": True,
}
#: Describes a real or imagined machine's memory: (device, number of processes) -> the bytes that each process can use.
Room = Callable[[str, int], float]


def share_of_memory(size: Size, config: Config, processes: int, room: Room) -> float:
    """Return the share of the usable memory that a run would take on its fullest device. Above 1, it does not fit."""
    needed = estimate.needs(size, config, processes)
    return max(needed[device] / max(1, room(device, processes)) for device in needed)


def settings_that_save(size: Size, config: Config, processes: int, room: Room, resumed: bool = False) -> dict[str, Any]:
    """Return settings that save memory, such as {"dtype": "bfloat16", "checkpointing": True}.

    The SAVINGS are tried in order, and each is kept if it helps, until the run fits. The run may still be too large
    with all of them. A `resumed` run may change only the settings in ON_RESUME.
    """
    samples_per_process = max(1, config.batch * config.context // processes)
    savings: dict[str, Any] = SAVINGS | {"accumulate": samples_per_process}  # one sample in each micro-batch
    changes: dict[str, Any] = {}
    share = share_of_memory(size, config, processes, room)
    for key, value in savings.items():
        if share <= 1:
            break
        if resumed and key not in ON_RESUME:
            continue
        candidate = replace(config, **changes, **{key: value})
        new_share = share_of_memory(size, candidate, processes, room)
        if new_share < share:
            share = new_share
            changes[key] = value
            if key == "fake":  # the critic becomes an adapter, which needs a higher learning rate
                changes["fake_lr"] = ADAPTER_RATE * config.fake_lr
    return changes


def largest_micro_batch(size: Size, config: Config, processes: int, usable: float) -> int:
    """Return the largest micro-batch with which training steps and sampling take at most `usable` bytes.

    The micro-batch divides a process's share of the batch evenly. It is 1 if nothing larger fits.
    """
    samples_per_process = replace(config, accumulate=1).rows_at_once(processes)
    for accumulate in range(1, samples_per_process):
        needed = estimate.memory_by_activity(size, replace(config, accumulate=accumulate), processes)
        if samples_per_process % accumulate == 0 and max(needed[estimate.STEP], needed[estimate.SAMPLING]) <= usable:
            return samples_per_process // accumulate
    return 1


def processes_that_fit(size: Size, config: Config, processes: int, room: Room) -> int | None:
    """Return the smallest number of processes on which a run fits, or None if there is no such number.

    The candidates are `processes`, and the larger powers of two up to 1024.
    """
    powers_of_two = [2**k for k in range(1, 11) if 2**k > processes]
    for count in (processes, *powers_of_two):
        groups = count // config.context  # each group of `context` processes works on the same samples
        splits_evenly = count % config.context == 0 and config.batch % groups == 0
        if splits_evenly and share_of_memory(size, config, count, room) <= 1:
            return count
    return None


def as_options(settings: Mapping[str, Any]) -> str:
    """Return settings as options of a command, such as "--set dtype=bfloat16 --set offload=true"."""
    return " ".join(f"--set {key}={str(value).lower()}" for key, value in settings.items())
