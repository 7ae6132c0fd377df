"""Follows the import statements of a user's Python file to the user's other modules. Nothing here runs any of them."""

from __future__ import annotations

import ast
import json
import os
import re
import sys
import sysconfig
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from functools import cache, lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256, sha256, state
from pdmd.io.files import cache_folder, read_cached, write_cached

#: Maps the name of a top-level module or package to the folders that hold it.
Finder = Callable[[str], Sequence[Path]]
STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib")).resolve()
LARGE_FILE = 10_000  # bytes


class Import(NamedTuple):
    """A dotted name that a statement imports. `level` is the number of dots before a relative name."""

    parts: tuple[str, ...]
    level: int = 0


def sha256_with_imports(file: Path) -> str:
    """The checksum of a Python file and of the modules below its folder that it imports, also indirectly or inside a
    function. Without such modules, it is the file's sha256. pdmd and installed libraries do not count.

    Call it after the file has run, because the file may extend `sys.path`.
    """
    file = file.resolve()
    files = [file, *users_imports(file, below=file.parent)]
    if len(files) == 1:
        return sha256(file)
    return json_sha256({path.relative_to(file.parent).as_posix(): sha256(path) for path in files}, sort_keys=True)


def users_imports(
    file: Path,
    below: Path | None = None,
    find: Finder | None = None,
    imports: Iterable[Import] | None = None,
    with_packages: bool = True,
) -> list[Path]:
    """The modules that a file imports, also indirectly, if they are not installed and lie `below` a folder. By default,
    modules are found as Python finds them now, and all of the file's `imports` count. Importing a dotted name also runs
    the packages along it, which count `with_packages`."""
    file, find = file.resolve(), cache(find or folders_with)
    files, seen, files_of = [file], {file}, cache(_files_of)
    for importer in files:  # the list grows
        for parts, level in imports if importer is file and imports is not None else imports_of(importer):
            if level:  # a relative name starts at a package that contains the file
                starts = [(folder.parent, (folder.name, *parts)) for folder in importer.parents[level - 1 : level]]
            else:
                starts = [(folder, parts) for folder in find(parts[0])]
            for root, name in starts:
                stem, along = str(root), []
                for part in name:
                    stem = os.path.join(stem, part)
                    along += files_of(stem)
                new = [module for module in (along if with_packages else along[-1:]) if module not in seen]
                seen.update(new)
                files += [module for module in new if _is_users_module(module, below)]
    return files[1:]


def is_installed(module: Path) -> bool:
    return module.is_relative_to(STANDARD_LIBRARY) or bool({"site-packages", "dist-packages"} & set(module.parts))


def _is_users_module(module: Path, folder: Path | None) -> bool:
    """Whether a module lies below a folder, but not in a Python environment that the folder holds."""
    if folder is None:
        return not is_installed(module)
    if not module.is_relative_to(folder) or module.is_relative_to(STANDARD_LIBRARY):
        return False
    return not is_installed(module.relative_to(folder))


def syntax_tree(file: Path) -> ast.Module:
    """A file's syntax tree. It is empty if the file has a syntax error, and so cannot be imported."""
    try:
        with warnings.catch_warnings(action="ignore"):  # Python warns of its syntax when it is imported
            return ast.parse(file.read_bytes())
    except (SyntaxError, ValueError):
        return ast.Module([], [])


def source_of(node: ast.AST) -> str:
    """Return a syntax tree as text, in which its names and strings can be searched.

    Python 3.11 cannot write an f-string whose braces hold an unprintable character, such as a no-break space. The
    f-strings of such a tree are written as tuples of their parts. Any other tree must keep Python's own text, because
    its words decide the checksums that baselines hold.
    """
    try:
        return ast.unparse(node)
    except ValueError:
        return ast.unparse(_FStringsAsTuples().visit(deepcopy(node)))


class _FStringsAsTuples(ast.NodeTransformer):
    def visit_JoinedStr(self, node: ast.JoinedStr) -> ast.Tuple:
        return ast.Tuple([self.visit(part) for part in node.values])

    def visit_FormattedValue(self, node: ast.FormattedValue) -> ast.Tuple:
        return ast.Tuple([self.visit(part) for part in (node.value, node.format_spec) if part])


