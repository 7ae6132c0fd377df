"""Computes the checksums that tell whether two results have measured a user's metric with the same code.

load_user_metrics.py calls `code_in_file` or `code_in_memory`, and the MetricCode that they return is stored in the
result. It covers what the metric's values depend on: its file, the user's modules that the file imports, and the files
of weights that they name.

The checksums are taken of syntax trees, so they stay the same after a new comment, docstring, type hint or layout.
They also ignore the fields of a MetricSpec, the metric's declaration, that only say how values are shown or judged.
Each file is cut into its top-level statements, and a statement that only defines names which the metric never uses is
left out. For example, adding a second metric to the file does not change the first metric's checksums.

A MetricCode has two such checksums, in the fields `checksum` and `reached`. Normally two metrics count as the same code
if either checksum agrees.

checksum  is the older one. It leaves out only the unused definitions of the metric's own file. Users' stored baselines
          hold it, so the way in which it is computed must never change
reached   covers only the code that the metric reaches. It also leaves out the unused definitions of imported modules,
          and statements such as `judge = load_model()` if the metric never uses `judge`
"""

import ast
import copy
import dis
import inspect
import os
import textwrap
from collections import ChainMap
from collections.abc import Callable, Iterable, Sequence, Set
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.user_code.python_imports import (
    folders_among,
    folders_with,
    imports_in,
    package_root,
    syntax_tree,
    users_imports,
    without_main_block,
    without_unused,
    words_in,
)
from pdmd.media.kinds import TENSORS

from ..metric_record import MetricCode

#: The fields of a MetricSpec that change no sample's value.
DESCRIPTIVE_FIELDS = frozenset(
    "better worse interval scale title when_low ends max_margin diagnosis secondary max_sound_rise margin".split()
)
#: The decorators that have no side effects. Any other decorator may register its definition somewhere, so that the
#: definition is used without being named.
PLAIN_DECORATORS = frozenset("dataclass cache lru_cache contextmanager no_grad inference_mode".split())
#: These calls only build their result, so they do not count if nothing uses it.
PLAIN_CALLS = ("MetricSpec", "replace", "partial")
WEIGHT_SUFFIXES = TENSORS | {".npy", ".onnx"}
Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef
ImportStatement = ast.Import | ast.ImportFrom


def code_in_file(file: Path, name: str, version: str) -> MetricCode:
    """Return the checksums and the weights of the metric that has this top-level `name` in a file. The file must have
    run. `version` is only passed on into the result."""
    checksum, weights = _checksum_and_weights(file.resolve(), name, only_reached=False)
    reached, used = _checksum_and_weights(file.resolve(), name, only_reached=True)
    return MetricCode(version, checksum, weights, reached=reached, unreached_weights=sorted({*weights} - {*used}))


def _checksum_and_weights(file: Path, name: str, only_reached: bool) -> tuple[str, dict[str, str]]:
    """Return a checksum of the statements that the metric `name` needs, and the weights that these statements name.

    With `only_reached`, the checksum is the one called `reached`. The weights come as a sha256 by file name.
    """
    # 1. The statements of the metric's own file that the metric needs. `fields` are the fields of a MetricSpec to
    # ignore; `reached` ignores its version too. `defined` maps each statement to the names that it provides, and
    # `without_unused` keeps the statements that provide the metric's name, or any name that a kept statement uses.
    root, fields = package_root(file), DESCRIPTIVE_FIELDS | {"version"} if only_reached else DESCRIPTIVE_FIELDS
    statements = _statements(syntax_tree(file), name, fields)
    defined = _names_set_up(statements) if only_reached else {each: _names_defined_by(each) for each in statements}
    statements = without_unused(defined, {name}, _names_in)

    # 2. The statements of the helpers, which are the user's modules that the remaining statements import.
    def find(module: str) -> list[Path]:
        """Return the folders that have a module. The file's folder and its package's root are tried first."""
        return folders_among([file.parent, root], module) or folders_with(module)

    helpers = users_imports(file, root, find, imports_in(statements), with_packages=False)
    by_file = {helper: _statements(syntax_tree(helper)) for helper in helpers}
    if only_reached:
        # Drop the helpers' unused statements too. A helper's definition may be named in an import, as an attribute or
        # in a string, so any word in the source of a needed statement counts as a use.
        reached = set(without_unused(ChainMap(*map(_names_set_up, by_file.values())), words_in(statements), words_in))
        for helper in helpers:
            by_file[helper] = [statement for statement in by_file[helper] if statement in reached]

    # 3. The weights that any of these statements name, relative to their file or to the working directory.
    weights: dict[str, str] = {}
    for path, of_file in (file, statements), *by_file.items():
        weights |= _named_weights(of_file, [path.parent, Path()])

    # 4. One checksum of all files. For `reached`, a helper of which nothing remains does not count.
    counted = filter(None, by_file.values()) if only_reached else by_file.values()
    return json_sha256(sorted(map(_checksum, [statements, *counted]))), weights


