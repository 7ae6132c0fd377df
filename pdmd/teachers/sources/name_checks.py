"""Refuses a name that cannot be a model, and suggests the nearest names. It reads no model's files."""

from __future__ import annotations

import difflib
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io import hub
from pdmd.io.function_name import FUNCTION_NAME
from pdmd.io.hub import HUB_ID
from pdmd.teachers.interface import MIXTURE
from pdmd.teachers.sources.built_in import (
    BUILT_IN,
    BUILT_IN_MODULES,
    is_built_in,
)
from pdmd.teachers.sources.published import HUB_IDS, PUBLISHED
from pdmd.teachers.sources.run_layout import (
    RUNS,
)

NEEDS_NO_GPU = "teacher {} needs no GPU: it trains on a CPU in a minute"


def check_name(name: str) -> None:
    """Raises UserError, with suggestions, unless `name` is a built-in teacher, an existing path, or a possible hub id.
    A hub id is owner/name, where the owner is not a local folder."""
    path = Path(name)
    if name in BUILT_IN or path.exists():
        return
    if FUNCTION_NAME.fullmatch(name):
        raise UserError(f"{name} is Python code, which runs only if you name it yourself, with --teacher or --model")
    parent = Path(hub.split(name)[0] if HUB_ID.fullmatch(name) else name).parent  # a revision may have slashes
    if HUB_ID.fullmatch(name) and parent != RUNS and not parent.is_dir():
        return
    if path.name == name:
        published = HUB_IDS | {hub_id.partition("/")[2].lower(): hub_id for hub_id in HUB_IDS.values()}
        if similar := difflib.get_close_matches(name.lower(), published, n=1, cutoff=0.7):
            raise UserError(f"no model {name!r} here; on the hub it is called {published[similar[0]]}")
        problem = f"no model {name!r}: give {', '.join(BUILT_IN)}, a folder, or a hub id (owner/name)"
        known = [*BUILT_IN, *_folders(RUNS)]
    else:
        problem, known = f"there is no folder {name}", _folders(parent)
    if nearest := difflib.get_close_matches(name, known, cutoff=0):
        raise UserError(f"{problem}; the nearest here: {', '.join(nearest)}")
    raise UserError(f"{problem}; {parent} {'has no folders' if parent.is_dir() else 'does not exist either'}")


def check_sampled(name: str) -> None:
    """Raises UserError, with suggestions, unless `find_sampled` may find this name."""
    if name.endswith(".py"):
        raise UserError(f"{name} is a Python file; also name the function that makes a sample, as in {name}:make")
    match = FUNCTION_NAME.fullmatch(name)
    if match is None:
        check_name(name)
    elif not Path(match[1]).is_file():
        raise UserError(f"there is no file {match[1]}")


def check_planned(name: str) -> None:
    """Raises UserError, with suggestions, unless a dry run can use `name`: a published size or a teacher's name."""
    if name in (MIXTURE, *BUILT_IN_MODULES) and is_built_in(name):
        raise UserError(NEEDS_NO_GPU.format(name))
    try:
        if name not in PUBLISHED:
            check_name(name)
    except UserError as error:
        raise UserError(f"{error}; or a published size: {', '.join(PUBLISHED)}") from error


def _folders(parent: Path) -> list[str]:
    return [str(path) for path in parent.glob("[!.]*") if path.is_dir()]
