"""What a result says about its origin: versions, machine, commit, command."""

from __future__ import annotations

import os
import platform
import re
import shlex
import subprocess
import sys
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

from pdmd.libraries.installed import OPENCV, version_of
from pdmd.version import __version__

PACKAGES = (
    "torch",
    "torchvision",
    "diffusers",
    "transformers",
    "peft",
    "timm",
    "lpips",
    "numpy",
    "scipy",
    OPENCV,
    "av",
    "pillow",
)

#: An absolute path in a text, in quotes or without spaces.
ABSOLUTE = re.compile(r"(?<=')(?:~?/|[A-Za-z]:[\\/])[^']+(?=')|(?<![\w.:/'])(?:~?/|[A-Za-z]:[\\/])[^\s'\",;:]+")


def without_folders(value: Any) -> Any:
    """A record without the folders of this machine, since people commit results: a file below the working folder is
    called by its path from there, any other by its name."""
    if isinstance(value, Mapping):
        return {key: without_folders(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [without_folders(item) for item in value]
    if not isinstance(value, str):
        return value
    if Path(value).is_absolute():
        return _short_path(value)
    return ABSOLUTE.sub(lambda match: _short_path(match[0]), value)


def _short_path(path: str) -> str:
    try:
        return Path(path).relative_to(Path.cwd()).as_posix()
    except ValueError:
        return re.split(r"[\\/]", path.rstrip("\\/"))[-1]


def command(*arguments: str) -> str:
    """The command line of this process, for a shell, with further `arguments` at its end. Results keep it."""
    program = Path(sys.argv[0]).name
    start = ("python", "-m", "pdmd") if program == "__main__.py" else (program,)
    return without_home(shlex.join([*start, *sys.argv[1:], *arguments]))


def without_home(command: str) -> str:
    """A command with ~ for the user's home, which shells and pdmd understand."""
    home = os.path.expanduser("~").rstrip("/")
    return re.sub(rf"(?<![\w/]){re.escape(home)}(?=/)", "~", command) if home else command


def record() -> dict[str, Any]:
    """What every result says about the run that made it."""
    return {
        "created": datetime.now(UTC).isoformat(timespec="seconds"),
        "command": command(),
        "python": platform.python_version(),
        "platform": platform.platform(),
        "threads": _threads(),
        "packages": packages(),
        "git": git_commit(),
    }


def _threads() -> int:
    """The threads of torch; of OpenCV if nothing needed torch, which takes seconds to import."""
    if torch := sys.modules.get("torch"):
        return int(torch.get_num_threads())
    import cv2

    return int(cv2.getNumThreads())


@cache
def packages() -> dict[str, str | None]:
    """The versions of the packages that a result depends on."""
    versions: dict[str, str | None] = {"pdmd": __version__}  # a clone may be newer than its installation
    return versions | {name: version_of(name) for name in PACKAGES}


def git_commit() -> dict[str, Any] | None:
    """The commit of the checkout that this file belongs to, and whether tracked files have changed since; None for an
    installed package. Changes in reports/ do not count: commands write there."""
    here = Path(__file__).resolve()
    tracked = _git(here.parent, "ls-files", "--error-unmatch", here.name)
    commit = _git(here.parent, "rev-parse", "HEAD")
    if not tracked or not commit:
        return None
    changed = _git(here.parent, "status", "--porcelain", "--untracked-files=no", "--", ":/", ":(top,exclude)reports")
    return {"commit": commit, "changed": bool(changed)}


def commit_text() -> str:
    """The commit for a report: its SHA, "with changes" if there are any; "none yet" for an installed package."""
    git = git_commit()
    if not git:
        return "none yet"
    return f"{git['commit']} with changes" if git["changed"] else git["commit"]


def _git(folder: Path, *arguments: str) -> str | None:
    try:
        process = subprocess.run(
            ["git", "-C", str(folder), *arguments], capture_output=True, encoding="utf-8", errors="replace", timeout=20
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return process.stdout.strip() if process.returncode == 0 else None
