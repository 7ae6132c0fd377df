"""Tells whether a downloaded file can be what its name says. A filter may answer with its own page and status 200."""

import json
import os
import re
import zipfile
from pathlib import Path

WEB_PAGE = re.compile(rb"(\xef\xbb\xbf)?\s*<(!doctype|\?xml|html|head|body|meta|title|script|div|h1)\b", re.IGNORECASE)
#: Files that may begin like a web page.
MARKUP_SUFFIXES = (".md", ".html", ".htm", ".xml", ".svg", ".jinja")
#: How a pickle begins, which is torch's format from before version 1.6.
PICKLE = b"\x80"
#: The safetensors library refuses a longer header, in bytes.
LONGEST_HEADER = 10**8
#: What to do if a server has sent something else than the file.
FILTER_ADVICE = "a filter or proxy may have answered in the server's place, so have it allow that server"


def format_problem(path: Path) -> str:
    """Return what a file is in place of the format that its suffix names, such as "a web page", or "" if it fits.

    This reads only the file's header or index, so it does not notice changed values.
    """
    if path.suffix not in MARKUP_SUFFIXES and is_web_page(path):
        return "a web page"
    if path.suffix == ".safetensors" and not _is_safetensors(path):
        return "not a whole safetensors file"
    if path.suffix == ".npz" and not zipfile.is_zipfile(path):
        return "not a whole archive"
    if path.suffix == ".pth" and not (zipfile.is_zipfile(path) or _start_of(path).startswith(PICKLE)):
        return "not a whole file of torch"
    return ""


def damage_in(path: Path) -> str:
    """Return the first format problem of a file or a folder's files, such as "FILE is a web page", if it has one."""
    for file in sorted(path.iterdir()) if path.is_dir() else [path]:
        try:
            if file.is_file() and (problem := format_problem(file)):
                return f"{file} is {problem}"
        except OSError as error:
            return f"{file} cannot be read ({error.strerror})"
    return ""


def is_web_page(path: Path) -> bool:
    return bool(WEB_PAGE.match(_start_of(path)))


def _start_of(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(1024)


def _is_safetensors(path: Path) -> bool:
    """Return whether a file has the header of safetensors, and all the bytes that this header lists."""
    with path.open("rb") as file:
        header_size = int.from_bytes(file.read(8), "little")
        data_size = os.fstat(file.fileno()).st_size - 8 - header_size
        if data_size < 0 or header_size > LONGEST_HEADER:
            return False
        try:
            header = json.loads(file.read(header_size))
            return all(
                entry["data_offsets"][1] <= data_size for name, entry in header.items() if name != "__metadata__"
            )
        except ValueError, LookupError, TypeError, AttributeError, RecursionError:
            return False
