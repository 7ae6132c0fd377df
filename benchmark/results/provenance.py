"""How a result was measured: the versions, the machine, the commit, the command and the networks.

`record()` collects these facts for `Result.provenance`, and `Provenance` reads them back as typed fields, such as
`result.measured.command`.

People commit their results and share them, so the paths of this machine and any credentials are removed.
"""

import os
import platform
import re
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

from pdmd.io.libraries.installed import OPENCV, version_of
from pdmd.version import __version__

from ..samples.record import Section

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

#: An absolute path within a text, which begins with /, ~/ or a drive letter. The first alternative matches a path in
#: single quotes, and the second a bare path up to the next space or punctuation mark.
ABSOLUTE = re.compile(r"(?<=')(?:~?/|[A-Za-z]:[\\/])[^']+(?=')|(?<![\w.:/'])(?:~?/|[A-Za-z]:[\\/])[^\s'\",;:]+")

#: The user and the password in a URL.
URL_LOGIN = re.compile(r"(?<=://)[^\s/?]+(?=@)")
#: A URL's last name, as group 1, and its query. An error may quote a URL without its host: "url: /w.pt?key=...".
URL_QUERY = re.compile(r"""(/[^\s/?]*\?)(?=\S*=)[^\s'"<>]*[^\s'"<>.,:;)]""")
HUB_TOKEN = re.compile(r"hf_(?:[A-Za-z0-9]{30,}|(?:oauth|jwt)_[\w.-]{30,})")


@dataclass(frozen=True)
class Provenance(Section):
    """The facts in `Result.provenance`. A field has the name of its key, and its default applies if the key is absent.

    The entries that one module both writes and checks are read there: the causes (causes.py), the gates (judging.py),
    and the user's metrics (stored_user_metrics.py).
    """

    created: str | None = None  # when it was measured, such as "2026-05-01T12:00:00+00:00"
    command: str | None = None  # the command that repeats the benchmark
    platform: str | None = None  # the operating system and the processor
    packages: Mapping[str, str | None] | None = None  # the version of pdmd and of each of the PACKAGES
    git: Mapping[str, Any] | None = None  # see `git_commit`
    flow: Mapping[str, Any] | None = None  # the estimator of the optical flow; None for images
    accepted: Sequence[Mapping[str, Any]] = ()  # a baseline's history: an entry for each --accept, the oldest first

    @property
    def flow_name(self) -> str:
        """The name of the estimator of the optical flow, such as "raft_large"; empty if there is none."""
        return (self.flow or {}).get("name", "")

    @property
    def estimators(self) -> dict[str, Mapping[str, Any]]:
        """The record of each network or algorithm that has measured, by its metric or its job, such as "flow"."""
        return {key: entry for key, entry in self.stored.items() if isinstance(entry, Mapping) and "name" in entry}


def without_folders(value: Any) -> Any:
    """Return a copy of a JSON-like value in which every absolute path is shortened, also within longer texts.

    A path below the working folder becomes relative to that folder, and any other path becomes its last name. In the
    working folder /home/ann, "/home/ann/runs/wan" becomes "runs/wan", and "/data/clips" becomes "clips". Credentials
    are hidden too.
    """
    if isinstance(value, Mapping):
        return {key: without_folders(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [without_folders(item) for item in value]
    if not isinstance(value, str):
        return value
    text = without_credentials(value)
    if Path(text).is_absolute():
        return _short_path(text)
    return ABSOLUTE.sub(lambda match: _short_path(match[0]), text)


def without_credentials(text: str) -> str:
    """Return a text with *** in place of each Hugging Face token, and of the login and the query of each URL.

    The whole query is hidden, because every service has its own names for keys and signatures.
    """
    text = URL_LOGIN.sub("***", text)
    text = URL_QUERY.sub(r"\1***", text)
    return HUB_TOKEN.sub("***", text)


def _short_path(path: str) -> str:
    """Return a path relative to the working folder, or only its last name if it lies elsewhere."""
    try:
        return Path(path).relative_to(Path.cwd()).as_posix()
    except ValueError:
        return re.split(r"[\\/]", path.rstrip("\\/"))[-1]


def command(*arguments: str) -> str:
    """Return the command line of this process, quoted for a shell, with further `arguments` at its end.

    Of a user's program that calls pdmd, only the name is returned, because its arguments may hold a token.
    """
    program = Path(sys.argv[0])
    if program.parts[-2:] == ("pdmd", "__main__.py"):
        start = ["python", "-m", "pdmd"]
    elif program.stem == "pdmd":
        start = [program.name]
    else:
        return shlex.quote(program.name)
    return without_home(shlex.join([*start, *sys.argv[1:], *arguments]))


def without_home(command: str) -> str:
    """Return a command with ~ in place of the user's home folder. Both shells and pdmd understand that."""
    home = os.path.expanduser("~").rstrip("/")
    return re.sub(rf"(?<![\w/]){re.escape(home)}(?=/)", "~", command) if home else command


def record() -> dict[str, Any]:
    """Return the facts that every result stores about the run that made it."""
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
    """Return the number of torch's threads. If nothing has imported torch, which takes seconds, return OpenCV's."""
    if torch := sys.modules.get("torch"):
        return int(torch.get_num_threads())
    import cv2

    return int(cv2.getNumThreads())


@cache
def packages() -> dict[str, str | None]:
    """Return the versions of the packages that a result depends on, with None for a package that is not installed."""
    versions: dict[str, str | None] = {"pdmd": __version__}  # a clone may be newer than its installation
    return versions | {name: version_of(name) for name in PACKAGES}


def git_commit() -> dict[str, Any] | None:
    """Return the "commit" of pdmd's own checkout, and whether tracked files have "changed" since that commit.

    Return None if pdmd runs as an installed package. Changes in reports/ do not count, because commands write there.
    """
    here = Path(__file__).resolve()
    tracked = _git(here.parent, "ls-files", "--error-unmatch", here.name)
    commit = _git(here.parent, "rev-parse", "HEAD")
    if not tracked or not commit:
        return None
    changed = _git(here.parent, "status", "--porcelain", "--untracked-files=no", "--", ":/", ":(top,exclude)reports")
    return {"commit": commit, "changed": bool(changed)}


def commit_text() -> str:
    """Return pdmd's commit for a report: "SHA", "SHA with changes", or "none yet" for an installed package."""
    git = git_commit()
    if not git:
        return "none yet"
    return f"{git['commit']} with changes" if git["changed"] else git["commit"]


def _git(folder: Path, *arguments: str) -> str | None:
    """Run git in a folder and return its output. Return None if git is missing, fails or takes too long."""
    try:
        process = subprocess.run(
            ["git", "-C", str(folder), *arguments], capture_output=True, encoding="utf-8", errors="replace", timeout=20
        )
    except OSError, subprocess.TimeoutExpired:
        return None
    return process.stdout.strip() if process.returncode == 0 else None
