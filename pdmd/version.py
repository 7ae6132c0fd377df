"""The package's version, apart so that the build can read it without importing torch."""

import re

__version__ = "0.4.0"


def is_newer(version: str) -> bool:
    """Whether this version, as a file states it, is newer than the installed one."""
    stated, own = ([int(n) for n in re.findall(r"\d{1,9}", text)[:3]] for text in (version, __version__))
    return stated > own