def without_main_block(tree: ast.Module) -> list[ast.stmt]:
    """A module's statements without those under `if __name__ == "__main__"`, which an import does not run."""
    statements = []
    for node in tree.body:
        if isinstance(node, ast.If) and source_of(node.test) == "__name__ == '__main__'":
            statements += node.orelse
        else:
            statements.append(node)
    return statements


def without_unused(
    defined: Mapping[ast.stmt, set[str]], wanted: Iterable[str], names_in: Callable[[list[ast.stmt]], set[str]]
) -> list[ast.stmt]:
    """The statements without those whose `defined` names are neither `wanted` nor used by a remaining statement."""
    used, unused = {*wanted, "*"}, set(defined)

    def is_needed(statement: ast.stmt) -> bool:
        names = defined[statement]
        return not names or not names.isdisjoint(used) or "globals" in used

    while needed := list(filter(is_needed, unused)):
        unused.difference_update(needed)
        used |= names_in(needed)
    return [statement for statement in defined if statement not in unused]


def words_in(statements: list[ast.stmt]) -> set[str]:
    return set(re.findall(r"\w+", source_of(ast.Module(statements, []))))


def imports_of(file: Path) -> list[Import]:
    """What a file imports, also inside its functions."""
    return _imports_of(file, state(file))


@lru_cache(maxsize=2**14)
def _imports_of(file: Path, state: tuple[int, ...]) -> list[Import]:
    """Parsing the checkout of a library takes seconds, so the imports of large files are cached on disk."""
    if file.stat().st_size < LARGE_FILE:
        return imports_in(syntax_tree(file).body)
    key = json_sha256([sha256(file), sys.version])
    entry = cache_folder("imports") / key[:2] / f"{key}.json"
    with suppress(OSError, ValueError, TypeError):
        return [Import(tuple(parts), level) for parts, level in json.loads(read_cached(entry))]
    imports = imports_in(syntax_tree(file).body)
    with suppress(OSError, UserError):
        write_cached(entry, json.dumps(imports))
    return imports


def imports_in(statements: Sequence[ast.AST]) -> list[Import]:
    """What these statements, and the statements inside them, import."""
    imports, nodes = [], list(statements)
    for node in nodes:  # the list grows; expressions are skipped, since they are most of a file
        for field in "body", "orelse", "finalbody", "handlers", "cases":
            nodes += getattr(node, field, ())
        if isinstance(node, ast.Import | ast.ImportFrom):
            package, level = (node.module or "", node.level) if isinstance(node, ast.ImportFrom) else ("", 0)
            for alias in node.names:
                imports.append(Import(tuple(f"{package}.{alias.name}".strip(".").split(".")), level))
    return imports


def package_root(file: Path) -> Path:
    """The folder above a file's outermost package; the file's own folder if that is not a package."""
    folder = file.resolve().parent
    while (folder / "__init__.py").is_file() and folder.name.isidentifier():
        folder = folder.parent
    return folder


def folders_with(name: str) -> list[Path]:
    """The folders in which Python finds a top-level module or package; none for pdmd itself."""
    try:
        spec = None if name == "pdmd" else find_spec(name)
    except (ImportError, ValueError):  # such as __main__, which has no spec
        return []
    if spec is None:
        return []
    places = spec.submodule_search_locations or ([spec.origin] if spec.origin and spec.has_location else [])
    return [Path(place).parent.resolve() for place in places]


def folders_among(folders: Sequence[Path], name: str) -> list[Path]:
    """The `folders` that have a top-level module or package of this name; none for pdmd itself."""
    return [path for path in folders if name != "pdmd" and ((path / name).is_dir() or (path / f"{name}.py").is_file())]


def _files_of(stem: str) -> list[Path]:
    """The file of the module, and that of the package, at a path without a suffix."""
    return [Path(file) for file in (f"{stem}.py", os.path.join(stem, "__init__.py")) if os.path.isfile(file)]
