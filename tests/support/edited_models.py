"""Changes the files of a saved model in place."""

import json
from pathlib import Path

from safetensors.torch import load, save_file


def change_json(file: Path, **keys: object) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | keys))


def change_weights(part: Path) -> None:
    """Give the network in this folder other weights, in a file of the same name and size."""
    (file,) = part.glob("*.safetensors")
    tensors = {name: 1.1 * x if x.is_floating_point() else x for name, x in load(file.read_bytes()).items()}
    save_file(tensors, file, {"format": "pt"})
