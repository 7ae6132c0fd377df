"""The tools that keep users' programs for earlier versions of pdmd working. They deal with three kinds of change:

- A function has other arguments now: the decorator `also_accepts` hands old calls to a function of the old form.
- A keyword was renamed: the decorator `earlier_keywords` translates it.
- A module or a name has moved: the import hook `EarlierNames` finds it, so that `import pdmd.training` gives
  `pdmd.train`. compat.py has the tables of these moves, and installs the hook.
"""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pkgutil import resolve_name
from types import CodeType, ModuleType
from typing import Any, TypeVar, cast

Function = TypeVar("Function", bound=Callable[..., Any])


def also_accepts(earlier_form: str, **types: type) -> Callable[[Function], Function]:
    """Return a decorator that hands calls with an earlier version's arguments to another function, `earlier_form`.

    A call normally goes to the decorated function. If its arguments do not fit that function's parameters, but do fit
    those of `earlier_form`, it goes there instead. `earlier_form` is named as "module:function", and is imported only
    when it is needed.

    `types` is for calls that could fit both: with `x0=Tensor`, a call fits the decorated function only if its x0 is a
    Tensor.
    """

    def decorate(today: Function) -> Function:
        @functools.wraps(today)
        def dispatch(*arguments: Any, **keywords: Any) -> Any:
            if not _fits(today, arguments, keywords, types):
                earlier = resolve_name(earlier_form)
                if _fits(earlier, arguments, keywords, {}):
                    return earlier(*arguments, **keywords)
            return today(*arguments, **keywords)

        vars(dispatch)["earlier_form"] = earlier_form  # read by tests/released/offered.py
        return cast(Function, dispatch)

    return decorate


def _fits(function: Function, arguments: Sequence[Any], keywords: Mapping[str, Any], types: Mapping[str, type]) -> bool:
    """Return whether a function can be called with these arguments, and the parameters in `types` get those types."""
    try:
        values = inspect.signature(function).bind(*arguments, **keywords).arguments
    except TypeError:
        return False
    return all(isinstance(values[name], expected) for name, expected in types.items())


def earlier_keywords(**todays_names: str) -> Callable[[Function], Function]:
    """Return a decorator that accepts keywords under their earlier names. With say="warn", a call with `say=print`
    becomes a call with `warn=print`."""

    def decorate(today: Function) -> Function:
        @functools.wraps(today)
        def renaming(*arguments: Any, **keywords: Any) -> Any:
            renamed = {todays_names.get(name, name): value for name, value in keywords.items()}
            return today(*arguments, **renamed)

        vars(renaming)["earlier_keywords"] = todays_names  # read by tests/released/offered.py
        return cast(Function, renaming)

    return decorate


@dataclass(frozen=True)
class EarlierNames:
    """A finder for `sys.meta_path`. It imports nothing until a program asks for one of its modules, and it never
    replaces what a module defines.

    moved_modules  an earlier module's name -> today's module
    moved_names    a module that still exists -> {a name that has moved out of it: "module:name" of today's object}
    """

    moved_modules: Mapping[str, str]
    moved_names: Mapping[str, Mapping[str, str]]

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name in self.moved_modules:
            return ModuleSpec(name, _Alias(self.moved_modules[name]))
        if name not in self.moved_names:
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
        # The import statement returns whatever is in sys.modules afterwards, so the empty `module` is discarded.
        sys.modules[module.__name__] = import_module(self.today)

    def get_code(self, name: str) -> CodeType:
        """What `python -m` runs for the earlier name."""
        program = f"import runpy; runpy.run_module({self.today!r}, run_name='__main__', alter_sys=True)"
        return compile(program, name, "exec")


class _WithEarlierNames(SourceFileLoader):
    """Loads a module as usual, and lets it find the names that have moved out of it."""

    def __init__(self, name: str, path: str, tables: EarlierNames) -> None:
        super().__init__(name, path)
        self.tables = tables

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        serve(module, self.tables.moved_names[self.name])


def serve(module: ModuleType, moved_names: Mapping[str, str]) -> None:
    """Let a loaded module find the names that have moved out of it, by giving it a module-level `__getattr__`.
    `moved_names` maps each such name to the "module:name" of today's object."""

    def earlier_name(name: str) -> Any:
        if name not in moved_names:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        return resolve_name(moved_names[name])

    vars(module)["__getattr__"] = earlier_name
    if "__all__" in vars(module):  # `from module import *` used to give these names too
        vars(module)["__all__"] += moved_names
