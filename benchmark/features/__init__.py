"""The networks and the estimators of optical flow, which turn frames into the features that metrics are computed from.

Nothing here knows about suites. Open estimators.py first.

estimators.py       the interfaces that all networks and estimators implement
raft.py             optical flow by RAFT, which needs weights
dis.py              optical flow by OpenCV's DIS, which needs none
vbench.py           VBench's own dynamic degree, as a reference
dino.py             embeddings by DINOv2 and DINOv3
lpips.py            perceptual distances
musiq.py            image quality
qwen_vl.py          a vision-language model that checks whether a sample shows its prompt
ocr.py              reads the text in an image
sprites.py          the small encoder for the built-in test world `sprites`
optional.py         keeps the failure of an optional network from ending a benchmark
weights.py          finds and downloads the networks' weights
weights_sources.py  the table of the networks whose weights need a download
weights_file.py     reads a file of weights
without.py          which networks --without leaves out

A network is required if the metrics of the Phased DMD paper need it, and otherwise optional.
"""

from __future__ import annotations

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
