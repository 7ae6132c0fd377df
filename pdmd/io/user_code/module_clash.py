"""Refuses two Python files of the user's that need different modules of the same name.

For example, a user compares two forks of one repository, a/model.py:make and b/model.py:make, and each file imports the
package `net` that lies beside it. All files of a process share `sys.modules` and `sys.path`, so the second file would
silently get a/net, and pdmd would measure the same code twice. That is a clash.

After a file has run, `user_file` records which module each of its imports should get. `check_no_clash` compares that
record with the modules that Python really uses. A clash is an error only if the file would reach the import. A
repository often has a clashing import in a function that pdmd never calls, such as its training loop, and that is only
logged.
"""

import ast
import filecmp
import sys
from collections.abc import Mapping, Sequence, Set
from copy import copy
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import relative_path
from pdmd.io.user_code.python_imports import (
    Import,
    folders_among,
    imports_in,
    imports_of,
    is_installed,
    package_root,
    syntax_tree,
    users_imports,
    without_main_block,
    without_unused,
    words_in,
)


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
    """Return the record of which modules a file needs. The file has just run, after the `earlier` files.

    `folders`, `added` and `called` become the record's `folders`, `added_to_path` and `called_functions`.
    """
    # Collect the file's imports, and those of the user's modules that it imports.
    search_path = _search_path_if_alone(folders, earlier)
    statements = statements_that_run(file, called)
    imports = imports_in(statements)
    for users_module in users_imports(file, find=partial(folders_among, folders), imports=list(imports)):
        imports += imports_of(users_module)

    modules = _locate_absolute_imports(imports, search_path)
    # A file with relative imports also needs the package around it, such as FOLDER/pkg for FOLDER/pkg/model.py.
    for folder in folders:
        is_above_files_folder = folder in file.parents[1:]
        if is_above_files_folder and any(leading_dots for _, leading_dots in imports_of(file)):
            outermost_package = file.relative_to(folder).parts[0]
            modules |= _locate([outermost_package], [folder])

    # Find the deferred imports. An import at the top level has run already, but one inside a statement with a body,
    # such as a function or an `if`, may still come.
    plain_statements = [statement for statement in statements if not hasattr(statement, "body")]
    imported = {parts[0] for parts, _ in imports_in(plain_statements)}
    deferred = [name for name in modules if name not in sys.modules and name.partition(".")[0] not in imported]
    return UserFile(file, added, modules, deferred, folders, called)


