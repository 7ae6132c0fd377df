"""Recognises a user's module, both by its weights and by what it computes.

A run is resumed, and a student is loaded, with whatever code the user has at that time. A hash of the weights does not
show that this code has changed. So the teacher also records a fingerprint of the module's results for fixed inputs.

A checksum of these results would change with the rounding of another machine. A fingerprint therefore holds a few
random projections of each result. The distance between two fingerprints is roughly the distance between their results,
so rounding can be told from a real change.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256

#: The key of a teacher's fingerprint in a run's config.json, and under `teacher` in student.json.
FINGERPRINT = "fingerprint"
#: How many projections a fingerprint has of each result.
PROJECTIONS = 16
#: The relative difference that rounding explains, by dtype. GPUs round the input of float32 convolutions to 10 bits.
ROUNDING = {"float32": 0.005, "bfloat16": 0.05}
#: A module that draws random numbers has changed if it differs this many times as much as two of its calls do.
RANDOM_MARGIN = 3
#: What torch.compile adds to the names of a module's weights.
COMPILED = "_orig_mod."


@dataclass(frozen=True)
class Fingerprint:
    """A summary of what a module computed.

    dtype    the precision in which it ran
    prompts  a checksum of the prompts that it got
    parts    the projections of each result, by a name for messages, such as "output" or "condition"
    """

    dtype: str
    prompts: str
    parts: Mapping[str, list[float]]

    def change_since(self, recorded: Any, where: object) -> FingerprintChange | None:
        """Return the part that differs most from a recorded fingerprint, or None if none differs by more than rounding.

        `recorded` is a fingerprint as a dict, read from the file `where`. The result is also None if there is nothing
        to compare: none is recorded, or it is for other prompts. Raises UserError if the record is damaged.
        """
        if recorded is None:
            return None
        try:
            earlier = Fingerprint(**recorded)
            rounding = max(ROUNDING[self.dtype], ROUNDING[earlier.dtype])
            common = [part for part in self.parts if part in earlier.parts and self.prompts == earlier.prompts]
            changes = [FingerprintChange(part, _distance(self.parts[part], earlier.parts[part])) for part in common]
        except (TypeError, ValueError, KeyError) as error:
            raise UserError(f"{where} is damaged: its {FINGERPRINT} cannot be read") from error
        largest = max(changes, key=lambda change: change.size, default=None)
        return largest if largest and largest.size > rounding else None


@dataclass(frozen=True)
class FingerprintChange:
    """The `part` of a fingerprint that differs most, such as "condition". `size` is its relative difference."""

    part: str
    size: float

    def __str__(self) -> str:
        return f"its {self.part} differs by {self.size:.0%}"


def _distance(now: list[float], earlier: list[float]) -> float:
    """Return the distance between two lists of projections, relative to the larger of their norms."""
    scale = max(np.linalg.norm(now), np.linalg.norm(earlier))
    return float(np.linalg.norm(np.subtract(now, earlier)) / scale) if scale else 0.0


def projections(tensors: Iterable[Tensor]) -> list[float]:
    """Return PROJECTIONS sums over all values of the tensors. Each sum has its own fixed, random signs.

    An integer k, such as a class label, counts as cos(2.4 k). Otherwise a change from label 900 to 901 would be so
    small that it passed for rounding.
    """
    flattened = []
    for x in tensors:
        values = x.detach().cpu().double().flatten().numpy()
        if x.is_floating_point():
            flattened.append(np.nan_to_num(values, posinf=0, neginf=0))
        else:
            flattened.append(np.cos(2.4 * values))
    all_values = np.concatenate(flattened)
    rng = np.random.RandomState(0)  # numpy never changes this generator's numbers
    sums = []
    for _ in range(PROJECTIONS):
        signs = 2.0 * rng.randint(2, size=len(all_values), dtype=np.int8) - 1
        sums.append(all_values @ signs)
    return _rounded(sums, digits=6)


def _rounded(numbers: Iterable[float], digits: int) -> list[float]:
    """Round each number to this many significant digits."""
    return [float(f"{number:.{digits}g}") for number in numbers]


def coarse_sha256(parts: Iterable[list[float]]) -> str:
    """Return a checksum of lists of projections. They are rounded first, so that their last digits seldom change it."""
    return json_sha256([_rounded(part, digits=3) for part in parts])


def weights_sha256(net: nn.Module, ignored_prefix: str = COMPILED) -> str:
    """Return a hash of the names and values in a state dict. `ignored_prefix` is removed from the names first."""
    return tensors_sha256(net.state_dict(), ignored_prefix)


def tensors_sha256(state: Mapping[str, object], ignored_prefix: str = COMPILED) -> str:
    digest = hashlib.sha256()
    for name, value in state.items():
        digest.update(name.replace(ignored_prefix, "").encode())
        for x in _plain_tensors(value):
            digest.update(x.cpu().contiguous().view(-1).view(torch.uint8).numpy().data)
    return digest.hexdigest()


def _plain_tensors(value: object) -> Iterator[Tensor]:
    """Yield the dense tensors in an entry of a state dict.

    The entry may be quantised or sparse, or it may be a subclass of Tensor that wraps other tensors.
    """
    for x in tree_leaves(value):
        if hasattr(x, "__tensor_flatten__"):
            inner_names = x.__tensor_flatten__()[0]
            yield from _plain_tensors([getattr(x, name) for name in inner_names])
        elif isinstance(x, Tensor):
            yield x.dequantize() if x.is_quantized else x.to_dense()
