"""Finds out which resources a run has: this machine's free memory, disk space and speed.

A run is checked against these figures before it starts. "Room" is the memory or disk space that the run can use, in
bytes. To plan for other machines, the file also reads gpus.toml, a table of common GPUs.
"""

from __future__ import annotations

import math
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from pdmd.errors import UserError, first_line
from pdmd.io.files import nearest_existing, parse_toml
from pdmd.io.strict import NotNegative, Positive, Range, read

GPUS = Path(__file__).with_name("gpus.toml")
MB, GB = 10**6, 10**9
HOUR, DAY = 3600.0, 24 * 3600.0
#: A run with fewer operations than this ends within an hour on any device, so measuring the device's speed is needless.
SHORT_RUN_FLOPS = 5e11
#: The share of a GPU's free memory that is reserved for fragmentation and for CUDA's libraries (cuBLAS, NCCL).
MARGIN = 0.05
#: A device's speed is measured by a product of square matrices of this size.
CPU_MATRIX_SIDE, GPU_MATRIX_SIDE = 256, 8192
#: Where Linux reports the system's memory, the cgroups that this process is in, and each cgroup's limits.
SYSTEM, OWN_GROUPS, GROUPS = Path("/proc/meminfo"), Path("/proc/self/cgroup"), Path("/sys/fs/cgroup")
#: By cgroup version: the files with the memory limit and the usage, and the row of memory.stat that is reclaimable.
CGROUP_FILES = {
    2: ("memory.max", "memory.current", "inactive_file"),
    1: ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"),
}


@dataclass(frozen=True)
class GPU:
    """A kind of GPU in gpus.toml.

    memory             in GB
    bfloat16, float32  its peak speed in each dtype, in TFLOP/s
    price              in dollars an hour; None if it is not known
    """

    name: str
    memory: Positive
    bfloat16: Positive
    float32: Positive
    price: NotNegative | None = None

    @property
    def room(self) -> float:
        """The bytes of its memory that a run can use."""
        return self.memory * GB * (1 - MARGIN)

    def speed(self, dtype: str, utilisation: float) -> float:
        """Return the operations per second in a dtype, if the GPU reaches the share `utilisation` of its peak."""
        return float(getattr(self, dtype)) * 1e12 * utilisation


@dataclass(frozen=True)
class _Training:
    """The keys at the top of gpus.toml. `utilisation` is the share of a GPU's peak speed that training reaches."""

    utilisation: Annotated[float, Range(0, 1, without=(0,))]


def read_gpus() -> tuple[list[GPU], float]:
    """Return the GPUs of gpus.toml, and the share of their peak speed that training reaches.

    Raises UserError if an edit has made the file invalid.
    """
    try:
        content = parse_toml(GPUS.read_bytes())
    except ValueError as error:
        raise UserError(f"{GPUS} is not TOML: {first_line(error)}") from error
    gpus, top_level = [], {}
    for name, value in content.items():
        if isinstance(value, dict):
            gpus.append(read(GPU, {"name": name} | value, f"{GPUS}, [{name}]"))
        else:
            top_level[name] = value
    return gpus, read(_Training, top_level, str(GPUS)).utilisation


