"""Refuses two Python files of the user's that need different modules of the same name.

For example, a user compares two forks of one repository, a/model.py:make and b/model.py:make, and each file imports the
package `net` that lies beside it. All files of a process share `sys.modules` and `sys.path`, so the second file would
silently get a/net, and pdmd would measure the same code twice. That is a clash.
"""

from __future__ import annotations

import filecmp
import sys
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pdmd.errors import UserError, warn_once
from pdmd.io.files import relative_path
from pdmd.io.user_code.python_imports import Import, folders_among, imports_in, imports_of, is_installed, users_imports
from pdmd.io.user_code.reached_imports import reached_modules, statements_that_run


@dataclass(frozen=True)
class UserFile:
    """A user's Python file that has run, and the modules that it needs.

    added_to_path     the folders that the file has put on `sys.path`
    modules           by name, the path of each module or package that the file would import in a process of its own
    deferred          the names in `modules` that are not imported yet, for example because a function imports them
    folders           where the file looks for modules first: `added_to_path`, and then its own folder
    called_functions  the functions that pdmd takes from the file; empty if they are not known
    """

    path: Path
    added_to_path: Sequence[Path]
    modules: Mapping[str, Path]
    deferred: Sequence[str]
    folders: Sequence[Path]
    called_functions: Sequence[str]


def user_file(
    file: Path, folders: Sequence[Path], added: Sequence[Path], earlier: Sequence[UserFile], called: Sequence[str] = ()
) -> UserFile:
    """Describe a file that has just run, after the `earlier` files."""
    # Collect the file's imports, and those of the user's modules that it imports.
    search_path = _search_path_if_alone(folders, earlier)
    statements = statements_that_run(file, called)
    imports = imports_in(statements)
    for users_module in users_imports(file, find=partial(folders_among, folders), imports=list(imports)):
        imports += imports_of(users_module)

    modules = _locate_absolute_imports(imports, search_path)
    # A file with relative imports also needs the package around it, such as FOLDER/pkg for FOLDER/pkg/model.py.
    # `parents[1:]` are the folders above the file's own, and an import with leading dots is relative.
    for folder in folders:
        if folder in file.parents[1:] and any(leading_dots for _, leading_dots in imports_of(file)):
            modules |= _locate(file.relative_to(folder).parts[:1], [folder])

    # Find the deferred imports. An import at the top level has run already, but one inside a statement with a body,
    # such as a function or an `if`, may still come.
    plain_statements = [statement for statement in statements if not hasattr(statement, "body")]
    imported = {parts[0] for parts, _ in imports_in(plain_statements)}
    deferred = [name for name in modules if name not in sys.modules and name.partition(".")[0] not in imported]
    return UserFile(file, added, modules, deferred, folders, called)


def _search_path_if_alone(folders: Sequence[Path], earlier: Sequence[UserFile]) -> list[Path]:
    """Return where a file would look for modules if the `earlier` files had not extended `sys.path`."""
    added_by_others: set[Path] = set()
    for other in earlier:
        added_by_others.update(other.added_to_path)
    return [*folders, *(folder for folder in _sys_path() if folder not in added_by_others)]


def _locate_absolute_imports(imports: Sequence[Import], search_path: Sequence[Path]) -> dict[str, Path]:
    """Return the path of each imported module or package, by name. pdmd and the standard library are left out."""
    modules: dict[str, Path] = {}
    absolute_names = dict.fromkeys(parts for parts, leading_dots in imports if not leading_dots)
    for parts in absolute_names:
        top_name = parts[0]
        if top_name != "pdmd" and top_name not in sys.stdlib_module_names and top_name not in modules:
            modules |= _locate(parts, search_path)
    return modules


def check_no_clash(new: UserFile, earlier: Sequence[UserFile]) -> None:
    """Raise UserError if the `new` file gets a wrong module, or if a deferred import of an `earlier` file will.

    If the import stands in code that does not seem to run, such as a function that nothing calls, this only warns.
    """
    imported_by_others: set[str] = set()
    names_to_check = [(new, list(new.modules))]
    for other in earlier:
        imported_by_others.update(other.modules)
        if other.path != new.path and other.path.exists():
            names_to_check.append((other, list(other.deferred)))

    for file, names in names_to_check:
        clashes = _clashes_of(file, names, imported_by_others)
        if clashes:
            _refuse_or_warn(file, clashes)


def _clashes_of(file: UserFile, names: Sequence[str], imported_by_others: Set[str]) -> dict[str, Path]:
    """Return the wrong module that the file would get for each of these `names`. Names without a clash are left out."""
    clashes = {}
    for name in names:
        needed = file.modules[name]
        in_use = _in_use(name)
        if in_use is None or in_use == needed:
            continue
        # Getting an installed library is only a clash if the file has its own version, such as a fork of diffusers
        # beside it, and an earlier file imports that library too.
        if is_installed(in_use):
            has_own_version = not is_installed(needed)
            if not (has_own_version and name in imported_by_others):
                continue
        if not _are_equal(needed, in_use):
            clashes[name] = in_use
    return clashes


def _refuse_or_warn(file: UserFile, clashes: Mapping[str, Path]) -> None:
    """Raise UserError if the file reaches an import of one of the `clashes`, which are as `_clashes_of` returns them.

    An import that the file does not seem to reach gets a warning, because a library or a computed name may still call
    the function that holds the import.
    """
    reached = reached_modules(file.path, file.folders, file.called_functions)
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
    """Find a dotted name in these folders, and return {name: path} of its outermost module or regular package.

    For ("net", "layers"), that is usually {"net": FOLDER/net}. A namespace package, which is a folder without
    __init__.py, is skipped, because Python merges such packages. The result is then {"net.layers":
    FOLDER/net/layers.py}. It is empty if the folders have no such module.
    """
    for depth, part in enumerate(parts, 1):
        for folder in folders:
            if (folder / part / "__init__.py").is_file():
                return {".".join(parts[:depth]): folder / part}
            if (folder / f"{part}.py").is_file():
                return {".".join(parts[:depth]): folder / f"{part}.py"}
        folders = [folder / part for folder in folders if (folder / part).is_dir()]
    return {}


def _in_use(name: str) -> Path | None:
    """Return the path of the module or package that an import of this name gets now, or None if it has no path."""
    if name not in sys.modules:
        paths = list(_locate(name.split("."), _sys_path()).values())
        return paths[0] if paths else None
    # `__file__` is read from the dict, because asking a lazy module for an attribute would load that module.
    file = getattr(sys.modules[name], "__dict__", {}).get("__file__")
    if not isinstance(file, str):
        return None
    return Path(file).parent.resolve() if Path(file).name == "__init__.py" else Path(file).resolve()


def _are_equal(module: Path, other: Path) -> bool:
    """Return whether two modules or packages have the same files, so that either will do.

    Code that uses `__file__` never counts as equal to its copy, because it may load the weights of its own checkout.
    """
    files = _files_in(module)
    if files != _files_in(other):
        return False
    if not all(filecmp.cmp(module / file, other / file, shallow=False) for file in files):
        return False
    sources = [module / file for file in files if (module / file).suffix == ".py"]
    return not any(b"__file__" in source.read_bytes() for source in sources)


def _files_in(module: Path) -> set[Path]:
    """Return the files of a package, relative to it and without hidden files. A single module gives {Path(".")}."""
    files = set()
    for path in module, *module.rglob("*"):
        file = path.relative_to(module)
        is_hidden = any(part.startswith((".", "__pycache__")) for part in file.parts)
        if path.is_file() and not is_hidden:
            files.add(file)
    return files
