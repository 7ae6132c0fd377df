"""The conditions of a stock teacher: prompts with their images and recordings, and their form in the cache."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import torch
from PIL import Image
from torch import Tensor
from torch.nn.functional import pad

from pdmd.teachers.families.stock.recording import Recording
from pdmd.teachers.runtime.embeddings import Rows

#: The name of the tensor that holds the structure of the recordings, as JSON.
STRUCTURE = "structure"
#: What a pipeline gets as its `image`: one image, a list of references, or None if its prompts have none.
PromptImage = Image.Image | list[Image.Image] | None


@dataclass(frozen=True)
class Condition:
    """One sample's prompt and image. `recordings` has what the encoders made of them, by the name of the loop: a guided
    call also encodes the negative prompt."""

    prompt: str
    image: PromptImage
    recordings: Mapping[str, Recording]


@dataclass(frozen=True)
class Conditions:
    """The conditions of a batch. They stay on the CPU, because the pipeline needs only one of them at a time."""

    rows: Sequence[Condition]

    def __len__(self) -> int:
        return len(self.rows)

    def __iter__(self) -> Iterator[Condition]:
        return iter(self.rows)

    def __getitem__(self, index: slice | Tensor) -> Conditions:
        if isinstance(index, slice):
            return Conditions(self.rows[index])
        return Conditions([self.rows[i] for i in index.tolist()])

    def to(self, device: torch.device) -> Conditions:
        return self


def pack(recordings: Mapping[str, Recording], example: Rows) -> Rows:
    """Recordings as named tensors for the cache. Raises ValueError if they hold other objects than tensors and JSON's.

    Each tensor is stored once, without its zero padding. A tensor is left out if the packed `example` has it too, as it
    has the negative prompt's embedding.
    """
    tensors = Rows()

    def describe(value: Any, path: str) -> Any:
        if isinstance(value, Tensor):
            unpadded = _unpadded(value)
            name = _name_of(unpadded, example | tensors)
            if name is None:
                prefix = "own" if example else "example"
                name = f"{prefix}{path}"
                tensors[name] = unpadded
            return {"tensor": name, "shape": list(value.shape)}
        if isinstance(value, dict):
            return {"dict": {key: describe(x, f"{path}/{key}") for key, x in value.items()}}
        if isinstance(value, tuple | list):
            items = [describe(x, f"{path}/{i}") for i, x in enumerate(value)]
            return {"tuple": items} if isinstance(value, tuple) else {"list": items}
        if value is None or isinstance(value, str | int | float):
            return value
        raise ValueError(f"its encoders return a {type(value).__name__}, which pdmd cannot store")

    structure = json.dumps(describe(dict(recordings), "")).encode()
    return tensors | {STRUCTURE: torch.tensor(list(structure), dtype=torch.uint8)}


def unpack(rows: Rows, example: Rows) -> dict[str, Recording]:
    """The recordings that `pack` made these tensors of."""
    tensors = example | rows

    def restore(described: Any) -> Any:
        if not isinstance(described, dict):
            return described
        if "tensor" in described:
            return _padded(tensors[described["tensor"]], described["shape"])
        if "dict" in described:
            return {key: restore(x) for key, x in described["dict"].items()}
        if "tuple" in described:
            return tuple(map(restore, described["tuple"]))
        return list(map(restore, described["list"]))

    structure = json.loads(rows[STRUCTURE].numpy().tobytes())
    return dict(restore(structure))


def _name_of(x: Tensor, tensors: Rows) -> str | None:
    """The name of a tensor that equals x; None if there is none."""
    for name, other in tensors.items():
        if other.dtype == x.dtype and torch.equal(other, x):
            return name
    return None


def _unpadded(x: Tensor) -> Tensor:
    """Embeddings (n, tokens, width) without the tokens at their end that are all zero. Other tensors are unchanged."""
    if x.ndim != 3:
        return x
    nonzero_tokens = x.ne(0).any(2).any(0).nonzero()
    length = int(nonzero_tokens.max()) + 1 if len(nonzero_tokens) else 0
    return x[:, :length].clone()


def _padded(x: Tensor, shape: list[int]) -> Tensor:
    return x if list(x.shape) == shape else pad(x, (0, 0, 0, shape[1] - x.shape[1]))
