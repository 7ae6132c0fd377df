"""The package's version. It has its own file so that the build can read it without importing torch."""

import re

__version__ = "0.20.0.dev0"


def is_newer(version: str) -> bool:
    """Return whether a version, such as the one that wrote a file, is newer than the installed pdmd."""
    return version_numbers(version) > version_numbers(__version__)


def version_numbers(version: str) -> list[int]:
    """Return a version's first three numbers, by which versions sort: [2, 10, 0] for "2.10" and for "2.10.0a0+cpu"."""
    numbers = [int(number) for number in re.findall(r"\d{1,9}", version)]
    return [*numbers, 0, 0, 0][:3]
