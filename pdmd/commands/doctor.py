"""The command `pdmd doctor`, which checks whether this installation can train and measure.

Each check is a function that returns the text of its "ok" line, or raises an error for a "FAIL" line.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from pdmd.commands import shared_options as shared
from pdmd.errors import check_known, first_line, note, visible
from pdmd.io.libraries.installed import OPENCV, is_before, version_of
from pdmd.io.libraries.requirements import FEATURES, FLOORS, LibraryError, advice_on, problem_of, require, unmet

#: The packages whose versions are printed.
SHOWN = ("torch", "torchvision", "diffusers", "transformers", "peft", "timm", "lpips", "numpy", OPENCV, "av")
#: The feature that each check needs. A check is skipped if its feature lacks a package.
NEEDS = {"device": "models", "torchvision": "raft", "teacher": "diffusers", "video": "compare"}


def doctor(
    fetch: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="Download the weights of one network that the metrics use, print their path, and skip the checks. "
            "NAME is raft, dinov3, lpips_trunk, dinov2, musiq or qwen_vl. Repeatable.",
        ),
    ] = None,
    without: shared.Without = None,
) -> None:
    """Check that pdmd is installed correctly.

    The command prints the versions of the libraries and the devices that it finds. It runs a small built-in model, and
    writes and reads a video. It then names the features that lack a library, and shows which of the metrics' networks
    you have downloaded. The exit code is 1 if a check fails.
    """
    # Without the packages of `pdmd compare`, the list of weights cannot be made, so only print the checks.
    if unmet("compare") and not fetch:
        check()
        raise typer.Exit(1)
    from pdmd.benchmark.features import weights
    from pdmd.benchmark.features.without import networks_left_out

    left_out = networks_left_out(without or ())
    if fetch:
        for name in fetch:
            check_known(f"--fetch {name}", name, weights.SOURCES)
        for name in sorted(left_out.intersection(fetch)):
            print(f"not downloading {weights.with_size(name)}, which --without leaves out", file=sys.stderr)
        wanted = [name for name in fetch if name not in left_out]
        for _, path in weights.find_each(wanted, {}, fetch=True):
            print(visible(path))
        return
    if without:
        note("--without has no effect, since nothing is downloaded; add --fetch NAME, or leave it out")
    passed = check()
    if weights.can_run():  # torch is installed, which both the networks and the commands that fetch them need
        print("\nWeights for metrics. A benchmark downloads those that it needs, and so does the command below each:")
        print(*weights.overview(), sep="\n")
    if not passed:
        raise typer.Exit(1)


def check() -> bool:
    """Run all checks and print one line for each. Returns whether all passed."""
    checks: dict[str, Callable[[], str]] = {
        "python": lambda: sys.version.split()[0],
        "packages": _packages,
        "device": _device,
        "torchvision": _torchvision,
        "teacher": _teacher,
        "video": _video,
        "disk": lambda: f"{shutil.disk_usage('.').free / 2**30:.0f} GiB free here",
    }
    passed = True
    for name, run in checks.items():
        if name in NEEDS and unmet(NEEDS[name]):
            continue
        try:
            print(f"ok    {name:12} {run()}")
        except Exception as error:  # any error is a finding
            passed = False
            kind = "" if isinstance(error, LibraryError) else f"{type(error).__name__}: "
            print(f"FAIL  {name:12} {kind}{first_line(error)}")
    for line in _lacking_features():
        print(f"none  {line}")
    return passed


def _packages() -> str:
    """Return the installed versions. Raises LibraryError if a package is too old, or if `pdmd compare` lacks a
    package."""
    require("compare")
    too_old = [package for package, floor in FLOORS.items() if is_before(package, floor)]
    if too_old:
        raise LibraryError(f"pdmd {advice_on({package: FLOORS[package] for package in too_old})}")
    installed = [package for package in SHOWN if version_of(package)]
    return ", ".join(f"{'opencv' if package == OPENCV else package} {version_of(package)}" for package in installed)


def _lacking_features() -> list[str]:
    """Return a line for each feature that cannot run here. If torch is lacking, one line stands for all features that
    need it."""
    if "torch" in unmet("models"):
        return [f"{'torch':12} pdmd compare works without it, but training or sampling {problem_of('models')}"]
    lines = []
    for name, feature in FEATURES.items():
        if problem := problem_of(name):
            lines.append(f"{'feature':12} {feature.title} {problem}")
    return lines


def _device() -> str:
    """Return the names of the GPUs, or else the CPU's threads. Raises an error if there is a GPU that torch cannot
    use."""
    import torch

    from pdmd.teachers.interface import OLD_DRIVER

    names = [torch.cuda.get_device_name(i) for i in range(torch.cuda.device_count())]
    if not names and torch.backends.cuda.is_built() and _driver_sees_gpu():
        raise RuntimeError(f"torch cannot use this machine's GPU; {OLD_DRIVER}")
    return ", ".join(names) if names else f"CPU, {torch.get_num_threads()} threads"


def _driver_sees_gpu() -> bool:
    """Return whether NVIDIA's driver has a GPU that the user has not hidden."""
    if os.environ.get("CUDA_VISIBLE_DEVICES") in ("", "-1") or not shutil.which("nvidia-smi"):
        return False
    listing = subprocess.run(["nvidia-smi", "--list-gpus"], capture_output=True, text=True, timeout=30)
    return listing.stdout.startswith("GPU ")


def _torchvision() -> str:
    """Import RAFT, the network for optical flow, and say whether torchvision's compiled operators load."""
    import torch
    from torchvision.models.optical_flow import raft_large

    loaded = torch._C._dispatch_has_kernel("torchvision::nms")
    operators = "" if loaded else "; its compiled operators do not load, but pdmd does not need them"
    return f"{raft_large.__name__} imports{operators}"


def _teacher() -> str:
    """Sample one image from the built-in teacher, and return its size and the teacher's checksum."""
    from pdmd.sample import Guided
    from pdmd.teachers.load import load_teacher

    teacher = load_teacher("sprites")
    pixels = Guided(teacher, steps=2).generate(["a red circle"], [0], 1)
    return f"sprites generates {pixels.shape[2]} x {pixels.shape[3]} pixels; sha256 {teacher.identity()['sha256'][:12]}"


def _video() -> str:
    """Write a short clip and read it back. Return its length and frame rate."""
    import numpy as np

    from pdmd.media import read_video, write_video

    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "clip.mp4"
        write_video(path, np.full((5, 64, 64, 3), 128, np.uint8), 8)
        video = read_video(path)
    return f"wrote and read H.264: {len(video.frames)} frames at {float(video.fps or 0):g} fps"
