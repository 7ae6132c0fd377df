"""Keeps wrong files out of the Hugging Face hub's cache. huggingface_hub itself checks only the size of a download."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from pdmd.io.checksums import hub_sha256, sha256
from pdmd.io.network.file_formats import FILTER_ADVICE, format_problem, is_web_page


def check_arrival(path: Path) -> str:
    """Return what is wrong with a file that has just been downloaded, with advice, or "" if it is sound."""
    if problem := format_problem(path):
        return f"what arrived is {problem}; {FILTER_ADVICE}"
    stated = hub_sha256(path)
    if stated and (checksum := sha256(path)) != stated:
        return f"it arrived damaged, since its sha256 starts {checksum[:8]}, not {stated[:8]}; try again"
    return ""


def discard(path: Path) -> None:
    """Remove a file of a snapshot together with its blob, to which the next download would otherwise link again."""
    blob = path.parent / path.readlink() if path.is_symlink() else path
    files = [path.resolve(), blob, path] if blob.parent.name == "blobs" else [path]  # a blob may be a link too
    for file in files:
        with suppress(OSError):  # a shared cache may be read-only
            file.unlink()


def discard_partial_pages(repository_folder: Path) -> None:
    """Remove the unfinished downloads that hold a web page. Old versions of huggingface_hub would continue them."""
    for part in repository_folder.glob("blobs/*.incomplete"):
        with suppress(OSError):
            if is_web_page(part):
                part.unlink()
