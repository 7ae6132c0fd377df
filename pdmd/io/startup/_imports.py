"""Installs two import hooks as a side effect of being imported.

The first hook is needed only in a checkout of the repository, where it makes `import pdmd.benchmark` find the top-level
folder benchmark/. The second hook makes torchvision importable beside a CPU-only torch (see _torchvision.py).
"""

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType

from pdmd.io.startup._torchvision import DeclareOperators

PACKAGE = Path(__file__).parents[2]
#: These are installed inside the package. In a checkout they stand beside it, at the top of the repository.
SIBLINGS = ("pdmd.benchmark", "pdmd.prompts", "pdmd.docs")


class FindSiblings:
    """A finder for `sys.meta_path` that finds the SIBLINGS, and nothing else, at the top of the checkout."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [str(PACKAGE.parent)]) if name in SIBLINGS else None


if not (PACKAGE / "benchmark").exists():  # this is a checkout, and not an installed package
    sys.meta_path.insert(0, FindSiblings())
#: This name keeps the hook, and so its declarations, alive after the hook has removed itself from sys.meta_path.
TORCHVISION_OPERATORS = DeclareOperators()
sys.meta_path.insert(0, TORCHVISION_OPERATORS)
