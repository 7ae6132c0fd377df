"""The Python function `pdmd.bench`, which does what the command `pdmd bench` does, and also takes models in memory.

It converts its arguments into `Options`, and passes those to `run_bench` in bench.py.
"""

import os
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError
from pdmd.flow_model import FlowModel
from pdmd.io.arguments import as_flag, as_items, as_list, as_name, as_path, as_text, optional, unchanged
from pdmd.io.modes import restoring_bars

from ..running.settings import checked

if TYPE_CHECKING:  # `import pdmd` needs no torch
    from pdmd.teachers.sources.model_source import ModelSource


class BenchResults(list[Path]):
    """The path of each result.json, with the `verdicts` of the students by name. Like a comparison, it is true only if
    the command would exit with code 0."""

    def __init__(self, paths: Sequence[Path], verdicts: Mapping[str, str], exit_code: int) -> None:
        super().__init__(paths)
        self.verdicts = dict(verdicts)
        self.exit_code = exit_code

    def __bool__(self) -> bool:
        return len(self) > 0 and self.exit_code == 0


def bench(
    suite: str | None,
    models: Sequence[Any],
    out: str | Path | None = None,
    *,
    prompts: str | Path | Sequence[str] | None = None,
    clips: bool = False,
    **settings: Any,
) -> BenchResults:
    """Generate a suite's samples with each model, measure them, and return the path of each model's result.json.

    This is `pdmd bench` as a function, and it also takes models that are in memory. It prints the table, and writes the
    results and reports. `pdmd.compare` and `pdmd.results` take the paths. For example:

        base, new = pdmd.bench("motion", ["pans", student])
        print(pdmd.compare(base, new))

    The list also has each student's verdict in `verdicts`, and is true only if all students have passed. So a test can
    be `assert pdmd.bench("motion", [student], base="baseline")`.

    Args:
        suite: The set of prompts and metrics, such as "motion", "diversity" or "all". Give None for models that take no
            prompts.
        models: The models to measure, with the base first. Each is a name that `--model` takes, a student or another
            loaded model, a FlowModel, or a function `make(prompt, seed)`.
        out: The folder for the results. The default is bench/SUITE.
        prompts: A list or a file of prompts, which replace the suite's prompts.
        clips: Whether the suite "diversity" compares clips instead of images.
        **settings: The options of `pdmd bench`, such as `seeds=4`, `with_teacher=True` or `steps=[4, 8]`, and the
            fields of `pdmd.benchmark.run.Request`. `teacher` may be a FlowModel. `metrics=[...]` adds your metrics,
            each as a function, a MetricSpec or the text "FILE.py:NAME".

    Raises UserError for bad input.
    """
    from ..generating.shard import ALONE
    from ..judging.checks import exit_code
    from .bench import prompt_file, run_bench
    from .benching.options import COMMAND_LINE, REQUEST_SETTINGS, Options

    # Sort the settings into the command's options, the fields of the Request, and a teacher that is a FlowModel.
    option_names = [option.name for option in COMMAND_LINE if option.name not in ("model", "metric")]
    values = checked("pdmd.bench", settings, [*option_names, "metrics", *REQUEST_SETTINGS])
    values["metric"] = values.pop("metrics", None) or None  # the option is called --metric
    request = {"shard": ALONE, "media_first": False}  # by default, this process does all the work
    for name in REQUEST_SETTINGS:
        if name in values:
            request[name] = values.pop(name)
    # --weights takes NAME=FILE, where this function takes a dictionary.
    values["weights"] = [f"{name}={file}" for name, file in values.get("weights", {}).items()] or None
    if isinstance(values.get("teacher"), FlowModel):
        values["teacher_in_memory"] = values.pop("teacher")
    values["teacher"] = optional(as_name, "teacher", values.get("teacher"))

    # Build the options.
    names, in_memory = _names_and_sources(models)
    if not names and not values.get("media"):
        raise UserError("pdmd.bench takes a list of models, such as [teacher, student]")
    suite = optional(as_text, "suite", suite)
    folder = optional(as_path, "out", out)
    values |= {"is_from_python": True, "in_memory": in_memory, "request_settings": request}
    options = Options(suite=suite, model=names, out=folder if out else None, clips=as_flag("clips", clips), **values)

    # Run the benchmark. The options take prompts only as a file, so a list is written into a temporary file.
    is_list = prompts is not None and not isinstance(prompts, str | os.PathLike)
    texts = _prompt_texts(prompts) if is_list else []
    with restoring_bars(), tempfile.TemporaryDirectory() as scratch:
        file = prompt_file(texts, Path(scratch)) if is_list else optional(as_path, "prompts", prompts)
        measured = run_bench(replace(options, prompts=file, prompt_texts=texts))
    code = exit_code(measured.verdicts.values(), options.allow_undecided, options.report_only)
    return BenchResults(measured.results, measured.verdicts, code)


def _names_and_sources(models: Any) -> tuple[list[str], dict[str, ModelSource]]:
    """Return a name for each model, and the sources of the models that are Python objects, keyed by name. Such a model
    gets a placeholder as its name, such as "<models[1]>"."""
    try:
        listed = as_list("models", models, unchanged)
    except UserError as error:
        raise UserError(f"pdmd.bench takes a list of models, such as [teacher, student]; {error}") from error
    names, in_memory = [], {}
    for index, model in enumerate(listed):
        if isinstance(model, str | os.PathLike):
            names.append(as_name("models", model))
        else:
            names.append(f"<models[{index}]>")
            in_memory[names[-1]] = _source_of(model)
    return names, in_memory


def _source_of(model: Any) -> ModelSource:
    """Return the source of a loaded model, a FlowModel or a function.

    Raises UserError for any other object. That includes a bare torch module and a diffusers pipeline, although both are
    callable.
    """
    from pdmd.teachers.sources.find import of_module
    from pdmd.teachers.sources.model_source import FUNCTION

    from .benching.options import LOADED
    from .benching.rows import InMemory

    if hasattr(model, "generate") and hasattr(model, "identity"):
        return InMemory.of(model, model.name, LOADED)
    if isinstance(model, FlowModel):
        return of_module(model)
    is_function = callable(model) and not hasattr(model, "state_dict") and not hasattr(model, "components")
    if not is_function:
        raise UserError(
            f"pdmd.bench cannot sample a {type(model).__name__} in models; wrap a module in pdmd.FlowModel, and a "
            "pipeline in a function make(prompt, seed)"
        )
    return InMemory.of(model, getattr(model, "__name__", "the function"), FUNCTION)


def _prompt_texts(prompts: Any) -> list[str]:
    """Return a collection of prompts as a list. Raises UserError unless all prompts are text that is not empty."""
    texts = as_items("prompts", prompts, unchanged)
    if not texts or not all(isinstance(text, str) and text.strip() for text in texts):
        raise UserError("pdmd.bench: prompts must be a file, or a list of strings that are not empty")
    if isinstance(prompts, set | frozenset):  # a set's order varies, but a prompt's seeds depend on its position
        texts.sort()
    return texts
