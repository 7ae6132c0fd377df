"""The conditions of the generic teacher (teacher.py), and the form in which they are cached.

The pipeline is called for every velocity. So a condition is not an embedding, but all that such a call needs.

A recording is a nest of dicts, tuples, lists and tensors, whereas the cache of embeddings stores only named tensors
(`Rows`).
"""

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
    """One sample's prompt and image, and what the encoders made of them.

    `recordings` has one recording for each way to call the pipeline, "guided" and "unguided". The two differ because a
    guided call also encodes the negative prompt.
    """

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
    """Flatten recordings into named tensors for the cache. The tensor STRUCTURE says how to nest them again.

    Each tensor is stored once, without its zero padding.

    Some tensors are the same for every prompt, such as the negative prompt's embedding. To save space, one example
    prompt is packed first, with an empty `example`. That result is then passed as `example` for every other prompt,
    and a tensor that it already has is only referred to by name.

    Raises ValueError if the recordings hold anything but tensors and values that JSON can store.
    """
    tensors = Rows()

    def describe(value: Any, path: str) -> Any:
        """Return the value in a form for JSON. Each tensor is replaced by its name, and new ones go into `tensors`."""
        if isinstance(value, Tensor):
            unpadded = _unpadded(value)
            name = _name_of(unpadded, example | tensors)
            if name is None:
                prefix = "own" if example else "example"  # keeps a prompt's names apart from the example's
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
    """Return the recordings from which `pack` made these tensors. `example` must be the one that `pack` got."""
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
    """Return the name of a tensor that equals x, or None if there is none."""
    for name, other in tensors.items():
        if other.dtype == x.dtype and torch.equal(other, x):
            return name
    return None


def _unpadded(x: Tensor) -> Tensor:
    """Return embeddings (n, tokens, width) without the all-zero tokens at their end. Other tensors are unchanged."""
    if x.ndim != 3:
        return x
    nonzero_tokens = x.ne(0).any(2).any(0).nonzero()
    length = int(nonzero_tokens.max()) + 1 if len(nonzero_tokens) else 0
    return x[:, :length].clone()


def _padded(x: Tensor, shape: list[int]) -> Tensor:
    """Undo `_unpadded`: append tokens of zeros until x has this shape."""
    return x if list(x.shape) == shape else pad(x, (0, 0, 0, shape[1] - x.shape[1]))
