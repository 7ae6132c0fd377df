"""The resources of a run: this machine's free memory, disk space and speed, and the GPUs of gpus.toml."""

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
GB = 10**9
HOUR, DAY = 3600.0, 24 * 3600.0
#: Any device does this many operations within an hour, so a run with fewer is not timed.
SHORT_RUN_FLOPS = 5e11
#: The share of a GPU's free memory that is reserved for fragmentation and for CUDA's libraries (cuBLAS, NCCL).
MARGIN = 0.05
#: A device's speed is measured by a product of square matrices of this size.
CPU_MATRIX_SIDE, GPU_MATRIX_SIDE = 256, 8192
SYSTEM, OWN_GROUPS, GROUPS = Path("/proc/meminfo"), Path("/proc/self/cgroup"), Path("/sys/fs/cgroup")
#: By cgroup version: the files with the memory limit and the usage, and the row of memory.stat that is reclaimable.
CGROUP_FILES = {
    2: ("memory.max", "memory.current", "inactive_file"),
    1: ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"),
}


@dataclass(frozen=True)
class GPU:
    """`memory` in GB, `bfloat16` and `float32` in TFLOP/s, `price` in dollars an hour (None: not known)."""

    name: str
    memory: Positive
    bfloat16: Positive
    float32: Positive
    price: NotNegative | None = None

    @property
    def room(self) -> float:
        """Bytes that a run can use."""
        return self.memory * GB * (1 - MARGIN)

    def speed(self, dtype: str, utilisation: float) -> float:
        """Operations per second at this share of its peak."""
        return float(getattr(self, dtype)) * 1e12 * utilisation


@dataclass(frozen=True)
class _Training:
    """The share of a GPU's peak that training reaches."""

    utilisation: Annotated[float, Range(0, 1, without=(0,))]


def read_gpus() -> tuple[list[GPU], float]:
    """The GPUs of gpus.toml, and the share of their peak that training reaches. Raises UserError if an edit of the file
    went wrong."""
    try:
        content = parse_toml(GPUS.read_bytes())
    except ValueError as error:
        raise UserError(f"{GPUS} is not TOML: {first_line(error)}") from error
    tables = {name: content.pop(name) for name in list(content) if isinstance(content[name], dict)}
    gpus = [read(GPU, {"name": name} | values, f"{GPUS}, [{name}]") for name, values in tables.items()]
    return gpus, read(_Training, content, str(GPUS)).utilisation


def typical_gpu(gpus: Sequence[GPU]) -> GPU:
    """The GPU of median memory, for which the dry runs give details."""
    return sorted(gpus, key=lambda gpu: gpu.memory)[len(gpus) // 2]


def peak_flops(name: str, dtype: str = "bfloat16") -> float | None:
    """The operations per second of a GPU, by the name that its driver gives it; None if it is not known."""
    if "MIG" in name:  # a slice of a GPU, which is slower
        return None
    return next((1e12 * float(getattr(gpu, dtype)) for gpu in read_gpus()[0] if gpu.name in name), None)


def speed(device: str, dtype: str) -> float:
    """Operations per second that training reaches: on a GPU in gpus.toml by its data sheet, else by a measurement."""
    import torch  # not at the top: `pdmd compare` imports this module and needs no torch

    peak = peak_flops(torch.cuda.get_device_name(device), dtype) if device.startswith("cuda") else None
    if peak:
        return read_gpus()[1] * peak
    side = CPU_MATRIX_SIDE if device == "cpu" else GPU_MATRIX_SIDE
    x = torch.ones(side, side, device=device, dtype=getattr(torch, dtype))
    seconds = []
    for _ in range(3):  # the first time takes longer
        start = time.perf_counter()
        float((x @ x)[0, 0])
        seconds.append(time.perf_counter() - start)
    return 2 * side**3 / min(seconds)


def free(device: str) -> float:
    """Free bytes of a GPU's memory, or of host memory for any other device."""
    if device.startswith("cuda"):
        import torch

        return float(torch.cuda.mem_get_info(device)[0])
    return available()


def disk_of(folder: Path) -> int:
    """The number of the disk of a folder, which need not exist yet."""
    return nearest_existing(folder.absolute()).stat().st_dev


def disk_room(folder: Path) -> float:
    """Bytes that are free on the disk of a folder, which need not exist yet. Infinite if the disk reports no size."""
    usage = shutil.disk_usage(nearest_existing(folder.absolute()))
    return float(usage.free) if usage.total else math.inf


def room(device: str, local: int) -> float:
    """Bytes that each of this machine's `local` processes can use: a GPU's free memory less MARGIN, or an equal share
    of the free host memory."""
    return free(device) * (1 - MARGIN) if device.startswith("cuda") else free(device) / local


def available() -> float:
    """Free bytes of host memory, within the limit of a container or a cluster's job. Infinite if the system reports
    neither."""
    unused = math.inf
    with suppress(OSError, StopIteration, ValueError):
        lines = SYSTEM.read_text().splitlines()
        unused = 1024.0 * next(int(line.split()[1]) for line in lines if line.startswith("MemAvailable"))
    return min([unused, *cgroup_headroom()])


def cgroup_headroom() -> Iterator[float]:
    """The bytes left below the memory limit of each cgroup that this process is in."""
    with suppress(OSError, ValueError):
        for line in OWN_GROUPS.read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if controllers and "memory" not in controllers.split(","):
                continue
            limit_file, usage_file, reclaimable = CGROUP_FILES[1 if controllers else 2]
            root = GROUPS / "memory" if controllers else GROUPS
            leaf = root / path.strip("/")
            for group in (leaf, *leaf.parents):
                with suppress(OSError, ValueError):  # "max": no limit
                    limit = int((group / limit_file).read_text())
                    rows = dict(row.split() for row in (group / "memory.stat").read_text().splitlines())
                    yield max(0.0, limit - int((group / usage_file).read_text()) + int(rows.get(reclaimable, 0)))
                if group == root:
                    break


def duration(seconds: float) -> str:
    """A time in the largest unit that fits: "25 min", "2.3 h", "17 days"."""
    for unit, length in (("days", DAY), ("h", HOUR)):
        if seconds >= 1.5 * length:
            return f"{seconds / length:,.{0 if seconds >= 10 * length else 1}f} {unit}"
    return f"{seconds / 60:.0f} min" if seconds >= 90 else f"{seconds:.2g} s"
