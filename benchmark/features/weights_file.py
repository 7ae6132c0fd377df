"""Reads a file of weights safely, and explains what is wrong with a file that does not hold the expected network.

These are the weights of the networks behind the benchmark's metrics. The argument `network`, such as "raft", is a key
of the table SOURCES, which has each network's title and the advice for error messages.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from pdmd.errors import UserError, causes, first_line, out_of_memory
from pdmd.io.checksums import digest, hub_sha256
from pdmd.io.files import refuse_pointers
from pdmd.io.libraries.differences import reads_legacy_format

from .weights import HASH_IN_NAME, fetch_advice, file_of
from .weights_sources import SOURCES

if TYPE_CHECKING:
    import torch

#: The number that torch pickled at the start of a file before version 1.6, and the bytes within which it stands.
LEGACY_MAGIC = (0x1950A86A20F9469CFC6C).to_bytes(10, "little")
LEGACY_HEADER_SIZE = 32


@dataclass(frozen=True)
class WeightsFile:
    """A file of weights: its path, its sha256, and its tensors by name."""

    path: Path
    sha256: str
    tensors: dict[str, torch.Tensor]


def read(path: Path, network: str, prefix: str = "") -> WeightsFile:
    """Read a network's .safetensors, .pth or .npz file, or the only such file in a folder. Nothing but tensors is
    unpickled. Of an .npz file, only the arrays whose names have the `prefix` are read.

    Raises UserError if there is no such file, it does not hold weights, or its sha256 is not the one in its name.
    """
    file = file_of(path, network)
    refuse_pointers([file])  # a clone without Git LFS has a small pointer file in place of the weights
    checksum = digest(file)
    _check_hash(file, checksum, network)
    _check_format(file, network)
    import torch

    with weights_errors(network, file):
        if file.suffix == ".safetensors":
            from safetensors.torch import load_file

            tensors = load_file(file)
        elif file.suffix == ".npz":
            with np.load(file, allow_pickle=False) as arrays:
                tensors = {name: torch.from_numpy(arrays[name]) for name in arrays.files if name.startswith(prefix)}
        else:
            tensors = torch.load(file, map_location="cpu", weights_only=True)
        if not isinstance(tensors, dict) or not all(isinstance(t, torch.Tensor) for t in tensors.values()):
            raise ValueError("it is not a dictionary of tensors")
    return WeightsFile(file, checksum, tensors)


def _check_hash(file: Path, checksum: str, network: str) -> None:
    """Raise UserError if a file's `checksum` is not the sha256 that its name or the hub's cache promises."""
    in_name = HASH_IN_NAME.search(file.name)
    promised = in_name[1] if in_name else hub_sha256(file)
    if not promised or checksum.startswith(promised):
        return
    advice = _fetch_again(network, file)
    if advice is None:
        advice = f"{_deletion(file)} and download it again" if hub_sha256(file) else "download or copy it again"
    hashes = f"its sha256 starts {checksum[:8]}, not {promised[:8]}"
    raise UserError(f"{SOURCES[network].name} weights: {file} is damaged ({hashes}); {advice}")


def _check_format(file: Path, network: str) -> None:
    """Raise UserError if a file has torch's legacy format, and the installed torch cannot read that safely."""
    with file.open("rb") as stream:
        is_legacy = LEGACY_MAGIC in stream.read(LEGACY_HEADER_SIZE)
    if is_legacy and not reads_legacy_format():
        source = SOURCES[network]
        raise UserError(
            f"{source.name} weights: {file} has the format from before torch 1.6, which this version of torch does not "
            f"read safely; save it again with a torch before 2.16, or use {source.accepted}"
        )


@contextmanager
def weights_errors(network: str, path: Path) -> Iterator[None]:
    """Turn an error inside the block into a UserError which says that `path` does not hold this network.

    Two errors are not the file's fault, and are reported as what they are: a lack of memory, and a failed import.
    """
    try:
        yield
    except Exception as error:  # a damaged file can raise anything
        if any(map(out_of_memory, causes(error))):
            raise MemoryError(f"cannot load {path}") from error
        if isinstance(error, ImportError):
            raise UserError(f"cannot load {SOURCES[network].name}: {first_line(error)}") from error
        source = SOURCES[network]
        advice = _fetch_again(network, path) or f"use {source.accepted}"
        what = f"{source.name} weights: {path} does not hold {source.name}"
        raise UserError(f"{what} ({first_line(error)[:120]}); {advice}") from error


def _fetch_again(network: str, file: Path) -> str | None:
    """Return how to replace a file that pdmd has downloaded for this network. Any other file gets None, because it is
    the user's own or belongs to another program."""
    advice = fetch_advice(network, file)
    return f"{_deletion(file)} and fetch it again: {advice}" if advice else None


def _deletion(file: Path) -> str:
    """Return the advice to delete a damaged file.

    A file in the Hugging Face cache is only a link. The advice then names the link's target, because a new download
    would otherwise just link to the same damaged data.
    """
    return f"delete {file.resolve()}" if hub_sha256(file) else "delete it"


def check(tensors: Mapping[str, torch.Tensor], expected: Mapping[str, torch.Tensor]) -> None:
    """Raise ValueError unless the tensors have exactly the expected names and shapes."""
    for name, tensor in expected.items():
        if name not in tensors:
            raise ValueError(f"it has no {name}")
        if tensors[name].shape != tensor.shape:
            raise ValueError(f"{name} has shape {tuple(tensors[name].shape)}, not {tuple(tensor.shape)}")
    if extra := set(tensors) - set(expected):
        raise ValueError(f"unknown tensor {min(extra)}")
