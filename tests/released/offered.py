"""What pdmd offers to scripts and programs, as Python stubs: commands, settings, and documented names.

offered.txt holds those of the last release. test_offered.py compares them with today's. At a release, renew them:

    python -m tests.released.offered
"""

from __future__ import annotations

import inspect
import keyword
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from importlib import import_module
from importlib.resources import files
from pathlib import Path
from types import ModuleType
from typing import Any, Literal, get_args, get_origin

import griffe
import typer

from pdmd.cli import app

SNAPSHOT = Path(__file__).with_suffix(".txt")
COMMANDS = "command_line"  # a section of the stubs; the others are named after modules
#: The public modules. Of some only the named functions and classes are public, because docs/ or examples/ use them or
#: need them. Of such a class only the constructor counts.
PUBLIC = {
    "pdmd": "",
    "pdmd.flow": "",
    "pdmd.plan": "",
    "pdmd.rollout": "",
    "pdmd.loss": "",
    "pdmd.step": "",
    "pdmd.config": "Config Training make_config",
    "pdmd.sample": "load_model noise guided_flow",
    "pdmd.run": "Run",
    "pdmd.train": "prepare train",
    "pdmd.media": "contact_sheet write_png write_video",
    "pdmd.teachers": "EMBEDDED Compute Teacher load_teacher Pictured",
    "pdmd.teachers.families": "FAMILIES",
    "pdmd.teachers.images": "ImageTeacher",
    "pdmd.teachers.mixture": "Mixture",
    "pdmd.teachers.pipeline": "PipelineTeacher",
    "pdmd.teachers.settings": "Settings",
    "pdmd.benchmark.compare": "compare",
    "pdmd.benchmark.metrics": "",
    "pdmd.benchmark.result": "load",
    "pdmd.benchmark.run": "Request run_suite",
    "pdmd.benchmark.suites": "SUITES get_suite",
}


class Source(str):
    """A default that a signature prints as it is."""

    __repr__ = str.__str__


def function(name: str, called: Callable[..., Any]) -> str:
    """A function's parameters, with their defaults if these are plain values. Those of a constructor count by name, so
    that a new setting may stand between the others."""
    signature, empty = inspect.signature(called), inspect.Parameter.empty
    parameters = []
    for p in signature.parameters.values():
        plain = p.default is None or isinstance(p.default, (bool, int, float, str))
        default = empty if p.default is empty else p.default if plain else Source("...")
        by_name = inspect.isclass(called) and p.default is not empty
        kind = inspect.Parameter.KEYWORD_ONLY if by_name else p.kind
        parameters.append(p.replace(annotation=empty, default=default, kind=kind))
    return f"def {name}{signature.replace(parameters=parameters, return_annotation=empty)}: ..."


def values(name: str, keys: Collection[object]) -> str:
    """A class whose attributes are the values that a setting takes."""
    return "\n    ".join([f"class {name}:", *(re.sub(r"\W", "_", str(key)) + " = ..." for key in keys)])


def members(owner: type, all_public: bool) -> Iterator[str]:
    """The constructor of a class, and if its module is public what pdmd itself adds to it."""
    try:
        yield function("__init__", owner)
    except ValueError:  # an exception has no signature
        yield "..."
    if not all_public:
        return
    own = {name for base in owner.__mro__ if base.__module__.startswith("pdmd") for name in vars(base)}
    for name in sorted(name for name in own if not name.startswith("_")):
        member = inspect.getattr_static(owner, name)
        yield function(name, member) if inspect.isfunction(member) else f"{name} = ..."


def stub(name: str, value: Any, all_public: bool) -> str:
    if inspect.isclass(value):
        return "\n    ".join([f"class {name}:", *members(value, all_public)])
    if isinstance(value, (Mapping, frozenset, tuple)) and all(isinstance(key, str) for key in value):
        return values(name, sorted(value))
    if get_origin(value) is Literal:
        return values(name, get_args(value))
    return function(name, value) if inspect.isfunction(value) else f"{name} = ..."


def command(name: str, parameters: Collection[Any]) -> str:
    """A command as a function: its arguments by position, its options by name."""
    stubs = []
    for i, p in enumerate(parameters, 1):
        option = p.param_type_name == "option"
        key = max(p.opts, key=len).strip("-").replace("-", "_") if option else f"argument_{i}"
        if keyword.iskeyword(key):  # such as --as
            key += "_"
        kind = inspect.Parameter.KEYWORD_ONLY if option else inspect.Parameter.POSITIONAL_ONLY
        default = str(p.default) if isinstance(p.default, Path) else p.default
        stubs.append(inspect.Parameter(key, kind, default=inspect.Parameter.empty if p.required else default))
    return f"def {name}{inspect.Signature(stubs)}: ..."


def is_defined(module: ModuleType, name: str) -> bool:
    """Whether a public name belongs to a module, and is not only imported there."""
    value = getattr(module, name)
    home = module.__name__ if get_origin(value) is Literal else getattr(value, "__module__", module.__name__)
    return not (name.startswith("_") or name == "TYPE_CHECKING" or inspect.ismodule(value)) and home == module.__name__


def offered(before: Mapping[str, griffe.Module]) -> dict[str, str]:
    """Section -> stubs of what is offered now. A name that was offered before counts, wherever it is defined."""
    commands = typer.main.get_command(app).commands
    recipes = [file.name.removesuffix(".toml") for file in files("pdmd.recipes").iterdir() if file.name[-5:] == ".toml"]
    lines = [*(command(name, commands[name].params) for name in sorted(commands)), values("recipes", sorted(recipes))]
    sections = {COMMANDS: "\n".join(lines)}
    for name in PUBLIC | before:
        if name == COMMANDS:
            continue
        try:
            module = import_module(name)
        except ImportError:
            continue
        own = getattr(module, "__all__", None) or [key for key in vars(module) if is_defined(module, key)]
        names = {*(PUBLIC.get(name, "").split() or own), *(before[name].members if name in before else ())}
        stubs = [stub(key, getattr(module, key), not PUBLIC.get(name)) for key in sorted(names) if hasattr(module, key)]
        sections[name] = "\n".join(stubs)
    return sections


def parsed(sections: Mapping[str, str]) -> dict[str, griffe.Module]:
    return {name: griffe.visit(name, SNAPSHOT, code) for name, code in sections.items()}


def released() -> dict[str, griffe.Module]:
    """What the last release offered, by section."""
    _, *parts = re.split(r"^# (.+)\n", SNAPSHOT.read_text(encoding="utf-8"), flags=re.MULTILINE)
    return parsed(dict(zip(parts[::2], parts[1::2], strict=True)))


if __name__ == "__main__":
    now = offered(released() if SNAPSHOT.exists() else {})
    SNAPSHOT.write_text("".join(f"# {name}\n{code}\n" for name, code in now.items()), encoding="utf-8")
