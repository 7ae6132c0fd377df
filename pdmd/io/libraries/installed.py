"""Finds the installed versions of libraries, and writes the pip command that adds a missing library.

pdmd runs in the user's environment, so that command must not replace the user's torch, numpy or OpenCV. Throughout, a
"package" is a name for pip, such as pillow, and a "module" is a name to import, such as PIL.
"""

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
MODULES = {
    OPENCV: "cv2",
    "huggingface-hub": "huggingface_hub",
    "markdown-it-py": "markdown_it",
    "pillow": "PIL",
    "pyyaml": "yaml",
}
#: Smaller packages that install the same module as another package, and serve pdmd as well.
LIGHT_BUILDS = {"mlflow": "mlflow-skinny"}
#: The packages whose versions can change a sample.
SAMPLING = ("torch", "diffusers", "transformers", "peft")
#: The packages that depend on torch. Unless it is pinned, pip may replace torch to install their newest version.
DEPEND_ON_TORCH = frozenset({"torchvision", "timm", "lpips", "peft", "accelerate"})
#: The dependencies of rapidocr, except for the headless OpenCV and those that `pdmd compare` needs anyway.
OCR_REQUIREMENTS = "pyclipper shapely omegaconf colorlog pyyaml requests six tqdm"


@cache
def version_of(package: str) -> str | None:
    """Return the installed version of a package, or None if it is missing.

    The version usually comes from the package's metadata. The module itself is asked if there is no metadata, as in a
    checkout on the path, and for OpenCV, which may come from any of four packages.
    """
    if package != OPENCV:
        stated = _stated_version(package)
        if not stated and package in LIGHT_BUILDS:
            stated = _stated_version(LIGHT_BUILDS[package])
        if stated:
            return stated
    module = MODULES.get(package, package)
    spec = find_spec(module)
    if spec is None or spec.origin is None:  # any folder of that name has a spec, but no origin
        return None
    library = import_module(module)
    # cv2.version has the version of OpenCV's wheel, which has a fourth number.
    wheel_version = getattr(getattr(library, "version", None), "opencv_version", None)
    return wheel_version or getattr(library, "__version__", None)


def _stated_version(package: str) -> str | None:
    """Return the version in a package's metadata, or None if it has no metadata."""
    from importlib import metadata  # slow to import

    try:
        return metadata.version(package)
    except metadata.PackageNotFoundError:
        return None


def is_before(package: str, version: str) -> bool:
    """Return whether the installed package is older than `version`. It is False if the package is missing."""
    installed = version_of(package)
    return installed is not None and version_numbers(installed) < version_numbers(version)


def package_of(module: str) -> str:
    """Return the package that installs a module, such as "pillow" for "PIL.Image"."""
    top_level = module.partition(".")[0]
    for package, its_module in MODULES.items():
        if its_module == top_level:
            return package
    return top_level


def install_command(floors: Mapping[str, str | None]) -> str:
    """Return the shell command that installs some packages. `floors` has the lowest version of each, or None for any.

    The command keeps the user's torch and kind of OpenCV, because other packages may have been compiled for
    them. With torch 2.10.0, {"timm": "1.0.25"} gives `pip install 'timm>=1.0.25' torch==2.10.0`.
    """
    requirements = {}
    for package, floor in floors.items():
        name = _opencv_package() if package == OPENCV else package
        requirements[package] = f"{name}>={floor}" if floor else name

    pip_calls, extra_requirements = [], []
    # rapidocr depends on the headless OpenCV, which would overwrite any other kind. If the user has another kind,
    # rapidocr is installed without its dependencies, and a second call installs the rest of them.
    if "rapidocr" in requirements and _opencv_package() != OPENCV:
        pip_calls.append(["--no-deps", requirements.pop("rapidocr")])
        extra_requirements += OCR_REQUIREMENTS.split()
    torch_version = version_of("torch")
    if torch_version and "torch" not in requirements and DEPEND_ON_TORCH & requirements.keys():
        extra_requirements.append(f"torch=={torch_version.partition('+')[0]}")  # without a suffix such as +cpu
    pip_calls.append([*requirements.values(), *extra_requirements])
    return " && ".join(f"pip install {shlex.join(arguments)}" for arguments in pip_calls)


def _opencv_package() -> str:
    """Return the package from which the user has cv2. The default is the headless package."""
    for package in OTHER_OPENCVS:
        if _stated_version(package):
            return package
    return OPENCV
