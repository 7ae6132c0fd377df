"""The core is closed, so that it can be read alone. This contract lists what it may import, which also covers any
module or library that is added later."""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import pdmd

CORE = "trainer plan step rollout loss flow".split()
CORE += "draw experts trainees protocol regression".split()
CORE += "guards.__init__ guards.overrides guards.trainer_checks".split()
CORE += "errors.__init__ errors.spelling errors.wrapping".split()
LIBRARIES = {"numpy", "torch", *sys.stdlib_module_names}


def imports(source: str) -> Iterator[str]:
    """The modules that a source imports, also inside functions."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module in ("pdmd", "pdmd.guards"):
            yield from (f"{node.module}.{alias.name}" for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield "." * node.level + (node.module or "")


def outside_the_core(source: str) -> list[str]:
    core = {f"pdmd.{name}".removesuffix(".__init__") for name in CORE}
    return [name for name in imports(source) if name not in core and name.partition(".")[0] not in LIBRARIES]


@pytest.mark.parametrize("name", CORE)
def test_the_core_imports_only_itself_numpy_and_torch(name):
    file = Path(pdmd.__file__).parent.joinpath(*name.split(".")).with_suffix(".py")
    assert outside_the_core(file.read_text(encoding="utf-8")) == []


@pytest.mark.parametrize(
    "source", ["import scipy", "from pdmd import config", "from . import io", "def f(): from pdmd.teachers import Cond"]
)
def test_each_kind_of_import_is_noticed(source):
    assert outside_the_core(source)
