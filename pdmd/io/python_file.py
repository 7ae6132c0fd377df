"""Runs a Python file that the user has named as FILE.py:FUNCTION. Such a name must never come from a model's files."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

from pdmd.errors import UserError, explained, suggest


def function_in(file: Path, name: str, kind: str = "function") -> Callable[..., Any]:
    """Run a Python file, and return one of its functions, or another `kind` of callable. Raises UserError if it fails,
    or does not have that name."""
    if not file.is_file():
        raise UserError(f"there is no file {file}")
    module = ModuleType(f"pdmd_model_{file.stem}")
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
        del sys.modules[module.__name__]  # so that its networks are freed with the model
    functions = [key for key, value in vars(module).items() if callable(value) and not key.startswith("_")]
    if not callable(getattr(module, name, None)):
        raise UserError(f"{file} has no {kind} {name!r}; {suggest(name, functions)}")
    function: Callable[..., Any] = getattr(module, name)
    return function
