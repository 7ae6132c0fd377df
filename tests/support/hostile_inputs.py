"""Hostile inputs: files that pdmd reads, changed at random, and the valid ones that they start from."""

import copy
import json
import os
from pathlib import Path

import cv2
import numpy as np
import torch
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from safetensors.torch import save_file

EXAMPLES = int(os.environ.get("PDMD_EXAMPLES", "20"))
fuzz = settings(
    max_examples=EXAMPLES,
    deadline=None,  # refused_or_read limits the CPU time
    derandomize="PDMD_EXAMPLES" not in os.environ,
    database=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow, HealthCheck.data_too_large],
)
DEEP, DIGITS, HALF = "[" * 100_000, "1" * 5000, '"\\ud800"'
ODD = st.sampled_from([-1, 0, 1e308, 10**30, "", "\x00", "‮", "../../x", "/etc/passwd", "a\nb", "x" * 10_000, [], {}])
VALUES = ODD | st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=5,
)


def weight_files(folder: Path) -> dict[str, bytes]:
    """Two small files of weights: name -> content."""
    tensors = {"layer.weight": torch.arange(6.0).view(2, 3), "layer.bias": torch.zeros(2)}
    save_file(tensors, folder / "w.safetensors")
    torch.save(tensors, folder / "w.pth")
    return {name: (folder / name).read_bytes() for name in ("w.safetensors", "w.pth")}


def image_file(suffix: str) -> bytes:
    """A small image in the format of the suffix."""
    image = np.random.default_rng(0).integers(0, 256, (16, 16, 3), dtype=np.uint8)
    return cv2.imencode(suffix, image)[1].tobytes()


def places(content) -> list[tuple]:
    """Each (container, key) in a JSON document."""
    keys = list(content) if isinstance(content, dict) else range(len(content)) if isinstance(content, list) else ()
    return [place for key in keys for place in ((content, key), *places(content[key]))]


@st.composite
def twisted(draw, document) -> str:
    """A JSON document with values replaced, removed or added anywhere."""
    content = copy.deepcopy(document)
    for _ in range(draw(st.integers(1, 3))):
        known = places(content)
        if not known:
            break
        container, key = known[draw(st.integers(0, len(known) - 1))]
        how = draw(st.sampled_from(["replace", "replace", "remove", "add"]))
        if how == "replace":
            container[key] = draw(VALUES)
        elif how == "remove":
            del container[key]
        elif isinstance(container, dict):
            container[draw(st.text(max_size=5))] = draw(VALUES)
        else:
            container.append(draw(VALUES))
    return (
        json.dumps(content, ensure_ascii=draw(st.booleans()))
        .encode("utf-8", "surrogatepass")
        .decode("utf-8", "replace")
    )


def twisted_lines(content: bytes) -> st.SearchStrategy[bytes]:
    """JSON, or JSON Lines, with values replaced, removed or added anywhere."""
    rows = [json.loads(line) for line in content.splitlines()] if b"}\n{" in content else [json.loads(content)]
    return twisted(rows).map(lambda text: "\n".join(map(json.dumps, json.loads(text))).encode())


#: Changes to bytes: (kind, position, number of bytes, inserted bytes). The position wraps around at the end.
CHANGES = st.lists(
    st.tuples(
        st.sampled_from(["flip", "flip", "cut", "end", "insert", "repeat"]),
        st.integers(0, 2**32),
        st.integers(1, 64),
        st.binary(max_size=16),
    ),
    min_size=1,
    max_size=4,
)


def changed(content: bytes, changes: list[tuple[str, int, int, bytes]]) -> bytes:
    """Content with CHANGES made to it. For large files, tests draw only the changes, because hypothesis keeps
    all that it draws."""
    result = bytearray(content)
    for how, place, count, new in changes:
        at = place % max(1, len(result))
        if how == "flip" and result:
            result[at] ^= (place // len(result) + count) % 255 + 1
        elif how == "cut":
            del result[at : at + count]
        elif how == "end":
            del result[at:]
        elif how == "insert":
            result[at:at] = new
        elif how == "repeat":
            result[at:at] = result[at : at + count]
    return bytes(result)


def mangled(content: bytes) -> st.SearchStrategy[bytes]:
    """Content with random CHANGES, for small files."""
    return CHANGES.map(lambda changes: changed(content, changes))


def flipped(content: bytes, at: int, bit: int = 0) -> bytes:
    """Bytes with one bit changed."""
    changed = bytearray(content)
    changed[at] ^= 1 << bit
    return bytes(changed)


class Payload:
    """Creates the marker file when it is unpickled."""

    def __init__(self, marker: Path) -> None:
        self.marker = marker

    def __reduce__(self):
        return Path.touch, (self.marker,)