def code_in_memory(formula: Callable[..., Any], version: str) -> MetricCode:
    """Return the checksums of a function, a partial or a callable object that was passed from Python as a metric.

    Which code is hashed depends on where the `formula` is defined:

    - At the top level of an imported module: it is treated like a metric in a file.
    - In the main script, or inside another function: only its own source is hashed.
    - Without any source: `version` serves as the checksum.

    The numbers and texts that are "bound" to the formula are hashed too, since they are its settings. An example is the
    0.5 in `partial(redness, threshold=0.5)`. An outer variable that the function assigns to, such as a counter of its
    calls, is no setting, so `reached` leaves it out.
    """
    definition, bound = definition_of(formula), _bound_values(formula)
    try:
        file, source = inspect.getsourcefile(inspect.unwrap(definition)), inspect.getsource(definition)
        is_importable = definition.__qualname__ == definition.__name__ and definition.__module__ != "__main__"
        if file and is_importable:
            code = code_in_file(Path(file), definition.__name__, version)
        else:
            # Hash only the definition, because the rest of a script changes from run to run. A function's defaults and
            # the global variables that it names then count as bound values.
            code = MetricCode(version, _checksum(_statements(ast.parse(textwrap.dedent(source)))))
            if inspect.isfunction(definition):
                bound += [*enumerate(definition.__defaults__ or ()), *_global_variables(definition)]
    except OSError, TypeError, SyntaxError:  # there is no source, as for a function typed at Python's prompt
        code = MetricCode(version, version)

    # Add the bound values: `checksum` gets all of them, and `reached` gets those that the function never assigns.
    instructions = dis.get_instructions(definition) if inspect.isfunction(definition) else ()
    assigned = {step.argval for step in instructions if step.opname in ("STORE_GLOBAL", "STORE_DEREF")}
    values = plain_values(value for _, value in bound)
    constants = plain_values(value for name, value in bound if name not in assigned)
    checksum = json_sha256([code.checksum, values]) if values else code.checksum
    reached = code.reached or code.checksum
    return replace(code, checksum=checksum, reached=json_sha256([reached, constants]) if constants else reached)


def definition_of(formula: Any) -> Any:
    """Return the function or class that has a callable's code and name: the function behind a partial, or the class of
    a callable object."""
    while isinstance(formula, partial):
        formula = formula.func
    return formula if hasattr(formula, "__name__") else type(formula)


def _bound_values(formula: Any) -> list[tuple[int | str, object]]:
    """Return the values that a callable carries with it: a partial's arguments, a function's closure, or an object's
    public attributes. Each comes as (name, value); a partial's arguments have their position in place of a name."""
    if isinstance(formula, partial):
        keywords = [value for _, value in sorted(formula.keywords.items())]
        return [*enumerate([*formula.args, *keywords]), *_bound_values(formula.func)]
    if inspect.isfunction(formula):
        return [*inspect.getclosurevars(formula).nonlocals.items()]
    attributes = {} if hasattr(formula, "__name__") else getattr(formula, "__dict__", {})
    return [(name, value) for name, value in attributes.items() if not name.startswith("_")]


def _global_variables(function: Callable[..., Any]) -> list[tuple[str, object]]:
    """Return the name and value of each global variable that a function reads, in the order in which it first names
    them. `inspect` alone would give them in an order that differs between processes."""
    variables = inspect.getclosurevars(function).globals
    return [(name, variables[name]) for name in function.__code__.co_names if name in variables]


