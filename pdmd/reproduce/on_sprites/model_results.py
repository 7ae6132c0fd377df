"""Measures the models of `pdmd reproduce` with pdmd's benchmark, unless their results are saved. Start at `results_of`.

A model is a student, or its teacher, which is called the base model. A `sample_kind`, such as "images" or "motion",
says which of the benchmark's suites generates and measures its samples. A result is kept in two places:

- The full result, with the samples, is a folder under `options.runs`. It stays on the machine that measured it.
- A "line" is the same result without samples, as one line of JSON in OUT/results/KIND.jsonl. Lines are committed, so
  a clone can redraw the tables. A line counts only while the model's teacher, settings and prompts are unchanged.

One experiment, `freeze`, compares single clips. Its lines also hold "readings": the shapes, colours and positions that
were recognised in each clip.
"""

import dataclasses
import json
from collections.abc import Mapping, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Any

import pandas as pd

from pdmd.benchmark.judging.align.comparable import check_comparable
from pdmd.benchmark.metrics.world.frechet_sprites import NAME as FRECHET
from pdmd.benchmark.results import schema
from pdmd.benchmark.results.saved import SavedResult, read_saved
from pdmd.benchmark.results.values import values
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.files import identity_without_path, lock_folder
from pdmd.io.prompt_files.prompt_set import PromptSet, same_prompts
from pdmd.sample import Guided, load_model
from pdmd.teachers.load import load_teacher

from ..saved_lines import file_to_read, lines_file, read_line, write_line
from ..students import SPEED_ONLY, ReproduceOptions, StudentRun, base_model, teacher_sha256
from ..tables import BASE, FLOW_READ
from . import readings

#: A student, or the teacher as base model.
Model = StudentRun | Guided
#: The columns that the tables read of items.csv, which has a row for each sample, besides the metrics' columns.
COLUMNS = ("id", "seed", "prompt", "frames", "height", "width", "fps", FLOW_READ)
#: For each kind of samples, the benchmark's suite that generates and measures them.
SUITES_BY_KIND = {
    "images": get_suite("diversity"),
    "clips": get_suite("diversity", clips=True),
    "motion": get_suite("motion"),
    "motion-i2v": get_suite("motion-i2v"),
    "sweep": get_suite("diversity", clips=True),
}
#: The stem of the file whose lines also have readings (readings.py).
#: Such a line repeats the model's result, so that the result and the readings come from the same training run.
WITH_READINGS = "freeze"
#: The kinds of samples that have a file of prompts instead of their suite's prompts.
PROMPTS_BY_KIND = {"sweep": Path(str(files("pdmd.prompts").joinpath("sprites", "sweep.jsonl")))}


def results_of(
    options: ReproduceOptions, sample_kind: str, models: Sequence[Model], with_readings: bool = False
) -> dict[str, SavedResult]:
    """Return the results of these models by name, and the base model's result under the name BASE.

    A model without a saved result is measured, and its result is saved. With `with_readings`, the results are kept in
    the file WITH_READINGS, together with their readings.
    """
    base = base_model(teacher_of(options, sample_kind))
    by_name: dict[str, Model] = {BASE: base, **{model.name: model for model in models}}
    results = {}
    for name, model in by_name.items():
        if saved := find_result(options, sample_kind, model, with_readings):
            results[name] = saved

    missing = [name for name in by_name if name not in results]
    if missing:
        # Measuring a model compares it with the base model's samples, and a saved line has no samples. So make sure
        # that they exist.
        result_with_samples(options, sample_kind, base)
    for name in missing:
        results[name] = result_with_samples(options, sample_kind, by_name[name])
        save_result(options, sample_kind, by_name[name], results[name], with_readings)

    # A saved result may have been measured in another way, such as with another version of the estimator of flow.
    for result in results.values():
        check_comparable(results[BASE], result)
    return results


def teacher_of(options: ReproduceOptions, sample_kind: str) -> str:
    """Return the teacher of the models that generate this kind of samples."""
    return options.i2v_teacher if SUITES_BY_KIND[sample_kind].first_frames else options.teacher


def suite_prompts(options: ReproduceOptions, sample_kind: str) -> PromptSet:
    """Return the prompts from which every model generates this kind of samples."""
    return load_prompts(SUITES_BY_KIND[sample_kind], "sprites", PROMPTS_BY_KIND.get(sample_kind), options.limit)


def base_at_guidance(options: ReproduceOptions, sample_kind: str, scales: Sequence[float]) -> list[SavedResult]:
    """Return the result of the base model at each of these guidance scales."""
    models = []
    for scale in scales:
        model = Guided(load_teacher(teacher_of(options, sample_kind), scale))
        model.name += f"-w{scale:g}"
        models.append(model)
    results = results_of(options, sample_kind, models)
    return [results[model.name] for model in models]


def result_with_samples(options: ReproduceOptions, sample_kind: str, model: Model) -> SavedResult:
    """Return a model's full result from its folder in `options.runs`. Unlike a saved line, that folder has the samples.

    The model is measured first if the folder has no result of it.
    """
    loaded = load_model(str(model.folder(options))) if isinstance(model, StudentRun) else model
    out = options.runs / "bench" / sample_kind
    request = Request(
        SUITES_BY_KIND[sample_kind],
        [loaded],
        out,
        prompts=PROMPTS_BY_KIND.get(sample_kind),
        limit=options.limit,
        batch_size=16,
        reports=False,
        base=base_model(teacher_of(options, sample_kind)).name,
    )
    if not _has_result(out / loaded.name, loaded, suite_prompts(options, sample_kind)):
        with lock_folder(out, print):  # another process may be measuring the same model
            print(f"{out}: {loaded.name}", flush=True)
            run_suite(request)
    return read_saved(out / loaded.name)


