"""Make torchvision importable beside a CPU-only torch.

The package index has torchvision for CUDA only. Beside a CPU-only torch its compiled operators do not load, and
`import torchvision` fails while it registers two of them; so do transformers, timm, lpips and diffusers. pdmd does not
call these operators, so it is enough to declare their schemas.
"""

import contextlib
import importlib.util
import sys
from collections.abc import Sequence
from pathlib import Path
from types import ModuleType
from typing import Any

SCHEMAS = {
    "nms": "nms(Tensor dets, Tensor scores, float iou_threshold) -> Tensor",
    "qnms": "qnms(Tensor dets, Tensor scores, float iou_threshold) -> Tensor",
}


class DeclareOperators:
    """An import hook for `sys.meta_path`. It declares the missing operators just before the first import of
    torchvision, and leaves the import itself to Python.

    Waiting for that import avoids importing torch early, which takes seconds. `library` keeps the declarations alive.
    """

    library: Any = None

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> None:
        if name == "torchvision" and importlib.util.find_spec("torch"):
            sys.meta_path.remove(self)
            self.library = declare_missing_operators()


def declare_missing_operators() -> Any:
    """Declare the operators that torchvision's import needs and that did not load.

    Returns the torch library with the declarations, which exist only as long as that object does. Returns None if all
    operators load, or if torchvision is not installed.
    """
    import torch

    spec = importlib.util.find_spec("torchvision")
    if spec is None:
        return None
    for folder in spec.submodule_search_locations or []:
        for path in Path(folder).glob("_C*"):  # _C.so, _C_stable.so since 0.29, _C.pyd
            with contextlib.suppress(OSError):
                torch.ops.load_library(path)
    missing = [name for name in SCHEMAS if not hasattr(torch.ops.torchvision, name)]
    if not missing:
        return None
    library = torch.library.Library("torchvision", "FRAGMENT")
    for name in missing:
        library.define(SCHEMAS[name])
    return library