def plain_values(values: Iterable[object]) -> list[str]:
    """Return the repr of each number and text among the values. All other values are skipped."""
    return [repr(value) for value in values if isinstance(value, int | float | str)]


def weights_in(folder: Path) -> list[Path]:
    return sorted(path for path in folder.glob("*") if path.suffix.lower() in WEIGHT_SUFFIXES and path.is_file())


def _named_weights(statements: Sequence[ast.stmt], folders: Sequence[Path]) -> dict[str, str]:
    """Return the sha256 of each file of weights that a string in these statements names, by the file's name.

    A string may name a file relative to one of the `folders`, or relative to a folder that another string names. For
    example, `Path("models") / "judge.pt"` names models/judge.pt. If the code names a folder but no weights in it, all
    weights in that folder count.
    """
    constants = [node.value for node in ast.walk(ast.Module(list(statements), [])) if isinstance(node, ast.Constant)]
    texts = [text for text in dict.fromkeys(constants) if isinstance(text, str) and text.strip("./")]
    named_folders = [folder / text for folder, text in product(folders, texts) if os.path.isdir(folder / text)]
    paths = [folder / text for folder, text in product([*folders, *named_folders], texts)]
    files = [path for path in paths if path.suffix.lower() in WEIGHT_SUFFIXES and os.path.isfile(path)]
    for folder in named_folders:
        if not any(file.parent == folder for file in files):
            files += weights_in(folder)
    return {file.name: cached_sha256(file) for file in reversed(files)}  # of equal names, the first counts


def _statements(tree: ast.Module, metric: str = "", fields: Set[str] = DESCRIPTIVE_FIELDS) -> list[ast.stmt]:
    """Return the top-level statements that run when a module is imported, without the parts that change no value.

    Docstrings, the type hints of functions and these `fields` of each MetricSpec are removed from `tree` in place. An
    import of several names becomes one statement for each name, so that unused names can be left out. `metric` is the
    metric's name if this is the metric's own file.
    """
    copies = _copies_of_specs(tree, metric)
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | Definition) and ast.get_docstring(node) is not None:
            del node.body[0]
        if isinstance(node, ast.FunctionDef):
            node.returns = None
        elif isinstance(node, ast.arg):
            node.annotation = None
        elif isinstance(node, ast.Call) and (_function_called(node) == "MetricSpec" or node in copies):
            node.keywords = [keyword for keyword in node.keywords if keyword.arg not in fields]
    statements: list[ast.stmt] = []
    for statement in without_main_block(tree):
        if isinstance(statement, ImportStatement):
            statements += [copy.replace(statement, names=[alias]) for alias in statement.names]
        else:
            statements.append(statement)
    return statements


def _function_called(node: ast.expr) -> str:
    """Return the name of the function that a node calls, or an empty string if the node is no call. The PLAIN_CALLS are
    named without their modules, so `functools.partial(f)` gives "partial"."""
    name = ast.unparse(node.func) if isinstance(node, ast.Call) else ""
    if name.endswith(".MetricSpec"):
        return "MetricSpec"
    return name.removeprefix("dataclasses.").removeprefix("functools.")


def _copies_of_specs(tree: ast.Module, metric: str) -> list[ast.expr]:
    """Return the top-level calls of `replace` that make a MetricSpec, such as `strict = replace(redness, margin=0.1)`.

    The descriptive fields are ignored in such a call, just as in `MetricSpec(...)`. But `replace` can copy any
    dataclass, and in another dataclass a field such as `scale` may well change the values. So a call is only returned
    if it surely makes a MetricSpec: it makes the `metric` itself, or it copies a MetricSpec of this module.
    """
    specs: set[str] = set()
    copies: list[ast.expr] = []
    for statement in tree.body:
        if not isinstance(statement, ast.Assign | ast.AnnAssign) or not isinstance(statement.value, ast.Call):
            continue
        call = statement.value
        names = _names_in(_targets(statement))
        copies_a_spec = bool(call.args) and ast.unparse(call.args[0]) in specs
        if _function_called(call) == "replace" and (metric in names or copies_a_spec):
            copies.append(call)
        if _function_called(call) == "MetricSpec" or call in copies:
            specs |= names
    return copies


