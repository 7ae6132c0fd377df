"""Two things that have to be in place before anything else of pdmd is imported. Importing this module does both."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType

from pdmd._startup._torchvision import DeclareOperators

PACKAGE = Path(__file__).parents[1]
#: These are installed inside the package. In a checkout they stand beside it, at the top of the repository.
SIBLINGS = ("pdmd.benchmark", "pdmd.prompts", "pdmd.docs")


class FindSiblings:
    """Finds SIBLINGS, and nothing else, in the checkout."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [str(PACKAGE.parent)]) if name in SIBLINGS else None


if not (PACKAGE / "benchmark").exists():
    sys.meta_path.insert(0, FindSiblings())
TORCHVISION_OPERATORS = DeclareOperators()
sys.meta_path.insert(0, TORCHVISION_OPERATORS)
