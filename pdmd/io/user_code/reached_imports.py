"""Works out which imports of a user's Python file would really run, without running the file.

A repository often has a clashing import in a function that pdmd never calls, such as its training loop, and that must
not stop the job.

A statement is "reached" if code that runs mentions its name. The search begins with the file's top-level code and with
the functions that pdmd calls, whose names are in `called`. It goes by words alone, so it is an estimate.

For that search, each statement gets its "triggers": the names whose mention makes the statement run. The trigger of
`def fit` is `fit`, and that of a top-level statement in utils.py is `utils`. A statement without triggers always runs.
"""

from __future__ import annotations

import ast
from collections.abc import Sequence
from copy import copy
from functools import partial
from pathlib import Path

from pdmd.io.user_code.python_imports import (
    folders_among,
    imports_in,
    package_root,
    source_of,
    syntax_tree,
    users_imports,
    without_main_block,
    without_unused,
    words_in,
)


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
        if isinstance(statement, ast.If) and source_of(statement.test) in ("TYPE_CHECKING", "typing.TYPE_CHECKING"):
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
