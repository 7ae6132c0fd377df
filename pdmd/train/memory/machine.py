"""Finds out which resources a run has: this machine's free memory, disk space and speed.

A run is checked against these figures before it starts. "Room" is the memory or disk space that the run can use, in
bytes. To plan for other machines, the file also reads gpus.toml, a table of common GPUs.
"""

import math
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Annotated

from pdmd.errors import UserError, first_line
from pdmd.io.files import nearest_existing, parse_toml
from pdmd.io.strict import NotNegative, Positive, Range, read

GPUS = Path(__file__).with_name("gpus.toml")
MB, GB = 10**6, 10**9
HOUR, DAY = 3600.0, 24 * 3600.0
#: The most GPUs that a rented machine usually has.
GPUS_PER_MACHINE = 8
#: A run with fewer operations than this ends within an hour on any device, so measuring the device's speed is needless.
SHORT_RUN_FLOPS = 5e11
#: The share of a GPU's free memory that is reserved for fragmentation and for CUDA's libraries (cuBLAS, NCCL).
MARGIN = 0.05
#: A device's speed is measured by a product of square matrices of this size.
CPU_MATRIX_SIDE, GPU_MATRIX_SIDE = 256, 8192
#: Such a product runs near a GPU's peak speed. Training reaches about this share of it, which is the middle of the
#: utilisations in gpus.toml.
UNLISTED_UTILISATION = 0.5
#: Words in a GPU's name that mark it as slower than the card of the same number. MIG is a slice of a GPU.
SLOWER_VARIANTS = {"mig", "laptop", "pcie", "nvl"}
#: Where Linux reports the system's memory, the cgroups that this process is in, and each cgroup's limits.
SYSTEM, OWN_GROUPS, GROUPS = Path("/proc/meminfo"), Path("/proc/self/cgroup"), Path("/sys/fs/cgroup")
#: By cgroup version: the files with the memory limit and the usage, and the row of memory.stat that is reclaimable.
CGROUP_FILES = {
    2: ("memory.max", "memory.current", "inactive_file"),
    1: ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"),
}
Utilisation = Annotated[float, Range(0, 1, without=(0,))]


@dataclass(frozen=True)
class GPU:
    """A kind of GPU in gpus.toml.

    memory             in GB
    bfloat16, float32  its peak speed in each dtype, in TFLOP/s
    utilisation        the share of its peak speed that it reaches in bfloat16
    price              in dollars an hour; None if it is not known
    """

    name: str
    memory: Positive
    bfloat16: Positive
    float32: Positive
    utilisation: Utilisation
    price: NotNegative | None = None

    @property
    def room(self) -> float:
        """The bytes of its memory that a run can use."""
        return self.memory * GB * (1 - MARGIN)

    def peak(self, dtype: str) -> float:
        """Return the operations per second in a dtype that its data sheet gives."""
        return float(getattr(self, dtype)) * 1e12

    def speed(self, dtype: str) -> float:
        """Return the operations per second in a dtype that it reaches."""
        return self.peak(dtype) * self.utilisation_in(dtype)

    def utilisation_in(self, dtype: str) -> float:
        """Return the share of its peak speed that it reaches.

        The published times that gpus.toml rests on are in 16 bits, so they do not tell the GPUs apart in float32.
        """
        return UNLISTED_UTILISATION if dtype == "float32" else self.utilisation


@dataclass(frozen=True)
class _Defaults:
    """The keys at the top of gpus.toml, for the GPUs that do not state them."""

    utilisation: Utilisation


def read_gpus() -> list[GPU]:
    """Return the GPUs of gpus.toml. Raises UserError if an edit has made the file invalid."""
    try:
        content = parse_toml(GPUS.read_bytes())
    except ValueError as error:
        raise UserError(f"{GPUS} is not TOML: {first_line(error)}") from error
    tables = {name: value for name, value in content.items() if isinstance(value, dict)}
    top_level = {name: value for name, value in content.items() if name not in tables}
    defaults = asdict(read(_Defaults, top_level, str(GPUS)))
    return [read(GPU, {"name": name} | defaults | table, f"{GPUS}, [{name}]") for name, table in tables.items()]


def utilisations_in_words(gpus: Sequence[GPU], dtype: str = "bfloat16") -> str:
    """Return the range of the GPUs' utilisations, such as "32 to 70 %"."""
    percentages = sorted({round(100 * gpu.utilisation_in(dtype)) for gpu in gpus})
    if len(percentages) == 1:
        return f"{percentages[0]} %"
    return f"{percentages[0]} to {percentages[-1]} %"


def typical_gpu(gpus: Sequence[GPU]) -> GPU:
    """Return the GPU of median memory, for which the dry runs give details."""
    return sorted(gpus, key=lambda gpu: gpu.memory)[len(gpus) // 2]


def listed_gpu(name: str) -> GPU | None:
    """Return the entry of gpus.toml for the GPU that its driver calls `name`; None if there is none.

    The name must have all words of the entry. So the entry "A100" serves an "NVIDIA A100-SXM4-80GB", but no "NVIDIA RTX
    A1000". A slower variant, such as an "NVIDIA H100 PCIe", needs an entry that names the variant.
    """
    words = _words_of(name)
    matches = []
    for gpu in read_gpus():
        listed_words = _words_of(gpu.name)
        if listed_words <= words and words & SLOWER_VARIANTS <= listed_words:
            matches.append(gpu)
    return max(matches, key=lambda gpu: len(gpu.name), default=None)


def _words_of(name: str) -> set[str]:
    return set(re.findall(r"[a-z0-9]+", name.lower()))


def speed(device: str, dtype: str) -> float:
    """Return the operations per second that training reaches on a device of this machine.

    The speed of a GPU in gpus.toml comes from that file. Any other device is measured.
    """
    import torch  # not at the top: `pdmd compare` imports this module and needs no torch

    if not device.startswith("cuda"):
        return _speed_of_matrix_product(device, dtype)
    if gpu := listed_gpu(torch.cuda.get_device_name(device)):
        return gpu.speed(dtype)
    return UNLISTED_UTILISATION * _speed_of_matrix_product(device, dtype)


def _speed_of_matrix_product(device: str, dtype: str) -> float:
    """Measure the operations per second of a product of two large matrices."""
    import torch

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
