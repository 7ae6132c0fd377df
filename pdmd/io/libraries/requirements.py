"""Lists the libraries that each feature of pdmd needs, and refuses a feature whose libraries are missing or too old.

A feature's code calls `require` when the feature is used, so an old library stops only the features that need it.
"""

import sys
from collections.abc import Mapping
from dataclasses import dataclass, field

from pdmd.errors import UserError
from pdmd.io.libraries.installed import OPENCV, install_command, is_before, package_of, version_of

#: VBench's own requirements conflict with pdmd's, so this command leaves them out.
INSTALL_VBENCH = "pip install --no-deps vbench==0.1.5 decord==0.6.0 easydict==1.15"
#: The lowest supported version of each package, its "floor", as in pyproject.toml. pdmd checks them itself, because
#: pip may not have: a user who only compares samples can install pdmd with just a few of these packages.
FLOORS = {
    "torch": "2.10",  # in earlier ones, a file can run code in spite of `weights_only` (CVE-2026-24747)
    "diffusers": "0.35.1",
    "transformers": "4.49",
    "peft": "0.17.1",
    "accelerate": "1.0",
    "huggingface-hub": "0.34.3",
    "safetensors": "0.5",
    "ftfy": "6.3",
    "sentencepiece": "0.2.1",
    "torchvision": "0.25",
    "timm": "1.0.25",  # earlier ones cannot be imported with torch 2.16
    "lpips": "0.1.4",
    "rapidocr": "3.10",
    "onnxruntime": "1.24.1",
    OPENCV: "4.10.0.84",
    "av": "15.1",
    "numpy": "2.3.2",
    "pillow": "11.3",
    "pandas": "2.3.3",
    "scipy": "1.16.1",
    "typer": "0.15.2",
    "rich": "13",
    "matplotlib": "3.10.5",
    "tensorboard": "2.18",
    "jinja2": "3.1",
    "markdown-it-py": "2.2",  # what rich asks for
    "pyyaml": "6.0.3",
    "filelock": "3.30",  # the first with lock_descriptor
    "urllib3": "2.5",
}


class LibraryError(UserError):
    """A feature needs a library that is missing or too old."""


@dataclass(frozen=True)
class Feature:
    """Something that pdmd can do only with certain libraries.

    title     its name in messages
    packages  the packages that it needs, each at least in its version in FLOORS
    newer     the packages that it needs in a higher version than that, with the lowest version that works
    gaps      ranges of a package's versions that do not work: (the first broken version, the first that works again)
    """

    title: str
    packages: tuple[str, ...] = ()
    newer: Mapping[str, str] = field(default_factory=dict)
    gaps: Mapping[str, tuple[str, str]] = field(default_factory=dict)


TORCH = ("torch", "safetensors")
#: The key is the class of a pipeline, the name of a metric's network, or a name that the feature's own code uses.
FEATURES = {
    "compare": Feature(
        "comparing", ("av", "filelock", "jinja2", "markdown-it-py", "numpy", OPENCV, "pillow", "rich", "scipy", "typer")
    ),
    "models": Feature("training or sampling", TORCH),
    "diffusers": Feature(
        "a diffusers model",
        (*TORCH, "diffusers", "transformers", "peft", "accelerate", "huggingface-hub", "ftfy", "sentencepiece"),
        gaps={"transformers": ("5.0", "5.3")},
    ),
    "QwenImagePipeline": Feature("Qwen-Image", newer={"diffusers": "0.37", "transformers": "4.57"}),
    "ZImagePipeline": Feature("Z-Image", newer={"diffusers": "0.37", "transformers": "4.57"}),
    "Flux2KleinPipeline": Feature("FLUX.2-klein", newer={"diffusers": "0.37", "transformers": "4.57"}),
    "context": Feature("context parallelism", newer={"diffusers": "0.42"}),
    "attention": Feature("an attention backend", newer={"diffusers": "0.42"}),
    "encoder_lora": Feature("a LoRA for a text encoder", gaps={"transformers": ("5.0", "5.13")}),
    "raft": Feature("RAFT", (*TORCH, "torchvision")),
    "lpips_trunk": Feature("LPIPS", (*TORCH, "torchvision", "lpips")),
    "dinov2": Feature("DINOv2", (*TORCH, "torchvision", "transformers", "huggingface-hub")),
    "dinov3": Feature("DINOv3", (*TORCH, "torchvision", "huggingface-hub", "timm")),
    "musiq": Feature("MUSIQ", TORCH),
    "qwen_vl": Feature("Qwen-VL", (*TORCH, "torchvision"), newer={"transformers": "5.16"}),
    "ocr": Feature("the suite text", ("torch", "rapidocr", "onnxruntime")),
    "tensorboard": Feature("TensorBoard's log", ("tensorboard",)),
    "wandb": Feature("--report-to wandb", newer={"wandb": "0.22"}),
    "mlflow": Feature("--report-to mlflow", newer={"mlflow": "2.22"}),
    "plots": Feature("a plot", ("matplotlib",)),
    "tables": Feature("pdmd.results", ("pandas",)),
}


