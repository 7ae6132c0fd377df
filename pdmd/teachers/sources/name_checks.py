"""Refuses a name that cannot be a model, and says which names there are.

These checks read no model's files and do not ask the hub, so a command can report a typing mistake at once.

A model is usually named by a path, by a hub id (owner/name), or by a name that pdmd knows. BUILT_IN has the small
teachers that come with pdmd, such as "sprites", and PUBLISHED has short names for public models, such as "wan2.1-1.3b".
`check_name` accepts these. `check_sampled` adapts that check to sampling, and `check_planned` to a dry run.
"""

from pathlib import Path

from pdmd.errors import UserError, nearest
from pdmd.errors.spelling import likely_meant
from pdmd.io.network import hub
from pdmd.io.network.hub import HUB_ID
from pdmd.io.user_code.function_name import FUNCTION_NAME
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

#: Why a dry run, which estimates the cost of training on GPUs, refuses the smallest built-in teachers.
NEEDS_NO_GPU = "teacher {} needs no GPU: it trains on a CPU in a minute"
#: A message about a missing folder lists at most this many of the folders that exist.
MAX_LISTED_FOLDERS = 5


def check_name(name: str) -> None:
    """Raise UserError, with suggestions, if `name` cannot be a model.

    A hub id is owner/name. If the owner is "runs" or a local folder, the name is taken for a mistyped path instead.
    """
    if name in BUILT_IN or name in PUBLISHED or Path(name).exists():
        return
    if FUNCTION_NAME.fullmatch(name):
        raise UserError(f"{name} is Python code, which runs only if you name it yourself, with --teacher or --model")
    if HUB_ID.fullmatch(name):
        repository, _ = hub.split(name)  # without the revision, which may have slashes
        parent = Path(repository).parent
        is_mistyped_path = parent == RUNS or parent.is_dir()
        if not is_mistyped_path:
            return
    else:
        parent = Path(name).parent
    raise UserError(_not_found_message(name, parent))


def check_sampled(name: str) -> None:
    """Check the name of a model to sample, which may also be FILE.py:FUNCTION. Raises UserError, with suggestions."""
    if name.endswith(".py"):
        raise UserError(f"{name} is a Python file; also name the function that makes a sample, as in {name}:make")
    match = FUNCTION_NAME.fullmatch(name)
    if match is None:
        check_name(name)
    elif not Path(match[1]).is_file():
        raise UserError(f"there is no file {match[1]}")


def check_planned(name: str) -> None:
    """Check the name of a teacher for a dry run. Raises UserError, with suggestions.

    A dry run refuses the smallest built-in teachers, unless a local model's folder of the same name takes their place.
    """
    if name in (MIXTURE, *BUILT_IN_MODULES) and is_built_in(name):
        raise UserError(NEEDS_NO_GPU.format(name))
    try:
        check_name(name)
    except UserError as error:
        raise UserError(f"{error}; or a published size: {', '.join(PUBLISHED)}") from error


def full_name(name: str) -> str:
    """Return the hub id for a published model's short name, such as "wan2.1-1.3b".

    Any other name is returned as it is, and so is the name of a local folder.
    """
    return HUB_IDS[name] if name in HUB_IDS and not Path(name).exists() else name


def _not_found_message(name: str, parent: Path) -> str:
    """Return the message that there is no model `name` in the folder `parent`, with suggestions."""
    is_bare_name = Path(name).name == name
    if is_bare_name:
        if hub_id := _likely_hub_id(name):
            return f"no model {name!r} here; on the hub it is called {hub_id}"
        problem = f"no model {name!r}: give {', '.join(BUILT_IN)}, a folder, or a hub id (owner/name)"
        folders = _folders(RUNS)
        hint = nearest(name, BUILT_IN) or nearest(str(RUNS / name), folders)  # the user may have left out "runs/"
    else:
        problem = f"there is no folder {name}"
        folders = _folders(parent)
        hint = nearest(name, folders)
    if hint:
        return f"{problem}; {hint}"
    if folders:
        further = ", ..." if len(folders) > MAX_LISTED_FOLDERS else ""
        return f"{problem}; folders here: {', '.join(folders[:MAX_LISTED_FOLDERS])}{further}"
    if is_bare_name:
        return problem
    return f"{problem}; {parent} {'has no folders' if parent.is_dir() else 'does not exist either'}"


def _likely_hub_id(name: str) -> str | None:
    """Return the hub id of the published model whose short name or repository `name` likely means, or else None."""
    hub_ids = dict(HUB_IDS)
    for hub_id in HUB_IDS.values():
        repository = hub_id.partition("/")[2]
        hub_ids[repository] = hub_ids[repository.removesuffix("-Diffusers")] = hub_id
    meant = likely_meant(name, hub_ids)
    return hub_ids[meant[0]] if meant else None


def _folders(parent: Path) -> list[str]:
    return sorted(str(path) for path in parent.glob("[!.]*") if path.is_dir())