def _has_result(folder: Path, model: Any, prompts: PromptSet) -> bool:
    """Return whether a folder has a result of exactly this model and these prompts."""
    try:
        made = schema.load(folder / "result.json").made
    except UserError:
        return False
    # A model's identity is a dict of its checksums and its sampling settings.
    identity = _as_stored({"name": model.name, "domain": model.domain, **identity_without_path(model.identity)})
    return identity_without_path(made.model.stored) == identity and same_prompts(made.prompts.stored, prompts)


def read_values(results: Sequence[SavedResult], metrics: Sequence[str]) -> dict[str, pd.DataFrame]:
    """Return a model's values by metric, each as a table with a row per training seed and a column per prompt.

    `results` has one result for each training seed. The Fréchet distance is always added. It is one value for all
    prompts, so its table has a single column.

    Raises UserError if a prompt lacks a value. The exception is FLOW_READ, the flow of the objects that were recognised
    in a clip: it is NaN if none were.
    """
    by_metric = {}
    for metric in metrics:
        by_metric[metric] = pd.DataFrame([_by_prompt(saved, metric) for saved in results])
    distances = []
    for saved in results:
        frechet = saved.result.metric(FRECHET)
        distances.append(frechet.value if frechet else None)
    by_metric[FRECHET] = pd.DataFrame({"": distances}, dtype=float)
    return by_metric


def _by_prompt(saved: SavedResult, metric: str) -> Mapping[str, float]:
    """Return a metric's mean for each prompt id of one result."""
    by_prompt = values(saved, metric)
    problems = [*by_prompt.missing.values(), *by_prompt.problems.values()]
    if problems and metric != FLOW_READ:
        raise UserError(f"{saved.path}: {metric} of {problems[0]}; run the command again")
    return by_prompt.means


def save_line(options: ReproduceOptions, file_stem: str, model: Model, content: Mapping[str, Any]) -> None:
    """Write a model's line, with the teacher and the settings that `find_line` checks. It replaces an earlier line."""
    write_line(options, file_stem, model.name, {**_identity(options, model), **content})


def find_line(options: ReproduceOptions, file_stem: str, model: Model) -> dict[str, Any] | None:
    """Return a model's saved line, or None if there is no line with the model's teacher and settings.

    Raises UserError if the line was edited.
    """
    row = read_line(options, file_stem, model.name)
    if row is None:
        return None
    identity = _identity(options, model)
    if isinstance(model, StudentRun):
        # A line that was saved before a setting existed lacks that setting, which then counts as its default.
        row["settings"] = _as_stored(dataclasses.asdict(Config())) | row["settings"]
        # Settings that only affect the speed may differ. Copying the line's values makes them compare as equal.
        identity["settings"] |= {key: row["settings"][key] for key in SPEED_ONLY}
    saved_identity = {key: row[key] for key in identity}
    return row if saved_identity == identity else None


def save_result(
    options: ReproduceOptions, sample_kind: str, model: Model, saved: SavedResult, with_readings: bool
) -> None:
    """Write a model's line with its result and the columns of its CSV files that the tables read."""
    metrics = [metric.name for metric in saved.result.metrics]
    content = {
        "result": dataclasses.asdict(saved.result),
        "items": pd.DataFrame(saved.items).filter([*COLUMNS, *metrics]).to_dict("list"),
        "prompts": pd.DataFrame(saved.prompts).filter(["id", *metrics]).to_dict("list"),
    }
    if with_readings:
        content |= readings.to_json(saved, model.folder(options) if isinstance(model, StudentRun) else None)
    save_line(options, WITH_READINGS if with_readings else sample_kind, model, content)


def find_readings(options: ReproduceOptions, model: Model) -> readings.Readings:
    """Return the readings of a model whose result was saved `with_readings`."""
    row = find_line(options, WITH_READINGS, model)
    assert row is not None
    return readings.from_json(row)


def find_result(
    options: ReproduceOptions, sample_kind: str, model: Model, with_readings: bool = False
) -> SavedResult | None:
    """Return a model's saved result, or None if there is none for the prompts that these options select.

    Raises UserError if the saved line was edited.
    """
    file_stem = WITH_READINGS if with_readings else sample_kind
    row = find_line(options, file_stem, model)
    if row is None:
        return None
    file = file_to_read(lines_file(options, file_stem))
    result = schema.from_json(row["result"], file)
    if not same_prompts(result.made.prompts.stored, suite_prompts(options, sample_kind)):
        return None
    items = pd.DataFrame(row["items"]).to_dict("records")
    prompts = pd.DataFrame(row["prompts"]).to_dict("records")
    # The line does not keep the names of the samples' files, so each sample is named by its prompt and seed.
    named_items = [{"file": f"{item['id']}-{item['seed']}"} | item for item in items]
    return SavedResult(file, result, named_items, prompts)


def _identity(options: ReproduceOptions, model: Model) -> dict[str, Any]:
    """Return what a model's line must agree with: the teacher's checksum, and all settings of training or sampling."""
    if isinstance(model, StudentRun):
        sha256 = teacher_sha256(model.teacher)
        settings = dataclasses.asdict(model.config(options))
    else:
        settings = identity_without_path(model.identity)
        sha256 = settings.pop("sha256")
    return _as_stored({"teacher_sha256": sha256, "settings": settings})


def _as_stored(content: dict[str, Any]) -> dict[str, Any]:
    """Return a dict as it is read back from JSON, with lists for tuples, so that it can be compared with a file's."""
    stored: dict[str, Any] = json.loads(json.dumps(content))
    return stored
