"""Makes the stand-ins that `pdmd bench --dry-run` has in place of loaded models, one for each row of the table."""

import ast
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from pdmd.errors import OptionError, explained
from pdmd.sample.resolve import resolve
from pdmd.sample.without_weights import PlannedModel, without_weights
from pdmd.teachers import Compute
from pdmd.teachers.sources.model_source import FUNCTION, ModelSource
from pdmd.teachers.sources.sampling import EULER
from pdmd.teachers.spec import ModelSpec

from ....running.first_frames import UNKNOWN_PARAMETERS
from ....suites import PREDICTOR_CORRECTOR, UNGUIDED
from ..undistilled import plan_rows


def plan_model(source: ModelSource, compute: Compute) -> PlannedModel:
    """Return the stand-in for a named model. Raises UserError if its spec shows that it cannot follow a setting."""
    spec = resolve(source, compute, downloads=False)
    return _plan_function(spec) if source.kind == FUNCTION else without_weights(spec)


def plan_loaded(source: ModelSource, model: Any) -> PlannedModel:
    """Return the stand-in for a function or a loaded model that the user has passed to `pdmd.bench` in Python.

    An attribute that the object lacks keeps its default.
    """
    if source.options:
        raise OptionError(f"{source.name} is handed in ready to sample, so it takes no {' or '.join(source.options)}")
    planned = PlannedModel(
        source.name.strip("<>"), ModelSpec(source), {"kind": source.kind}, unknown="it is your own code"
    )
    for name in "domain", "first_frames", "fps", "frames", "one_at_a_time", "network_calls":
        setattr(planned, name, getattr(model, name, getattr(planned, name)))
    return planned


def with_untrained_rows(teacher: PlannedModel, calls: Sequence[int], solvers: Sequence[str]) -> list[PlannedModel]:
    """Return the teacher, followed by stand-ins for the undistilled teachers, which take fewer steps.

    There is a stand-in for each of the `solvers` at each NFE in `calls`, and each is a row of the benchmark's table.
    Raises UserError unless the model is a teacher that takes pdmd's Euler steps, and has a known number of them.
    """
    steps, teacher_nfe = teacher.identity.get("steps"), teacher.network_calls
    if teacher.identity["kind"] != "teacher" or teacher.one_at_a_time or not (steps and teacher_nfe):
        raise OptionError(
            f"--with-untrained needs a teacher with pdmd's own steps as the first model, not {teacher.name}"
        )
    models = [teacher]
    for row in plan_rows(teacher.name, steps, lambda n: n * teacher_nfe // steps, calls, solvers):
        sampler = "predictor-corrector" if row.solver == PREDICTOR_CORRECTOR else EULER
        identity = teacher.identity | {"sampler": sampler, "steps": row.steps, "untrained": True}
        if row.solver == UNGUIDED:
            identity["guidance"] = 1.0
        models.append(replace(teacher, name=row.name, identity=identity, network_calls=row.calls))
    return models


# A user's function


def _plan_function(spec: ModelSpec) -> PlannedModel:
    """Return the stand-in for FILE.py:FUNCTION. The file is only parsed, because running it may load weights.

    The function takes first frames if it has a parameter `image`, and a line such as `make.domain = "sprites"` sets its
    domain. The identity's entry UNKNOWN_PARAMETERS is true if only running the file would show the function's
    parameters, for example because it has a decorator.

    Here `source.folder` is the file, and `source.spec` is the function's name.
    """
    source = spec.source
    identity = {"kind": FUNCTION, "spec": source.name, UNKNOWN_PARAMETERS: True}
    name = f"{source.folder.stem}-{source.spec}"
    model = PlannedModel(name, spec, identity, one_at_a_time=True, unknown="it is a function")
    with explained(f"cannot read {source.folder}"):
        statements = ast.parse(source.folder.read_bytes(), str(source.folder)).body
    for statement in statements:
        if isinstance(statement, ast.FunctionDef) and statement.name == source.spec:
            parameters = [*statement.args.args, *statement.args.kwonlyargs]
            model.first_frames = any(parameter.arg == "image" for parameter in parameters)
            identity[UNKNOWN_PARAMETERS] = bool(statement.decorator_list)
        elif domain := _text_assigned(statement, f"{source.spec}.domain"):
            model.domain = domain
        elif _mentions(statement, source.spec):
            identity[UNKNOWN_PARAMETERS] = True
    return model


def _mentions(statement: ast.stmt, name: str) -> bool:
    """Return whether a statement uses, defines or imports this name. Such a statement may change the function's
    parameters, as `make = wrap(make)` does."""
    for node in ast.walk(statement):
        if isinstance(node, ast.Name) and node.id == name:
            return True
        if isinstance(node, ast.FunctionDef | ast.ClassDef) and node.name == name:
            return True
        if isinstance(node, ast.alias) and (node.asname or node.name) in (name, "*"):
            return True
    return False


def _text_assigned(statement: ast.stmt, target: str) -> str:
    """Return the constant that a statement assigns to `target`, as text. For any other statement, return ""."""
    if not (isinstance(statement, ast.Assign) and isinstance(statement.value, ast.Constant)):
        return ""
    return str(statement.value.value) if target in map(ast.unparse, statement.targets) else ""
