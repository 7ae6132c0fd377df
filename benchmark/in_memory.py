"""The benchmark for models in memory, as `pdmd.bench`. It is the same run as that of `pdmd bench`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, check_known

if TYPE_CHECKING:  # `import pdmd` needs no torch
    from pdmd.sample import Model


def bench(
    suite: str,
    models: Sequence[Any],
    out: str | Path | None = None,
    *,
    prompts: str | Path | Sequence[str] | None = None,
    clips: bool = False,
    **settings: Any,
) -> list[Path]:
    """Generate a suite's samples with each model, measure them, print the table, and write the results and reports.
    Returns the path of each model's result.json, which `pdmd.results` and `pdmd.compare` take.

    Args:
        suite: Such as "diversity" or "motion".
        models: Students, FlowModels, and whatever `pdmd.sample.load_model` takes or returns. The base comes first.
        out: The folder for the results; by default bench/SUITE.
        prompts: A list or a file of prompts, in place of the suite's.
        clips: For the diversity of clips, and not of images.
        **settings: Fields of `pdmd.benchmark.run.Request`, such as `limit=20`, `device="cuda"` or `fetch=True`.

    Raises UserError for bad input.
    """
    from .media.batch_size import default_batch_size
    from .media.unloaded import Group, Memory
    from .report.terminal import show_results
    from .run import Request, run_and_compare
    from .suites import for_editing, get_suite

    for key in settings:
        check_known(f"pdmd.bench: unknown setting {key!r}", key, [field.name for field in fields(Request)])
    if not isinstance(models, list | tuple) or not models:
        raise UserError("pdmd.bench takes a list of models, such as [teacher, student]")
    chosen, folder = get_suite(suite, clips), Path(out or f"bench/{suite}")
    request = Request(chosen, (), folder, **_with_paths(settings))  # refuses bad input before a model is loaded

    memory, described = Memory(), []
    for model in models:
        described += memory.describe(Group(partial(_load, model, request.device), runs_user_code=True))
    if any(model.first_frames and model.frames == 1 for model in described):
        chosen = for_editing(chosen)
    batch_size = settings.get("batch_size") or default_batch_size(described, chosen.frames, request.device)
    file = None if prompts is None else _prompt_file(prompts, folder)
    request = replace(request, suite=chosen, models=described, batch_size=batch_size, prompts=file)

    paths, overview = run_and_compare(request)
    if not request.quiet:
        show_results(paths, overview, folder)
    return paths


def _with_paths(settings: dict[str, Any]) -> dict[str, Any]:
    """The settings with a Path for each file or folder that is given as a string."""
    paths: dict[str, Any] = {"weights": {name: Path(file) for name, file in settings.get("weights", {}).items()}}
    paths["media"] = [Path(folder) for folder in settings.get("media", ())]
    if settings.get("first_frames"):
        paths["first_frames"] = Path(settings["first_frames"])
    return settings | paths


def _load(model: Any, device: str) -> list[Model]:
    """A model that is ready to sample. A name is loaded on the `device`, and a FlowModel where its module is."""
    from pdmd.flow_model import FlowModel
    from pdmd.sample import load_model
    from pdmd.teachers import compute_in

    if hasattr(model, "generate") and hasattr(model, "identity"):
        return [model]
    if isinstance(model, FlowModel):
        return [load_model(model)]
    if isinstance(model, str | Path):
        return [load_model(str(model), compute=compute_in(device))]
    if not callable(model) or hasattr(model, "state_dict") or hasattr(model, "components"):
        raise UserError(
            f"pdmd.bench cannot sample a {type(model).__name__}; wrap a module in pdmd.FlowModel, and a pipeline in a "
            "function make(prompt, seed)"
        )
    return [load_model(model, compute=compute_in(device))]


def _prompt_file(prompts: str | Path | Sequence[str], out: Path) -> Path:
    """The file of the prompts. A list is written into `out`, under a name that no other list has."""
    from pdmd.io.checksums import json_sha256
    from pdmd.io.files import write_text

    if isinstance(prompts, str | Path):
        return Path(prompts)
    if not prompts or not all(isinstance(text, str) and text.strip() for text in prompts):
        raise UserError("pdmd.bench: prompts must be a file, or a list of strings that are not empty")
    file = out / f"prompts-{json_sha256(list(prompts))[:8]}.jsonl"
    write_text(file, "".join(json.dumps({"text": text}) + "\n" for text in prompts))
    return file
