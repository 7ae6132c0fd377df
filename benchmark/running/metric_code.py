"""What the values of a user's metric depend on: the statements that its formula needs, and the weights that they name.

The checksum is that of syntax trees. So it stays the same after a new comment, docstring, layout or margin, and after
another metric is added to the file. Modules that the statements import from the file's folder or package count whole.
"""

from __future__ import annotations

import ast
import inspect
import os
import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.python_imports import folders_among, folders_with, imports_in, package_root, syntax_tree, users_imports
from pdmd.media.kinds import TENSORS

from ..results.user_metrics import MetricCode

#: The fields of a MetricSpec that change no sample's value.
DESCRIPTIVE_FIELDS = frozenset(
    "better worse interval scale title when_low ends max_margin diagnosis secondary max_sound_rise margin".split()
)
WEIGHT_SUFFIXES = TENSORS | {".npy", ".onnx"}
Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef
ImportStatement = ast.Import | ast.ImportFrom


def code_in_file(file: Path, name: str, version: str) -> MetricCode:
    """The code behind a top-level name of a file that has run."""
    file, root = file.resolve(), package_root(file)
    statements = _needed_for(name, _statements(syntax_tree(file)))

    def find(module: str) -> list[Path]:
        return folders_among([file.parent, root], module) or folders_with(module)

    by_file = {file: statements}
    for helper in users_imports(file, root, find, imports_in(statements)):
        by_file[helper] = _statements(syntax_tree(helper))
    weights: dict[str, str] = {}
    for path, of_file in by_file.items():
        weights |= _named_weights(of_file, [path.parent, Path()])
    return MetricCode(version, json_sha256(sorted(map(_checksum, by_file.values()))), weights)


def code_in_memory(formula: Callable[..., Any], version: str) -> MetricCode:
    """The code of a function, a partial or a callable object, with the numbers and texts that are bound to it."""
    definition, bound = definition_of(formula), _bound_values(formula)
    try:
        file, source = inspect.getsourcefile(inspect.unwrap(definition)), inspect.getsource(definition)
        if file and Path(file).is_file() and definition.__qualname__ == definition.__name__:
            code = code_in_file(Path(file), definition.__name__, version)
        else:
            code = MetricCode(version, _checksum(_statements(ast.parse(textwrap.dedent(source)))))
            bound += plain_values(getattr(definition, "__defaults__", None) or ())
    except (OSError, TypeError, SyntaxError):  # it was typed at Python's prompt
        code = MetricCode(version, version)
    return MetricCode(version, json_sha256([code.checksum, bound]), code.weights) if bound else code


def definition_of(formula: Any) -> Any:
    """The function or class that has a callable's code and name."""
    while isinstance(formula, partial):
        formula = formula.func
    return formula if hasattr(formula, "__name__") else type(formula)


def _bound_values(formula: Any) -> list[str]:
    if isinstance(formula, partial):
        keywords = [value for _, value in sorted(formula.keywords.items())]
        return plain_values([*formula.args, *keywords]) + _bound_values(formula.func)
    if inspect.isfunction(formula):
        return plain_values(inspect.getclosurevars(formula).nonlocals.values())
    attributes = {} if hasattr(formula, "__name__") else getattr(formula, "__dict__", {})
    return plain_values(value for name, value in attributes.items() if not name.startswith("_"))


def plain_values(values: Iterable[object]) -> list[str]:
    return [repr(value) for value in values if isinstance(value, int | float | str)]


def weights_in(folder: Path) -> list[Path]:
    return sorted(path for path in folder.glob("*") if path.suffix.lower() in WEIGHT_SUFFIXES and path.is_file())


