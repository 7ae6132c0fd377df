"""The networks and estimators of optical flow, which turn frames into features. Nothing here knows about suites.

raft.py, dis.py    optical flow, with and without weights
vbench.py          VBench's own dynamic degree, as a reference
dino.py, lpips.py  embeddings and perceptual distances
musiq.py           image quality
qwen_vl.py         a vision-language model that checks the prompt
ocr.py             reads text in images
sprites.py         the built-in world's encoder
estimators.py      the interfaces of all these
optional.py        keeps the failure of an optional network from ending a benchmark
weights.py         finds and downloads their weights
weights_file.py    reads a file of weights
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from . import weights


def load(name: str, paths: Mapping[str, Path], device: str = "cpu", fetch: bool = False) -> Any:
    """One of the networks in weights.SOURCES, on a device; None if its weights are neither in `paths` nor cached. With
    `fetch`, they are downloaded. Raises UserError for bad weights."""
    path = weights.find(name, paths, fetch)
    if not path:
        return None
    network_class = resolve_name(f"{__name__}.{weights.SOURCES[name].network}")  # slow to import, so it waits until now
    return network_class(path, device)


def load_shipped(names: Collection[str | None], device: str) -> dict[str, Any]:
    """The named networks whose weights come with a package, and so need no download."""
    from .ocr import Ocr
    from .sprites import SpritesEncoder

    networks: dict[str, Any] = {}
    if "ocr" in names:
        networks["ocr"] = Ocr()
    if "sprites" in names:
        networks["sprites"] = SpritesEncoder(device)
    return networks