def require(name: str, user: str | None = None) -> None:
    """Check that the feature `name` can run, and raise LibraryError otherwise.

    `user` is the model or file that needs the feature. The message names it in place of the feature's title.
    """
    if problem := problem_of(name):
        raise LibraryError(f"{user or FEATURES[name].title} {problem}")


def problem_of(name: str) -> str:
    """Return a message that says what a feature lacks and what to do, or an empty string if the feature can run."""
    lacking = unmet(name)
    if "onnxruntime" in lacking and sys.version_info >= (3, 15):
        return "needs Python 3.14, since onnxruntime has no build for 3.15; use an environment with 3.14 for it"
    return advice_on(lacking) if lacking else ""


def unmet(name: str) -> dict[str, str]:
    """Return the packages that are missing or too old for a feature, each with the first version that would work."""
    feature = FEATURES[name]
    lacking = {}
    floors = {package: FLOORS[package] for package in feature.packages} | dict(feature.newer)
    for package, floor in floors.items():
        if version_of(package) is None or is_before(package, floor):
            lacking[package] = floor
    for package, (first_bad, first_good) in feature.gaps.items():
        if is_before(package, first_good) and not is_before(package, first_bad):
            lacking[package] = first_good
    return lacking


def advice_on(lacking: Mapping[str, str]) -> str:
    """Describe the packages that `unmet` has returned, and say how to get them.

    An example is "needs timm 1.0.25 or newer, but this is 1.0.12; run: pip install ...". It never advises upgrading
    torch, because the user's kernels may have been compiled for the installed version.
    """
    if "torch" in lacking and version_of("torch"):
        old_torch = f"needs torch {lacking['torch']} or newer, but this is {version_of('torch')}"
        return f"{old_torch}; use pdmd in another environment for that"
    needs = []
    missing = [package for package in lacking if version_of(package) is None]
    if missing:
        verb = "is" if len(missing) == 1 else "are"
        needs.append(f"{', '.join(missing)}, which {verb} not installed")
    for package, floor in lacking.items():
        if package not in missing:
            needs.append(f"{package} {floor} or newer, but this is {version_of(package)}")
    return f"needs {', and '.join(needs)}; run: {install_command(lacking)}"


def missing_module(module: str) -> str:
    """Return the message for a module that cannot be imported. It has a pip command only for a package in FLOORS."""
    package = package_of(module)
    if package not in FLOORS:  # only its name is known, and a package of that name may be a stranger's
        return f"this needs the module {package}, which is not installed"
    return f"this needs {package}, which is not installed; run: {install_command({package: FLOORS[package]})}"


def missing_class(library: str) -> str:
    """Return the end of a message about a model's class that the installed library lacks, and FEATURES does not list.

    The caller begins the message, for example with "my-model is a FooPipeline, ".
    """
    return f"which the installed {library} does not have ({version_of(library)}); try: pip install --upgrade {library}"