def _names_defined_by(statement: ast.stmt) -> set[str]:
    """Return the names that a statement defines, if defining them is all that it does.

    That holds for an import, a function, a class, a constant or a MetricSpec. Such a statement can be left out if its
    names are unused. For any other statement the set is empty, which means that the statement always counts.
    """
    if isinstance(statement, Definition):
        decorators = {ast.unparse(node).partition("(")[0].rpartition(".")[2] for node in statement.decorator_list}
        return {statement.name} if decorators <= PLAIN_DECORATORS else set()
    if isinstance(statement, ImportStatement):
        return {alias.asname or alias.name.partition(".")[0] for alias in statement.names}
    if isinstance(statement, ast.Assign | ast.AnnAssign) and statement.value:
        targets = _targets(statement)
        if any(isinstance(node, ast.Attribute | ast.Subscript) for node in ast.walk(ast.Tuple(targets))):
            return set()
        has_calls = any(isinstance(node, ast.Call) for node in ast.walk(statement.value))
        if _function_called(statement.value) in PLAIN_CALLS or not has_calls:
            return _names_in(targets)
    return set()


def _names_set_up(statements: Sequence[ast.stmt]) -> dict[ast.stmt, set[str]]:
    """Return for each statement the names that it defines or sets up, so that `reached` can leave out unused setup.

    A file with two metrics may load a network for each, and one metric's checksum should not depend on the other's
    network. So each statement gets the names of the objects that it may create or change. It is left out if the metric
    uses none of these names.

        net = build()                  net
        net.to(device)                 net
        missing = load(net, file)      missing and net, since `load` may change the network

    Plain definitions get their names from `_names_defined_by`. Any other statement gets no names, and always counts.
    """
    # `objects` collects the names to which the result of a call, or a dict, has been assigned so far. `functions` has
    # the file's functions and classes, and `imported` the names from its `from ... import` statements.
    names, objects = {each: _names_defined_by(each) for each in statements}, set[str]()
    functions = {each.name for each in statements if isinstance(each, Definition)}
    imported = set[str]().union(*(names[each] for each in statements if isinstance(each, ast.ImportFrom)))
    for statement in statements:
        if isinstance(statement, ast.Assign | ast.AnnAssign) and statement.value:
            targets = _targets(statement)
            # The names that the statement mentions, except for the function that it calls.
            inputs = _names_in([statement]) - {_function_called(statement.value)}
            if isinstance(targets[0], ast.Name | ast.Tuple) and isinstance(statement.value, ast.Call | ast.Dict):
                objects |= _names_in(targets)
            # An assignment that is no plain definition is setup if it assigns only to known objects or functions. It
            # gets the names of its targets, of the objects that it mentions, and of its imported inputs.
            if not names[statement] and _names_in(targets) <= objects | functions:
                names[statement] = _names_in(targets) | (objects & _names_in([statement])) | (imported & inputs)
        elif isinstance(statement, ast.Expr) and _function_called(statement.value).partition(".")[0] in objects:
            # A call on a known object, such as `pipe.to(device)`.
            names[statement] = objects & _names_in([statement])
    return names


def _targets(assignment: ast.Assign | ast.AnnAssign) -> list[ast.expr]:
    return assignment.targets if isinstance(assignment, ast.Assign) else [assignment.target]


def _names_in(nodes: Sequence[Any]) -> set[str]:
    return {node.id for node in ast.walk(ast.Module(list(nodes), [])) if isinstance(node, ast.Name)}


def _checksum(statements: Sequence[ast.stmt]) -> str:
    """Return the checksum of one file's statements. The order of imports does not count, since formatters sort them."""
    imports = [repr(_canonical(each)) for each in statements if isinstance(each, ImportStatement)]
    others = [_canonical(each) for each in statements if not isinstance(each, ImportStatement)]
    return json_sha256([sorted(set(imports)), others])


def _canonical(node: object) -> object:
    """Return a syntax tree as JSON values. Unlike `ast.dump`, this is the same in all versions of Python, because it
    leaves out empty fields, of which newer versions add more."""
    if isinstance(node, list):
        return [_canonical(item) for item in node]
    if not isinstance(node, ast.AST):
        return repr(node)
    fields = {name: _canonical(value) for name, value in ast.iter_fields(node) if value is not None and value != []}
    return [type(node).__name__, sorted(fields.items())]
