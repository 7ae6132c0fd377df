"""Networks and optical flow that turn frames into features. Nothing here knows about suites."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from . import weights


def load(name: str, paths: Mapping[str, Path], device: str = "cpu", fetch: bool = False) -> Any:
    """One of the networks in weights.SOURCES, on a device; None if its weights are neither in `paths` nor cached. With
    `fetch`, they are downloaded. Raises UserError for bad weights."""
    if path := weights.find(name, paths, fetch):
        return resolve_name(f"{__name__}.{weights.SOURCES[name].network}")(path, device)  # slow to import
    return None


def load_shipped(names: Collection[str | None], device: str) -> dict[str, Any]:
    """Those of the named networks whose weights come with a package."""
    from .ocr import Ocr
    from .sprites import SpritesEncoder

    shipped: dict[str, Callable[[], Any]] = {"ocr": Ocr, "sprites": partial(SpritesEncoder, device)}
    return {name: make() for name, make in shipped.items() if name in names}
