"""The bytes of a folder's files, to check that two folders are identical."""

from pathlib import Path


def contents(folder: Path) -> dict[str, bytes]:
    return {str(p.relative_to(folder)): p.read_bytes() for p in sorted(folder.rglob("*")) if p.is_file()}


def weights(folder) -> list[bytes]:
    return [path.read_bytes() for path in sorted(folder.glob("*.safetensors"))]
