"""Estimates how long RAFT takes to compute optical flow, so that a benchmark or its dry run can tell the user first.

On a CPU, a suite of real clips takes days. The estimate scales one measurement, which reports/speed/README.md
describes, by the number of pixels.
"""

from contextlib import suppress
from fractions import Fraction

from pdmd.errors import UserError
from pdmd.media import Clip
from pdmd.train.memory.machine import duration, read_gpus, typical_gpu

from ..features.estimators import upscale_factor
from ..metrics.dynamic_degree import kept_interval
from ..samples.sample_folder import SampleFolder
from .workers import cores

PIXEL_FLOPS = 713e9 / (832 * 480)  # for each pixel of a pair of frames
CORE_SPEED = 45e9  # floating-point operations a second, on one CPU core
LONG = 600  # seconds; a shorter time is not worth a message


def raft_flops(frames: int, height: int, width: int, fps: Fraction | None) -> float:
    """Return RAFT's floating-point operations for one clip."""
    neighbouring_pairs = max(0, frames - 1)
    interval = kept_interval(fps)  # VBench's dynamic degree also needs the flow between frames this far apart
    distant_pairs = neighbouring_pairs // interval if interval > 1 else 0
    pairs = neighbouring_pairs + distant_pairs
    if not pairs:
        return 0.0
    return pairs * PIXEL_FLOPS * height * width * upscale_factor(height, width) ** 2  # small frames are enlarged


def flops_of_folder(folder: SampleFolder) -> float:
    """Return RAFT's operations for a folder, assuming that all its clips are like the first readable clip."""

    def of_clip(clip: Clip) -> float:
        height, width, _ = next(iter(clip)).shape
        return raft_flops(len(clip), height, width, clip.fps)

    for sample in folder.samples:
        with suppress(UserError):  # skip an unreadable file; scoring reports it later
            return len(folder.samples) * folder.read_through(sample, of_clip, moving=True)
    return 0.0


def raft_time(flops: float, device: str) -> str:
    """Return a sentence on how long these operations take on the device, or an empty string if the time is short."""
    if device.startswith("cuda"):
        gpu = typical_gpu(read_gpus())  # the GPU of median memory in gpus.toml, whichever GPU this machine has
        seconds = flops / gpu.speed("float32")
        where = f"one {gpu.name}"
    else:
        core_count = cores()
        seconds = flops / (CORE_SPEED * core_count)
        unit = "CPU cores" if core_count > 1 else "CPU core"
        where = f"{core_count} {unit}; --device cuda is far faster, and --flow can choose DIS"
    return f"RAFT takes about {duration(seconds)} for these clips on {where}." if seconds > LONG else ""
