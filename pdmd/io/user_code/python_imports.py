"""Finds the modules that a user's Python file imports, by reading its syntax tree. Nothing here runs the user's code.

A user can define a model, a trainer or a metric in a file. pdmd identifies that code by a checksum, so that a cached
result is not reused after an edit. If model.py has `import net`, an edit of net.py must change the checksum too.
`sha256_with_imports` gives that checksum, and `users_imports` finds the files. A "user's module" is one that is not
installed, so it belongs neither to the standard library nor to site-packages.

The functions from `syntax_tree` on work within one file, and find the statements that a given function needs.
"""

import ast
import json
import os
import re
import sys
import sysconfig
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache, lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from pdmd.errors import UserError
from pdmd.io.checksums import file_state, json_sha256, sha256
from pdmd.io.files import cache_folder, read_cached, write_cached

#: Maps the name of a top-level module or package to the folders that hold it.
Finder = Callable[[str], Sequence[Path]]
STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib")).resolve()
LARGE_FILE = 10_000  # the imports of a file with at least this many bytes are cached on disk


class Import(NamedTuple):
    """A dotted name that a statement imports. `level` is the number of dots before a relative name.

    For example, `from ..nets import unet` is Import(("nets", "unet"), level=2).
    """

    parts: tuple[str, ...]
    level: int = 0


def sha256_with_imports(file: Path) -> str:
    """Return one checksum of a Python file and of the modules below its folder that it imports.

    Indirect imports and imports inside functions count too, but pdmd and installed libraries do not. If the file
    imports no such module, the checksum is simply its sha256. Call this after the file has run, because the file may
    extend `sys.path`.
    """
    file = file.resolve()
    files = [file, *users_imports(file, below=file.parent)]
    if len(files) == 1:
        return sha256(file)
    return json_sha256({path.relative_to(file.parent).as_posix(): sha256(path) for path in files}, sort_keys=True)


def reached_sha256(file: Path, class_name: str) -> str:
    """Return a checksum of a class, and of the top-level statements that it uses in its file and in the user's modules.

    Comments, docstrings and layout do not count. Nor does the rest of a script, such as the call that starts a run.
    """
    tree = syntax_tree(file)
    classes: list[ast.stmt] = [
        node for node in ast.walk(tree) if isinstance(node, ast.ClassDef) and node.name == class_name
    ]
    defined = {}
    for module in tree, *map(syntax_tree, users_imports(file)):
        for node in ast.walk(module):
            if isinstance(node, ast.ClassDef | ast.FunctionDef) and ast.get_docstring(node):
                del node.body[0]
        for statement in module.body:
            if names := _names_set_by(statement):
                defined[statement] = names
    reached = {*classes, *without_unused(defined, {class_name, *words_in(classes)}, words_in)}
    return json_sha256(sorted(map(ast.unparse, reached)))


def _names_set_by(statement: ast.stmt) -> set[str]:
    """Return the names that a definition, an `import as` or an assignment such as `WEIGHTS["l2"] = 0.1` sets."""
    match statement:
        case ast.ClassDef(name=name) | ast.FunctionDef(name=name):
            return {name}
        case ast.Import(names=aliases) | ast.ImportFrom(names=aliases):
            return {alias.asname for alias in aliases if alias.asname}
        case ast.Assign(targets=targets):
            return {node.id for node in ast.walk(ast.Tuple(targets)) if isinstance(node, ast.Name)}
        case ast.AnnAssign(target=ast.Name(id=name)) | ast.AugAssign(target=ast.Name(id=name)):
            return {name}
    return set()


def users_imports(
    file: Path,
    below: Path | None = None,
    find: Finder | None = None,
    imports: Iterable[Import] | None = None,
    with_packages: bool = True,
) -> list[Path]:
    """Return the files of the user's modules that a file imports, also indirectly. Installed libraries do not count.

    Args:
        below: Count only the modules below this folder.
        find: Finds a top-level module. By default, modules are found as Python would find them now.
        imports: Follow only these imports of `file` itself. In the modules that they lead to, all imports are followed.
        with_packages: Also count the packages along a dotted name, since Python runs them too. For `import a.b`, that
            is a/__init__.py besides a/b.py.
    """
    file = file.resolve()
    cached_find = cache(find or folders_with)
    cached_files_of = cache(_files_of)
    files = [file]
    seen = {file}
    for importer in files:  # newly found modules are appended, so their imports are followed too
        if importer is file and imports is not None:
            imports_to_follow = imports
        else:
            imports_to_follow = imports_of(importer)
        for imported in imports_to_follow:
            for folder, parts in _where_to_look(imported, importer, cached_find):
                modules = _files_along(folder, parts, cached_files_of)
                if not with_packages:
                    modules = modules[-1:]
                new_modules = [module for module in modules if module not in seen]
                seen.update(new_modules)
                files += [module for module in new_modules if _is_users_module(module, below)]
    return files[1:]


def _where_to_look(imported: Import, importer: Path, find: Finder) -> list[tuple[Path, tuple[str, ...]]]:
    """Return each folder in which an imported name may start, with the parts of the name as seen from that folder."""
    parts, level = imported
    if not level:
        return [(folder, parts) for folder in find(parts[0])]
    if level > len(importer.parents):
        return []
    package = importer.parents[level - 1]  # a relative name starts at a package that contains the file
    return [(package.parent, (package.name, *parts))]


def _files_along(folder: Path, parts: Sequence[str], files_of: Callable[[str], list[Path]]) -> list[Path]:
    """Return the files of the packages and modules along a dotted name in a folder, from the outermost inwards."""
    files = []
    stem = str(folder)
    for part in parts:
        stem = os.path.join(stem, part)
        files += files_of(stem)
    return files