def _named_weights(statements: Sequence[ast.stmt], folders: Sequence[Path]) -> dict[str, str]:
    """The sha256 of each file of weights that a string in these statements names, or that is in a folder that a string
    names. The first of the `folders` that has such a path counts."""
    weights: dict[str, str] = {}
    for node in ast.walk(ast.Module(list(statements), [])):
        if not (isinstance(node, ast.Constant) and isinstance(node.value, str) and node.value.strip("./")):
            continue
        path = next((folder / node.value for folder in folders if os.path.exists(folder / node.value)), None)
        if path and path.is_dir():
            weights |= {f"{path.name}/{file.name}": cached_sha256(file) for file in weights_in(path)}
        elif path and path.suffix.lower() in WEIGHT_SUFFIXES:
            weights[path.name] = cached_sha256(path)
    return weights


def _statements(tree: ast.Module) -> list[ast.stmt]:
    """A module's top-level statements, with one for each imported name. Docstrings, the descriptive fields of each
    MetricSpec and the block under `if __name__ == "__main__"` are left out."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | Definition) and ast.get_docstring(node) is not None:
            del node.body[0]
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("MetricSpec"):
            node.keywords = [keyword for keyword in node.keywords if keyword.arg not in DESCRIPTIVE_FIELDS]
    statements: list[ast.stmt] = []
    for statement in tree.body:
        if isinstance(statement, ImportStatement):
            statements += [type(statement)(**vars(statement) | {"names": [alias]}) for alias in statement.names]
        elif not (isinstance(statement, ast.If) and ast.unparse(statement.test) == "__name__ == '__main__'"):
            statements.append(statement)
    return statements


def _needed_for(name: str, statements: Sequence[ast.stmt]) -> list[ast.stmt]:
    """The statements that define or change a name, and the names that these statements use, and so on."""
    imported = set[str]().union(*(_defined(each) for each in statements if isinstance(each, ImportStatement)))
    affected = {statement: _defined(statement) | (_changed(statement) - imported) for statement in statements}
    names, needed = {name, "*"}, set[ast.stmt]()
    while new := [statement for statement in statements if statement not in needed and affected[statement] & names]:
        needed.update(new)
        names.update(node.id for node in ast.walk(ast.Module(new, [])) if isinstance(node, ast.Name))
    return [statement for statement in statements if statement in needed]


def _defined(statement: ast.stmt) -> set[str]:
    names = set()
    for node in ast.walk(statement):
        if isinstance(node, ast.Global):
            names.update(node.names)
    for node in _run_at_once(statement):
        if isinstance(node, Definition):
            names.add(node.name)
        elif isinstance(node, ast.alias):
            names.add(node.asname or node.name.partition(".")[0])
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            names.add(node.id)
    return names


def _changed(statement: ast.stmt) -> set[str]:
    """The names of the objects that a statement may change: `net.head = ...`, `net.load(...)` or `load(net, ...)`."""
    targets: list[ast.expr] = []
    for node in _run_at_once(statement):
        if isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store):
            targets.append(node)
        elif isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
            targets.append(node.func)
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
            targets += node.value.args
    names = set()
    for target in targets:
        while isinstance(target, ast.Attribute | ast.Subscript):
            target = target.value
        if isinstance(target, ast.Name):
            names.add(target.id)
    return names


def _run_at_once(node: ast.AST) -> Iterator[ast.AST]:
    """A node and the nodes inside it, except those inside functions and classes."""
    yield node
    if not isinstance(node, Definition | ast.Lambda):
        for child in ast.iter_child_nodes(node):
            yield from _run_at_once(child)


def _checksum(statements: Sequence[ast.stmt]) -> str:
    """The order of imports does not count, since formatters sort them."""
    imports = [repr(_canonical(each)) for each in statements if isinstance(each, ImportStatement)]
    others = [_canonical(each) for each in statements if not isinstance(each, ImportStatement)]
    return json_sha256([sorted(set(imports)), others])


def _canonical(node: object) -> object:
    """A syntax tree as JSON. Unlike `ast.dump`, it is the same in all versions of Python, which add empty fields."""
    if isinstance(node, list):
        return [_canonical(item) for item in node]
    if not isinstance(node, ast.AST):
        return repr(node)
    fields = {name: _canonical(value) for name, value in ast.iter_fields(node) if value is not None and value != []}
    return [type(node).__name__, sorted(fields.items())]
