"""Runs a Python file that the user has named as FILE.py:FUNCTION. Such a name must never come from a model's files."""

from __future__ import annotations

import re
import sys
import traceback
import weakref
from collections.abc import Callable
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any

from pdmd.errors import UserError, explained, suggest


class _WeakModule(ModuleType):
    """Stands for a file's module in sys.modules, where torch.compile looks for the globals of a function. The module
    itself would keep the file's networks in memory after its model is gone."""

    def __init__(self, module: ModuleType) -> None:
        super().__init__(module.__name__)
        vars(self)["_pdmd_module"] = weakref.ref(module)
        vars(module)["_pdmd_module"] = module  # so it lives as long as any function that has its globals

    def __getattr__(self, name: str) -> Any:
        if _is_called_by_cloudpickle():  # it then sends the code, and not a name that no worker can import
            raise AttributeError(name)
        return getattr(self._pdmd_module(), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._pdmd_module(), name, value)


def _is_called_by_cloudpickle() -> bool:
    """joblib, Ray and others have their own copies of it, which may not be imported before the user's function runs."""
    callers = islice(traceback.walk_stack(sys._getframe(2)), 2)  # it may look a name up through pickle's helper
    return any("cloudpickle" in frame.f_globals.get("__name__", "") for frame, _ in callers)


def _module_name(file: Path) -> str:
    """An identifier that no module has had, because torch.compile remembers each module by its name."""
    name = stem = "pdmd_model_" + re.sub(r"\W", "_", file.stem)
    count = 1
    while name in sys.modules:
        count += 1
        name = f"{stem}_{count}"
    return name


def function_in(file: Path, name: str, kind: str = "function") -> Callable[..., Any]:
    """Run a Python file, and return one of its functions, or another `kind` of callable. Raises UserError if it fails,
    or does not have that name."""
    if not file.is_file():
        raise UserError(f"there is no file {file}")
    module = ModuleType(_module_name(file))
    module.__file__ = str(file.resolve())
    if str(file.resolve().parent) not in sys.path:  # as for a script, so that it can import its neighbours
        sys.path.insert(0, str(file.resolve().parent))
    sys.modules[module.__name__] = module  # dataclasses look for it there
    try:
        with explained(f"cannot run {file}"):
            exec(compile(file.read_bytes(), str(file), "exec"), vars(module))
    except SystemExit as stop:
        raise UserError(f"{file} exits when it is run; put its main program under if __name__ == '__main__'") from stop
    finally:
        sys.modules[module.__name__] = _WeakModule(module)
    functions = [key for key, value in vars(module).items() if callable(value) and not key.startswith("_")]
    if not callable(getattr(module, name, None)):
        raise UserError(f"{file} has no {kind} {name!r}; {suggest(name, functions)}")
    function: Callable[..., Any] = getattr(module, name)
    return function