def typical_gpu(gpus: Sequence[GPU]) -> GPU:
    """Return the GPU of median memory, for which the dry runs give details."""
    return sorted(gpus, key=lambda gpu: gpu.memory)[len(gpus) // 2]


def peak_flops(name: str, dtype: str = "bfloat16") -> float | None:
    """Return the peak operations per second of the GPU that its driver calls `name`; None if gpus.toml lacks it."""
    if "MIG" in name:  # a slice of a GPU, which is slower
        return None
    gpus, _ = read_gpus()
    for gpu in gpus:
        if gpu.name in name:
            return 1e12 * float(getattr(gpu, dtype))
    return None


def speed(device: str, dtype: str) -> float:
    """Return the operations per second that training reaches on a device of this machine.

    The speed of a GPU in gpus.toml comes from its data sheet. Any other device is measured.
    """
    import torch  # not at the top: `pdmd compare` imports this module and needs no torch

    peak = peak_flops(torch.cuda.get_device_name(device), dtype) if device.startswith("cuda") else None
    if peak:
        _, utilisation = read_gpus()
        return utilisation * peak

    side = CPU_MATRIX_SIDE if device == "cpu" else GPU_MATRIX_SIDE
    x = torch.ones(side, side, device=device, dtype=getattr(torch, dtype))
    seconds = []
    for _ in range(3):  # the first time takes longer
        start = time.perf_counter()
        float((x @ x)[0, 0])  # reading a value waits for a GPU
        seconds.append(time.perf_counter() - start)
    return 2 * side**3 / min(seconds)


def free(device: str) -> float:
    """Return the free bytes of a GPU's memory, or of host memory for any other device."""
    if device.startswith("cuda"):
        import torch

        return float(torch.cuda.mem_get_info(device)[0])
    return available()


def disk_of(folder: Path) -> int:
    """Return a number that identifies the disk of a folder. The folder need not exist yet."""
    return nearest_existing(folder.absolute()).stat().st_dev


def disk_room(folder: Path) -> float:
    """Return the free bytes on the disk of a folder, which need not exist yet; infinity if the disk reports no size."""
    usage = shutil.disk_usage(nearest_existing(folder.absolute()))
    return float(usage.free) if usage.total else math.inf


def room(device: str, local_processes: int) -> float:
    """Return the bytes of a device's memory that each of this machine's processes can use.

    Each process has a GPU to itself, but the processes share the host memory.
    """
    if device.startswith("cuda"):
        return free(device) * (1 - MARGIN)
    return free(device) / local_processes


def available() -> float:
    """Return the free bytes of host memory, within the limit of a container or of a cluster's job.

    Return infinity if the system reports neither its free memory nor a limit.
    """
    return min([_system_available(), *cgroup_headroom()])


def _system_available() -> float:
    """Return the bytes that Linux reports as available on the whole machine, or infinity on other systems."""
    with suppress(OSError, ValueError):
        for line in SYSTEM.read_text().splitlines():
            if line.startswith("MemAvailable"):
                return 1024.0 * int(line.split()[1])
    return math.inf


def cgroup_headroom() -> Iterator[float]:
    """Yield the bytes left below the memory limit of each cgroup that this process is in, including their parents."""
    with suppress(OSError, ValueError):
        for line in OWN_GROUPS.read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if not controllers:  # as in "0::/user.slice"
                version, root = 2, GROUPS
            elif "memory" in controllers.split(","):  # as in "4:memory:/docker/abc"
                version, root = 1, GROUPS / "memory"
            else:
                continue
            leaf = root / path.strip("/")
            for group in (leaf, *leaf.parents):
                with suppress(OSError, ValueError):  # a group without a limit has "max" in place of a number
                    yield _headroom_of(group, version)
                if group == root:
                    break


def _headroom_of(group: Path, version: int) -> float:
    """Return the bytes left below a cgroup's memory limit. Cached files that can be reclaimed count as free."""
    limit_file, usage_file, reclaimable_row = CGROUP_FILES[version]
    limit = int((group / limit_file).read_text())
    statistics = dict(row.split() for row in (group / "memory.stat").read_text().splitlines())
    usage = int((group / usage_file).read_text())
    return max(0.0, limit - usage + int(statistics.get(reclaimable_row, 0)))


def device_in_words(device: str) -> str:
    return "the CPU" if device == "cpu" else device


def size_in_words(bytes_: float) -> str:
    """Format bytes as "1.5 GB", or as "12 MB" if they would round to hardly any GB."""
    return f"{bytes_ / GB:,.1f} GB" if bytes_ >= GB / 10 else f"{math.ceil(bytes_ / MB)} MB"


def duration(seconds: float) -> str:
    """Format a time in the largest unit that suits it, such as "25 min", "2.3 h" or "17 days"."""
    for unit, unit_seconds in (("days", DAY), ("h", HOUR)):
        if seconds >= 1.5 * unit_seconds:
            decimals = 0 if seconds >= 10 * unit_seconds else 1
            return f"{seconds / unit_seconds:,.{decimals}f} {unit}"
    if seconds >= 90:
        return f"{seconds / 60:.0f} min"
    return f"{seconds:.2g} s"