def is_installed(module: Path) -> bool:
    return module.is_relative_to(STANDARD_LIBRARY) or "site-packages" in module.parts or "dist-packages" in module.parts


def _is_users_module(module: Path, folder: Path | None) -> bool:
    """Return whether a module is not installed, and lies below `folder` if one is given.

    With a folder, only the part of the path below it decides whether the module is installed. For the folder /x,
    /x/.venv/site-packages/a.py is installed. For the folder /site-packages/x, /site-packages/x/a.py is the user's.
    """
    if folder is None:
        return not is_installed(module)
    if not module.is_relative_to(folder) or module.is_relative_to(STANDARD_LIBRARY):
        return False
    return not is_installed(module.relative_to(folder))


def imports_of(file: Path) -> list[Import]:
    """Return everything that a file imports, also inside its functions. The result is cached until the file changes."""
    return _imports_of(file, file_state(file))


@lru_cache(maxsize=2**14)
def _imports_of(file: Path, state: tuple[int, ...]) -> list[Import]:
    """Return a file's imports. `state` is only there so that `lru_cache` misses once the file has changed.

    Parsing the checkout of a library takes seconds, so the imports of large files are also cached on disk.
    """
    if file.stat().st_size < LARGE_FILE:
        return imports_in(syntax_tree(file).body)
    key = json_sha256([sha256(file), sys.version])
    entry = cache_folder("imports") / key[:2] / f"{key}.json"
    with suppress(OSError, ValueError, TypeError):  # a missing or damaged entry is computed again below
        return [Import(tuple(parts), level) for parts, level in json.loads(read_cached(entry))]
    imports = imports_in(syntax_tree(file).body)
    with suppress(OSError, UserError):
        write_cached(entry, json.dumps(imports))
    return imports


def imports_in(statements: Sequence[ast.AST]) -> list[Import]:
    """Return what these statements, and the statements inside them, import."""
    imports = []
    nodes = list(statements)
    # Nested statements are appended to the list. `ast.walk` would also visit the expressions, which are most of a file.
    for node in nodes:
        for field in "body", "orelse", "finalbody", "handlers", "cases":
            nodes += getattr(node, field, ())
        if isinstance(node, ast.Import):
            for alias in node.names:
                imports.append(Import(tuple(alias.name.split("."))))
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                name = f"{node.module}.{alias.name}" if node.module else alias.name
                imports.append(Import(tuple(name.split(".")), node.level))
    return imports


def package_root(file: Path) -> Path:
    """Return the folder above a file's outermost package, or the file's own folder if that is not a package."""
    folder = file.resolve().parent
    while (folder / "__init__.py").is_file() and folder.name.isidentifier():
        folder = folder.parent
    return folder


def folders_with(name: str) -> list[Path]:
    """Return the folders in which Python finds a top-level module or package. For pdmd itself, the list is empty."""
    if name == "pdmd":
        return []
    try:
        spec = find_spec(name)
    except ImportError, ValueError:  # such as __main__, which has no spec
        return []
    if spec is None:
        return []
    if spec.submodule_search_locations:  # a package
        return [Path(package).parent.resolve() for package in spec.submodule_search_locations]
    if spec.origin and spec.has_location:  # a module in a single file
        return [Path(spec.origin).parent.resolve()]
    return []


def folders_among(folders: Sequence[Path], name: str) -> list[Path]:
    """Return the `folders` that have a top-level module or package of this name. For pdmd, the list is empty."""
    if name == "pdmd":
        return []
    return [folder for folder in folders if (folder / name).is_dir() or (folder / f"{name}.py").is_file()]


def _files_of(stem: str) -> list[Path]:
    return [Path(file) for file in (f"{stem}.py", os.path.join(stem, "__init__.py")) if os.path.isfile(file)]


def syntax_tree(file: Path) -> ast.Module:
    """Return a file's syntax tree. The tree is empty if the file has a syntax error, and so cannot be imported."""
    try:
        with warnings.catch_warnings(action="ignore"):  # Python warns of its syntax when it is imported
            return ast.parse(file.read_bytes())
    except SyntaxError, ValueError:
        return ast.Module([], [])


def without_main_block(tree: ast.Module) -> list[ast.stmt]:
    """Return a module's statements without those under `if __name__ == "__main__"`, which an import does not run."""
    statements = []
    for node in tree.body:
        if isinstance(node, ast.If) and ast.unparse(node.test) == "__name__ == '__main__'":
            statements += node.orelse
        else:
            statements.append(node)
    return statements


def without_unused(
    defined: Mapping[ast.stmt, set[str]], wanted: Iterable[str], names_in: Callable[[list[ast.stmt]], set[str]]
) -> list[ast.stmt]:
    """Return the statements that the `wanted` names need, directly or through other statements, in their order.

    For example, if `score` is wanted and calls `load`, both functions are returned. A function `plot` that neither of
    them names is left out.

    `defined` maps each statement to the names that it defines. A statement that defines nothing, such as a bare call,
    is always needed. `names_in` returns the names that a list of statements uses.
    """
    used_names = {*wanted, "*"}  # keeps `from module import *`, which may define any name
    unused = set(defined)  # all at first; the loop below takes out the needed ones until it finds no more

    def is_needed(statement: ast.stmt) -> bool:
        names = defined[statement]
        if not names or "globals" in used_names:  # code that calls globals() may use any name
            return True
        return not names.isdisjoint(used_names)

    while needed := [statement for statement in unused if is_needed(statement)]:
        unused.difference_update(needed)
        used_names |= names_in(needed)
    return [statement for statement in defined if statement not in unused]


def words_in(statements: list[ast.stmt]) -> set[str]:
    """Return every word in the statements' source, including the words in strings, which may name something too."""
    return set(re.findall(r"\w+", ast.unparse(ast.Module(statements, []))))
