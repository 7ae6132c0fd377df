"""Refuses a user's file that would get another file's module. All files of a process share `sys.modules` and
`sys.path`, so two forks of one repository would otherwise run the same package."""

from __future__ import annotations

import filecmp
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pdmd.errors import UserError, warn_once
from pdmd.io.files import relative_path
from pdmd.io.python_imports import folders_among, imports_in, imports_of, is_installed, users_imports
from pdmd.io.reached_imports import reached_modules, statements_that_run


@dataclass(frozen=True)
class UserFile:
    """A file that has run. `added` are the folders that it has put on `sys.path`. `modules` has the path of each module
    or package that it would import in a process of its own, and `deferred` names the modules not imported yet. It
    looks for modules in its `folders` first, and `called` names what pdmd takes from it, if that is known."""

    path: Path
    added: Sequence[Path]
    modules: Mapping[str, Path]
    deferred: Sequence[str]
    folders: Sequence[Path]
    called: Sequence[str]


def user_file(
    file: Path, folders: Sequence[Path], added: Sequence[Path], earlier: Sequence[UserFile], called: Sequence[str] = ()
) -> UserFile:
    """Describe a file that has just run, and that looks for its modules in these `folders` first."""
    of_others = {folder for other in earlier for folder in other.added}
    search_path = [*folders, *(folder for folder in _sys_path() if folder not in of_others)]
    statements = statements_that_run(file, called)
    imports = imports_in(statements)
    for importer in users_imports(file, find=partial(folders_among, folders), imports=list(imports)):
        imports += imports_of(importer)

    modules: dict[str, Path] = {}
    for parts in dict.fromkeys(parts for parts, level in imports if not level):
        if parts[0] != "pdmd" and parts[0] not in sys.stdlib_module_names and parts[0] not in modules:
            modules |= _locate(parts, search_path)
    for folder in folders:  # the package around the file, from which it imports relatively
        if folder in file.parents[1:] and any(level for _, level in imports_of(file)):
            modules |= _locate(file.relative_to(folder).parts[:1], [folder])

    at_top = [statement for statement in statements if not hasattr(statement, "body")]
    imported = {parts[0] for parts, _ in imports_in(at_top)}
    deferred = [name for name in modules if name not in sys.modules and name.partition(".")[0] not in imported]
    return UserFile(file, added, modules, deferred, folders, called)


def check_no_clash(new: UserFile, earlier: Sequence[UserFile]) -> None:
    """Raises UserError if the `new` file gets a module that differs from its own, or if an `earlier` file will.
    It only warns if the import is in code that the file does not reach."""
    imported_by_others: set[str] = set()
    names_to_check = [(new, list(new.modules))]
    for other in earlier:
        imported_by_others.update(other.modules)
        if other.path != new.path and other.path.exists():
            names_to_check.append((other, list(other.deferred)))

    for file, names in names_to_check:
        clashes = {}
        for name in names:
            needed, in_use = file.modules[name], _in_use(name)
            if in_use is None or in_use == needed or (is_installed(needed) and is_installed(in_use)):
                continue
            if (name in imported_by_others or not is_installed(in_use)) and not _are_equal(needed, in_use):
                clashes[name] = in_use
        if clashes:
            _refuse_or_warn(file, clashes)


def _refuse_or_warn(file: UserFile, clashes: Mapping[str, Path]) -> None:
    """Raises UserError if a file reaches an import of one of the `clashes`, the wrong modules by their names. Any other
    import gets a warning, because a library or a computed name may still call its function."""
    reached = reached_modules(file.path, file.folders, file.called)
    for name, in_use in clashes.items():
        path, needed, wrong = map(relative_path, (file.path, file.modules[name], in_use))
        if name.partition(".")[0] in reached:
            raise UserError(
                f"two modules are called {name}: {path} needs {needed}, but would get {wrong}; rename one of them, "
                "or for two models, run one pdmd bench for each model, into the same --out"
            )
        warn_once(
            f"two modules are called {name}: an import of {needed} would get {wrong} instead. {path} does not "
            "seem to reach that import; if it does, rename one of them"
        )


def _sys_path() -> list[Path]:
    return [Path(entry).resolve() for entry in sys.path]


def _locate(parts: Sequence[str], folders: Sequence[Path]) -> dict[str, Path]:
    """The first module or regular package along a dotted name, by its name; empty if the folders have none. Namespace
    packages are passed through, since Python merges them."""
    for depth, part in enumerate(parts, 1):
        for folder in folders:
            if (folder / part / "__init__.py").is_file():
                return {".".join(parts[:depth]): folder / part}
            if (folder / f"{part}.py").is_file():
                return {".".join(parts[:depth]): folder / f"{part}.py"}
        folders = [folder / part for folder in folders if (folder / part).is_dir()]
    return {}


def _in_use(name: str) -> Path | None:
    """The module or package that an import of this name gets now."""
    if name not in sys.modules:
        return next(iter(_locate(name.split("."), _sys_path()).values()), None)
    file = getattr(sys.modules[name], "__dict__", {}).get("__file__")  # lazy modules stay unloaded
    if not isinstance(file, str):
        return None
    return Path(file).parent.resolve() if Path(file).name == "__init__.py" else Path(file).resolve()


def _are_equal(module: Path, other: Path) -> bool:
    """Whether two modules or packages have the same files. Code that uses `__file__` is never equal to a copy, since it
    may load the weights of its own checkout."""
    files = _files_in(module)
    if files != _files_in(other) or not all(filecmp.cmp(module / file, other / file, shallow=False) for file in files):
        return False
    return not any(b"__file__" in (module / file).read_bytes() for file in files if (module / file).suffix == ".py")


def _files_in(module: Path) -> set[Path]:
    """The files of a package or a module, relative to it."""
    files = set()
    for path in module, *module.rglob("*"):
        file = path.relative_to(module)
        is_hidden = any(part.startswith((".", "__pycache__")) for part in file.parts)
        if path.is_file() and not is_hidden:
            files.add(file)
    return files
