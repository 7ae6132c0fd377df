"""Which versions of libraries are installed, and how to add one without replacing the user's own."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from functools import cache
from importlib import import_module
from importlib.util import find_spec

from pdmd.version import version_numbers

#: Four packages install the module cv2, and overwrite each other's files. This name stands for any of them.
OPENCV = "opencv-python-headless"
OTHER_OPENCVS = ("opencv-python", "opencv-contrib-python", "opencv-contrib-python-headless")
#: The packages whose modules have other names.
MODULES = {OPENCV: "cv2", "huggingface-hub": "huggingface_hub", "pillow": "PIL", "pyyaml": "yaml"}
#: The packages whose versions can change a sample.
SAMPLING = ("torch", "diffusers", "transformers", "peft")
#: The packages that depend on torch. Unless it is pinned, pip may replace torch to install their newest version.
DEPEND_ON_TORCH = frozenset({"torchvision", "timm", "lpips", "peft", "accelerate"})
#: The packages whose newest versions may ask for numpy 2.
DEPEND_ON_NUMPY = frozenset({OPENCV, "scipy", "pandas", "matplotlib", "onnxruntime", "pyarrow"})
#: What rapidocr requires beside the headless OpenCV and what comparing needs.
OCR_REQUIREMENTS = "pyclipper shapely omegaconf colorlog pyyaml requests six tqdm"


@cache
def version_of(package: str) -> str | None:
    """The installed version of a package; None if it is missing."""
    if package != OPENCV and (stated := _stated_version(package)):
        return stated
    module = MODULES.get(package, package)  # a checkout on the path has no metadata
    spec = find_spec(module)
    if spec is None or spec.origin is None:  # any folder of that name has a spec
        return None
    library = import_module(module)
    of_wheel = getattr(getattr(library, "version", None), "opencv_version", None)  # it has a fourth number
    return of_wheel or getattr(library, "__version__", None)


def _stated_version(package: str) -> str | None:
    from importlib import metadata  # slow to import

    try:
        return metadata.version(package)
    except metadata.PackageNotFoundError:
        return None


def is_before(package: str, version: str) -> bool:
    """Whether an earlier version of a package than this one is installed."""
    installed = version_of(package)
    return installed is not None and version_numbers(installed) < version_numbers(version)


def package_of(module: str) -> str:
    """The package that installs a module."""
    top = module.partition(".")[0]
    return next((package for package, name in MODULES.items() if name == top), top)


def install_command(floors: Mapping[str, str | None]) -> str:
    """The command that installs these packages, each from its floor on. It keeps the user's torch, numpy 1 and kind of
    OpenCV, for which other packages may have been compiled."""
    wanted = {}
    for package, floor in floors.items():
        name = _opencv_package() if package == OPENCV else package
        wanted[package] = f"{name}>={floor}" if floor else name
    commands, further = [], []
    if "rapidocr" in wanted and _opencv_package() != OPENCV:
        commands.append(["--no-deps", wanted.pop("rapidocr")])
        further += OCR_REQUIREMENTS.split()
    torch = version_of("torch")
    if torch and "torch" not in wanted and DEPEND_ON_TORCH & wanted.keys():
        further.append(f"torch=={torch.partition('+')[0]}")
    if DEPEND_ON_NUMPY & wanted.keys() and is_before("numpy", "2"):
        further.append("numpy<2")
    commands.append([*wanted.values(), *further])
    return " && ".join(f"pip install {shlex.join(words)}" for words in commands)


def _opencv_package() -> str:
    """The package from which the user has cv2; by default the headless one."""
    return next((package for package in OTHER_OPENCVS if _stated_version(package)), OPENCV)
