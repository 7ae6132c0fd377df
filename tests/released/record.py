"""Record the release of this version:

    python -m tests.released.record [--again]

The samples of store.py are archived (archives.py). VERSION.txt gets a line for each file, key and format number of
those samples. It has no measured values, so it is the same on every machine.
"""

import argparse
import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from xml.etree import ElementTree

import numpy as np
from safetensors import safe_open

from pdmd.version import __version__
from tests.released import store
from tests.released.archives import pack

COMMAND = "python -m tests.released.record"
RECORD, ARCHIVE = (Path(__file__).with_name(f"{__version__}.{ending}") for ending in ("txt", "sha256"))
#: A version such as 0.15.0.dev0 is still changing. It gets no record, because every archive stays in git's history.
IN_DEVELOPMENT = ".dev" in __version__
#: The keys whose values are the numbers of formats.
FORMAT_KEYS = ("version", "schema_version", "format")
#: The keys whose content depends on the installation: `git` is null outside a checkout.
OF_THE_MACHINE = ("git",)
#: The folders whose content diffusers, transformers or PEFT decide.
OF_A_LIBRARY = re.compile(r"(^|.*?/)(teacher|unet|scheduler|text_encoder|tokenizer|transformer(_2)?|vae|\w+_peft)/")
CHECKSUM = re.compile(r"[0-9a-f]{64}")


def key_paths(content: Any, path: str = "") -> Iterator[str]:
    """The path to each key in nested tables and lists, with its value if that is the number of a format."""
    if isinstance(content, list | tuple):
        for entry in content:
            yield from key_paths(entry, f"{path}[]")
    elif isinstance(content, dict):
        for key, value in content.items():
            is_format = key in FORMAT_KEYS and isinstance(value, int)
            yield f"{path}.{key} = {value}" if is_format else f"{path}.{key}"
            if key not in OF_THE_MACHINE:
                yield from key_paths(value, f"{path}.{key}")


def keys_in(file: Path) -> Iterator[str]:
    """A file's keys, columns, attributes or arrays. Pictures and prose have none."""
    if file.suffix == ".json":
        yield from key_paths(json.loads(file.read_bytes()))
    elif file.suffix == ".jsonl":
        for line in file.read_bytes().splitlines():
            yield from key_paths(json.loads(line))
    elif file.suffix == ".csv":
        yield file.read_text(encoding="utf-8-sig").splitlines()[0]
    elif file.suffix == ".xml":
        for element in ElementTree.parse(file).iter():
            yield " ".join([element.tag, *sorted(element.attrib)])
    elif file.suffix == ".npz":
        with np.load(file) as arrays:
            yield from (re.sub("[0-9a-f]{64}", "SHA256", name) for name in arrays.files)
    elif file.suffix == ".pt":
        import torch  # after pdmd, because torchvision needs it

        yield from key_paths(torch.load(file, weights_only=True))
    elif file.suffix == ".safetensors":
        yield from tensor_keys(file)


def tensor_keys(file: Path) -> Iterator[str]:
    """The metadata of a .safetensors file, and the first and the last words of its tensors' names. The words between
    them name a library's layers."""
    with safe_open(file, "numpy") as tensors:
        names, metadata = tensors.keys(), tensors.metadata() or {}
    for name in names:
        words = re.sub(r"\d+", "N", name).split(".")
        yield f"{words[0]}...{words[-1]}" if len(words) > 2 else ".".join(words)
    for key, text in metadata.items():
        yield from key_paths({key: json.loads(text) if key == "pdmd" else text}, "metadata")


def structure(folder: Path) -> set[str]:
    """A line for each file in a folder, and for each of its keys."""
    lines = set()
    for file in folder.rglob("*"):
        name = CHECKSUM.sub("CHECKSUM", file.relative_to(folder).as_posix())
        if library_folder := OF_A_LIBRARY.match(name):
            lines.add(f"stores {library_folder[0]}")
        elif file.is_file():
            lines.add(f"stores {name}")
            lines.update(f"stores {name}: {key}" for key in keys_in(file))
    return lines


def today(folder: Path) -> set[str]:
    """The lines of the record for this checkout. Its samples are written into the empty `folder`."""
    store.store_all(folder)
    return structure(folder)


def main() -> None:
    parser = argparse.ArgumentParser(COMMAND, description="Record the release of this version.")
    parser.add_argument("--again", action="store_true", help="replace the record of a version that is not released yet")
    arguments = parser.parse_args()
    if IN_DEVELOPMENT:
        parser.error(f"{__version__} is in development; after the last change to the source, remove its .dev")
    if not arguments.again and ARCHIVE.exists():
        parser.error(f"{__version__} is recorded already; raise the version, or add --again if it is not released yet")
    with TemporaryDirectory() as folder, TemporaryDirectory() as caches:
        # As in the tests, the weights that this machine has must not add metrics.
        os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_CACHE=caches, TORCH_HOME=caches, PDMD_CACHE=caches)
        lines = today(Path(folder))
        pack(Path(folder), ARCHIVE)
    RECORD.write_text("".join(f"{line}\n" for line in sorted(lines)), encoding="utf-8")
    print(f"recorded {ARCHIVE} and {RECORD.name}")


if __name__ == "__main__":
    main()
