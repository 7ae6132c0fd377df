"""An import hook that keeps the names of earlier versions working. The tables are in each package's compat.py."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pkgutil import resolve_name
from types import ModuleType
from typing import Any


@dataclass(frozen=True)
class EarlierNames:
    """A finder for `sys.meta_path`. It imports nothing until a program asks for one of its modules.

    moved_modules  an earlier module's name -> today's module
    moved_names    today's module -> each name that it used to have -> "module:name" of today's object
    adapters       today's module -> a function that makes it accept earlier calls, once it is imported
    """

    moved_modules: Mapping[str, str]
    moved_names: Mapping[str, Mapping[str, str]]
    adapters: Mapping[str, Callable[[Any], None]]

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name in self.moved_modules:
            return ModuleSpec(name, _Alias(self.moved_modules[name]))
        if name not in self.moved_names and name not in self.adapters:
            return None
        spec = PathFinder.find_spec(name, path)
        if spec and spec.origin and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _WithEarlierNames(name, spec.origin, self)
        return spec


class _Alias(Loader):
    """Loads a moved module as the very same object as today's, so that changes to either reach both."""

    def __init__(self, today: str) -> None:
        self.today = today

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self.today)


class _WithEarlierNames(SourceFileLoader):
    """Loads a module as usual, and then adds what earlier versions had in it."""

    def __init__(self, name: str, path: str, tables: EarlierNames) -> None:
        super().__init__(name, path)
        self.tables = tables

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        moved_names = self.tables.moved_names.get(self.name, {})

        def earlier_name(name: str) -> Any:
            if name not in moved_names:
                raise AttributeError(f"module {self.name!r} has no attribute {name!r}")
            return resolve_name(moved_names[name])

        vars(module)["__getattr__"] = earlier_name
        if self.name in self.tables.adapters:
            self.tables.adapters[self.name](module)
