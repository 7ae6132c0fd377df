"""The networks and the estimators of optical flow that metrics are computed with. README.md has the map."""

from collections.abc import Collection, Mapping
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from . import weights


def load(name: str, paths: Mapping[str, Path], device: str = "cpu", fetch: bool = False) -> Any:
    """Return the network with this name in weights.SOURCES, on a device. Return None if it has no weights here.

    The weights come from the user's `paths`, or else from a cache. With `fetch`, missing weights are downloaded. Raises
    UserError for bad weights.
    """
    path = weights.find(name, paths, fetch)
    if not path:
        return None
    network_class = resolve_name(f"{__name__}.{weights.SOURCES[name].network}")  # slow to import, so it waits until now
    return network_class(path, device)


def load_shipped(names: Collection[str | None], device: str) -> dict[str, Any]:
    """Return, by name, those of the named networks whose weights come with a package and so need no download."""
    from .ocr import Ocr
    from .sprites import SpritesEncoder

    networks: dict[str, Any] = {}
    if "ocr" in names:
        networks["ocr"] = Ocr()
    if "sprites" in names:
        networks["sprites"] = SpritesEncoder(device)
    return networks