def check_no_clash(new: UserFile, earlier: Sequence[UserFile]) -> None:
    """Raise UserError if the `new` file gets a wrong module, or if a deferred import of an `earlier` file will.

    If the import stands in code that does not seem to run, such as a function that nothing calls, this only logs it.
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
            _refuse_or_log(file, clashes)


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


def _refuse_or_log(file: UserFile, clashes: Mapping[str, Path]) -> None:
    """Raise UserError if the file reaches an import of one of the `clashes`, which are as `_clashes_of` returns them.

    An import that the file does not seem to reach is logged, because a library or a computed name may still call
    the function that holds the import.
    """
    reached = reached_modules(file.path, file.folders, file.called_functions)
    for name, in_use in clashes.items():
        path, needed, wrong = map(relative_path, (file.path, file.modules[name], in_use))
        if name.partition(".")[0] in reached:
            raise UserError(
                f"two modules are called {name}: {path} needs {needed}, but would get {wrong}; rename one of them, "
                "or for two models, run pdmd bench for each with its own --out, and judge the results with pdmd compare"
            )
        log_once_per_command(
            f"two modules are called {name}: an import of {needed} would get {wrong} instead. {path} does not "
            "seem to reach that import; if it does, rename one of them"
        )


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


# Which imports are reached?
#
# A statement is reached if code that runs mentions its name. The search begins with the file's top-level code and with
# the functions that pdmd calls, whose names are in `called`. It goes by words alone, so it is an estimate.
#
# For that search, each statement gets its "triggers": the names whose mention makes the statement run. The trigger of
# `def fit` is `fit`, and that of a top-level statement in utils.py is `utils`. A statement without triggers always
# runs. `without_unused` does the search: it starts from some names, and follows the triggers that it meets.


def statements_that_run(file: Path, called: Sequence[str]) -> list[ast.stmt]:
    """Return a file's top-level statements, without the functions that cannot run.

    A function can run if it is in `called`, or if the top-level code or another such function mentions its name.
    If `called` is empty, it is not known what pdmd calls, and all functions stay.
    """
    statements = without_main_block(syntax_tree(file))
    if not called:
        return statements
    triggers = {statement: _names_to_call(statement) for statement in statements}
    return without_unused(triggers, called, words_in)


def reached_modules(file: Path, folders: Sequence[Path], called: Sequence[str]) -> set[str]:
    """Return the top-level names of the modules that a file would import. `called` names its functions that pdmd calls.

    The search continues into the user's modules in these `folders`. A module, a function or a method counts as running
    if running code names it. All those modules are parsed, which takes seconds for a large repository.
    """
    # First collect the statements of the file, and those of each file of the user's that it may import.
    statements = statements_that_run(file, called)
    triggers = _triggers_by_statement(statements, module_names=set())  # the file's top-level code always runs
    for module in users_imports(file, find=partial(folders_among, folders), imports=imports_in(statements)):
        name = module.parent.name if module.stem == "__init__" else module.stem
        triggers |= _triggers_by_statement(without_main_block(syntax_tree(module)), module_names={name})

    # Then search through all of them, from the called functions, or from every name in the file if those are unknown.
    # The packages that contain the file count as imported, since a relative import runs them without naming them.
    own_packages = file.relative_to(package_root(file)).parts[:-1]
    first_names = called or words_in(statements)
    reached = without_unused(triggers, [*own_packages, *first_names], words_in)
    reached = _without_type_checking(reached)
    imported_names = [parts[0] for parts, level in imports_in(reached) if not level]  # absolute imports have level 0
    return {*own_packages, *imported_names}


def _without_type_checking(statements: Sequence[ast.stmt]) -> list[ast.stmt]:
    """Return the statements without those under `if TYPE_CHECKING`, which only a type checker reads."""
    running = []
    for statement in statements:
        if isinstance(statement, ast.If) and ast.unparse(statement.test) in ("TYPE_CHECKING", "typing.TYPE_CHECKING"):
            running += statement.orelse
        else:
            running.append(statement)
    return running


def _triggers_by_statement(statements: Sequence[ast.stmt], module_names: set[str]) -> dict[ast.stmt, set[str]]:
    """Map each statement of a module to its triggers: the names whose mention makes the statement run.

    A function's trigger is its name. Any other statement runs when its module is imported, so its triggers are the
    `module_names`. They are empty for the user's file itself, because a statement without triggers always runs.

    Each method of a plain class is listed separately, like a function. A class with a base or a decorator is one
    statement, so all its methods run when the module is imported. That is because a base or a decorator may call a
    method that the user's code never names, as torch calls `forward`.
    """
    triggers: dict[ast.stmt, set[str]] = {}
    for statement in statements:
        if isinstance(statement, ast.ClassDef) and _is_plain_class(statement):
            without_methods = copy(statement)
            without_methods.body = []
            triggers[without_methods] = module_names
            triggers |= _triggers_by_statement(statement.body, module_names)
        else:
            triggers[statement] = _names_to_call(statement) or module_names
    return triggers


def _is_plain_class(statement: ast.ClassDef) -> bool:
    return not (statement.bases or statement.keywords or statement.decorator_list)


def _names_to_call(statement: ast.stmt) -> set[str]:
    """Return {name} for a function that runs only if some code names it, and an empty set for any other statement.

    Two kinds of functions run without being named: a decorator may register a function, and Python itself calls
    functions such as `__init__`.
    """
    if not isinstance(statement, ast.FunctionDef) or statement.decorator_list or statement.name.endswith("__"):
        return set()
    return {statement.name}
