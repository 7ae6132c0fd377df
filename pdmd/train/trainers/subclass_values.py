"""Takes checksums of the values that a user's subclass of Trainer reads, which its source code does not show.

For example, a loss uses a global WEIGHT that comes from the command line. `used_values` starts at the class's
attributes, and follows the globals, closures and default arguments of its methods and of the user's functions that
they call. Of an object or a module, only the attributes that this code names count. So `args.weight` does not make
`args.out` an input. The state of libraries is not followed.
"""

import dis
import hashlib
import inspect
import sys
from argparse import Namespace
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum
from functools import partial
from numbers import Number
from pathlib import Path, PurePath
from types import CodeType, FunctionType, SimpleNamespace
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from pdmd.io.checksums import json_sha256
from pdmd.io.user_code.python_imports import is_installed
from pdmd.teachers.families.module_fingerprint import tensors_sha256, weights_sha256
from pdmd.trainer import Trainer

#: The types whose repr says all about a value, and is the same in every process.
PLAIN = (Number, str, bytes, range, slice, PurePath, Enum, np.generic, torch.dtype, type(None))
#: A value, and the name by which the user's code knows it.
type Named = tuple[str, Any]


def used_values(subclass: type[Trainer]) -> dict[str, str]:
    """Return a checksum of each value that a subclass reads, by its name. A value itself may be large, or a secret."""
    classes = [cls for cls in subclass.__mro__ if cls not in Trainer.__mro__]
    words = {"__call__", "forward"}
    while True:  # a function that is found late may name an attribute of an object that was found early
        word_count = len(words)
        values = _reached_values(classes, words)
        if len(words) == word_count:
            break
    descriptions = defaultdict(list)
    for name, value in values:
        descriptions[name].append(_described(value))
    return {name: json_sha256(parts) for name, parts in descriptions.items()}


def _reached_values(classes: Sequence[type], words: set[str]) -> list[Named]:
    """Return the classes' attributes and all values that they lead to. Adds the names in their code to `words`."""
    values: list[Named] = []
    for cls in classes:
        for name, value in vars(cls).items():
            is_method = inspect.isfunction(value) and name != "__annotate_func__"
            if is_method or not name.startswith("__"):
                values.append((f"{cls.__name__}.{name}", value))
    own_modules = {cls.__module__ for cls in classes}
    seen = set(map(id, classes))
    for name, value in values:  # new values are appended, so they are followed too
        if not isinstance(value, PLAIN) and id(value) not in seen:
            seen.add(id(value))
            values.extend(_parts_of(name, value, words, own_modules))
    return values


def _parts_of(name: str, value: Any, words: set[str], own_modules: set[str]) -> Iterator[Named]:
    """Yield the values that a value holds or reads. The items of a container go by the container's name."""
    if isinstance(value, Mapping | list | tuple | deque):
        for item in list(value.items() if isinstance(value, Mapping) else value):
            yield name, item
    elif isinstance(value, set | frozenset):
        yield name, sorted(_described(item) for item in value)
    elif isinstance(value, partial):
        yield name, (value.func, value.args, value.keywords)
    elif isinstance(value, property):
        yield name, value.fget
    elif isinstance(value, staticmethod | classmethod) or inspect.ismethod(value):
        yield name, (value.__func__, getattr(value, "__self__", None))
    elif inspect.isfunction(value) and _is_users(value.__globals__.get("__name__", ""), own_modules):
        yield from _read_by(name, value, words)
    elif wrapped := inspect.getattr_static(value, "__wrapped__", None):  # by a decorator such as torch.no_grad
        yield name, wrapped
    elif isinstance(value, Namespace | SimpleNamespace) or _is_users(_module_of(value), own_modules):
        for attribute, member in inspect.getmembers_static(value):
            if attribute in words and (attribute == "__call__" or not attribute.startswith("__")):
                is_slot = inspect.ismemberdescriptor(member)
                yield f"{name}.{attribute}", getattr(value, attribute, None) if is_slot else member


def _read_by(name: str, function: FunctionType, words: set[str]) -> Iterator[Named]:
    """Yield a function's default arguments, and the variables from outside that it reads."""
    yield name, (function.__defaults__, function.__kwdefaults__)
    for variable, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            yield variable, cell.cell_contents
    codes = [function.__code__]
    for code in codes:
        codes.extend(constant for constant in code.co_consts if isinstance(constant, CodeType))
        words.update(code.co_names)
        read = {step.argval for step in dis.get_instructions(code) if step.opname == "LOAD_GLOBAL"}
        for variable in sorted(read & function.__globals__.keys()):
            yield variable, function.__globals__[variable]


def _module_of(value: object) -> str:
    """Return the name of a module, or of the module that defines a class or an object's class."""
    if inspect.ismodule(value):
        return value.__name__
    return (value if isinstance(value, type) else type(value)).__module__


def _is_users(module: str, own_modules: set[str]) -> bool:
    """Return whether a module is the user's. The `own_modules` define the subclass, and count even if installed."""
    package = module.partition(".")[0]
    if package == "pdmd" or package in sys.stdlib_module_names:
        return False
    file = getattr(sys.modules.get(module), "__file__", None)
    return module in own_modules or not (file and is_installed(Path(file)))


def _described(value: Any) -> str:
    """Return a text that changes with a value, without the values that `_parts_of` yields for it."""
    if isinstance(value, PLAIN):
        return repr(value)
    if isinstance(value, Tensor):
        return f"{tuple(value.shape)} {tensors_sha256({'': value.detach()})}"
    if isinstance(value, nn.Module):
        return weights_sha256(value)
    if isinstance(value, np.ndarray) and not value.dtype.hasobject:
        return f"{value.shape} {hashlib.sha256(value.tobytes()).hexdigest()}"
    if isinstance(value, Mapping | list | tuple | deque):
        return f"{len(value)} items"
    if inspect.isfunction(value) and (value.__name__ == "<lambda>" or not Path(value.__code__.co_filename).is_file()):
        # The checksum of the source code finds functions by their names, in files.
        return json_sha256(without_location(value.__code__))
    return value.__name__ if inspect.isroutine(value) and hasattr(value, "__name__") else type(value).__name__


def without_location(code: object) -> object:
    """Return a code object, or one of its constants, in a form that is the same in any cell and any process."""
    if isinstance(code, CodeType):
        return [code.co_code.hex(), code.co_names, *map(without_location, code.co_consts)]
    return with_sorted_sets(code) if isinstance(code, frozenset) else repr(code)


def with_sorted_sets(value: object) -> object:
    """Return a value with each set in it as a sorted list, because the order of a set differs between processes."""
    if isinstance(value, set | frozenset):
        return sorted(repr(with_sorted_sets(item)) for item in value)
    if isinstance(value, dict | list | tuple):
        items = list(value.items() if isinstance(value, dict) else value)
        sorted_items = list(map(with_sorted_sets, items))
        if repr(sorted_items) != repr(items):  # without a set, a value keeps the form that stored runs have hashed
            return sorted_items
    return value
