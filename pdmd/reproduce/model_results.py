"""Measures the models of `pdmd reproduce` with the benchmark's suites, unless their results are saved.

Training a student takes minutes to hours, but its result is only a few kilobytes. So results are saved and committed,
as one line of JSON per model in OUT/results/SAMPLES.jsonl. A saved line is used if it names the same teacher and the
same settings. Each line ends with the sha256 of its content, so that an edited line is noticed.

The repository has these files compressed, as SAMPLES.jsonl.gz. A compressed file is only read, and only while there is
no SAMPLES.jsonl. The first new result writes SAMPLES.jsonl with all lines.
"""

from __future__ import annotations

import dataclasses
import gzip
import json
import zlib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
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
from pdmd.io.checksums import json_sha256
from pdmd.io.files import identity_without_path, lock_folder, parse_json, wait_for_lock, write_text
from pdmd.prompt_files.prompt_set import PromptSet, same_prompts
from pdmd.sample import Guided, load_model
from pdmd.teachers.load import load_teacher

from . import readings
from .students import SPEED_ONLY, ReproduceOptions, StudentRun, base_model, teacher_sha256
from .tables import BASE, FLOW_READ

#: A student, or the teacher as base model.
Model = StudentRun | Guided
#: The columns that the tables read of items.csv, which has a row for each sample, besides the metrics' columns.
COLUMNS = ("id", "seed", "prompt", "frames", "height", "width", "fps", FLOW_READ)
#: For each kind of samples, the benchmark's suite that generates and measures them.
SAMPLES = {
    "images": get_suite("diversity"),
    "clips": get_suite("diversity", clips=True),
    "motion": get_suite("motion"),
    "motion-i2v": get_suite("motion-i2v"),
    "sweep": get_suite("diversity", clips=True),
}
#: Some tables also need "readings", which say what each clip shows (readings.py). Their lines go into freeze.jsonl.
#: Such a line repeats the model's result, so that the result and the readings come from the same training run.
WITH_READINGS = "freeze"
#: The kinds of samples that have a file of prompts instead of their suite's prompts.
PROMPTS = {"sweep": Path(str(files("pdmd.prompts").joinpath("sprites", "sweep.jsonl")))}


def teacher_of(options: ReproduceOptions, samples: str) -> str:
    """Return the teacher of the models that generate these samples."""
    return options.i2v_teacher if SAMPLES[samples].first_frames else options.teacher


def suite_prompts(options: ReproduceOptions, samples: str) -> PromptSet:
    """Return the prompts from which every model generates these samples."""
    return load_prompts(SAMPLES[samples], "sprites", PROMPTS.get(samples), options.limit)


def results_of(
    options: ReproduceOptions, samples: str, models: Sequence[Model], with_readings: bool = False
) -> dict[str, SavedResult]:
    """Return the results of these models by name, and the base model's result under the name BASE.

    A model without a saved result is measured, and its result is saved. With `with_readings`, the results are kept in
    the file WITH_READINGS, together with their readings.
    """
    base = base_model(teacher_of(options, samples))
    by_name: dict[str, Model] = {BASE: base, **{model.name: model for model in models}}
    results = {}
    for name, model in by_name.items():
        if saved := find_result(options, samples, model, with_readings):
            results[name] = saved

    missing = [name for name in by_name if name not in results]
    if missing:
        # Measuring a model compares it with the base model's samples, and a saved line has no samples. So make sure
        # that they exist.
        result_with_samples(options, samples, base)
    for name in missing:
        results[name] = result_with_samples(options, samples, by_name[name])
        save_result(options, samples, by_name[name], results[name], with_readings)

    # A saved result may have been measured in another way, such as with another version of the estimator of flow.
    for result in results.values():
        check_comparable(results[BASE], result)
    return results


def base_at_guidance(options: ReproduceOptions, samples: str, scales: Sequence[float]) -> list[SavedResult]:
    """Return the result of the base model at each of these guidance scales."""
    models = []
    for scale in scales:
        model = Guided(load_teacher(teacher_of(options, samples), scale))
        model.name += f"-w{scale:g}"
        models.append(model)
    results = results_of(options, samples, models)
    return [results[model.name] for model in models]


def result_with_samples(options: ReproduceOptions, samples: str, model: Model) -> SavedResult:
    """Return a model's full result from its folder in `options.runs`. Unlike a saved line, that folder has the samples.

    The model is measured first if the folder has no result of it.
    """
    loaded = load_model(str(model.folder(options))) if isinstance(model, StudentRun) else model
    out = options.runs / "bench" / samples
    request = Request(
        SAMPLES[samples],
        [loaded],
        out,
        prompts=PROMPTS.get(samples),
        limit=options.limit,
        batch_size=16,
        reports=False,
        base=base_model(teacher_of(options, samples)).name,
    )
    if not _has_result(out / loaded.name, loaded, suite_prompts(options, samples)):
        with lock_folder(out, print):  # another process may be measuring the same model
            print(f"{out}: {loaded.name}", flush=True)
            run_suite(request)
    return read_saved(out / loaded.name)


def _has_result(folder: Path, model: Any, prompts: PromptSet) -> bool:
    """Return whether a folder has a result of exactly this model and these prompts."""
    try:
        generation = schema.load(folder / "result.json").generation
    except UserError:
        return False
    # A model's identity is a dict of its checksums and its sampling settings.
    identity = _as_stored({"name": model.name, "domain": model.domain, **identity_without_path(model.identity)})
    return identity_without_path(generation.get("model", {})) == identity and same_prompts(generation, prompts)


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


def lines_file(options: ReproduceOptions, samples: str) -> Path:
    """Return the path of the file with one kind of results, such as "images", "motion", "freeze" or "modes"."""
    return options.out / "results" / f"{samples}.jsonl"


def save_line(options: ReproduceOptions, samples: str, model: Model, content: Mapping[str, Any]) -> None:
    """Write a model's line, with the teacher and the settings that `find_line` checks. It replaces an earlier line."""
    write_line(options, samples, model.name, {**_identity(options, model), **content})


def write_line(options: ReproduceOptions, samples: str, name: str, content: Mapping[str, Any]) -> None:
    """Write `content` as the line with this name, replacing an earlier line. The file stays sorted by name."""
    row = {"model": name, **content}
    line = json.dumps(row | {"sha256": json_sha256(row)}) + "\n"
    options.runs.mkdir(parents=True, exist_ok=True)
    with (options.runs / "results.lock").open("ab") as lock:
        wait_for_lock(lock)  # another process may be saving a result
        file = lines_file(options, samples)
        others = [text for text in _lines(_file_to_read(file)) if _model_name(text) != name]
        write_text(file, "".join(sorted([*others, line], key=_model_name)))


def find_line(options: ReproduceOptions, samples: str, model: Model) -> dict[str, Any] | None:
    """Return a model's saved line, or None if there is no line with the model's teacher and settings.

    Raises UserError if the line was edited.
    """
    row = read_line(options, samples, model.name)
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


def read_line(options: ReproduceOptions, samples: str, name: str) -> dict[str, Any] | None:
    """Return the parsed line with this name, or None if there is none. Raises UserError if the line was edited."""
    file = _file_to_read(lines_file(options, samples))
    text = next((line for line in _lines(file) if _model_name(line) == name), None)
    if text is None:
        return None
    try:
        row = parse_json(text)
        saved_checksum = row.pop("sha256")
        intact = saved_checksum == json_sha256(row)
    except (ValueError, KeyError, AttributeError):
        intact = False
    if not intact:
        raise UserError(f"{file}: the line of {name} was changed; restore it, or delete it to measure again")
    return row


def save_result(options: ReproduceOptions, samples: str, model: Model, saved: SavedResult, with_readings: bool) -> None:
    """Write a model's line with its result and the columns of its CSV files that the tables read."""
    metrics = [metric.name for metric in saved.result.metrics]
    content = {
        "result": dataclasses.asdict(saved.result),
        "items": pd.DataFrame(saved.items).filter([*COLUMNS, *metrics]).to_dict("list"),
        "prompts": pd.DataFrame(saved.prompts).filter(["id", *metrics]).to_dict("list"),
    }
    if with_readings:
        content |= readings.to_json(saved, model.folder(options) if isinstance(model, StudentRun) else None)
    save_line(options, WITH_READINGS if with_readings else samples, model, content)


def find_readings(options: ReproduceOptions, model: Model) -> readings.Readings:
    """Return the readings of a model whose result was saved `with_readings`."""
    row = find_line(options, WITH_READINGS, model)
    assert row is not None
    return readings.from_json(row)


def find_result(
    options: ReproduceOptions, samples: str, model: Model, with_readings: bool = False
) -> SavedResult | None:
    """Return a model's saved result, or None if there is none for the prompts that these options select.

    Raises UserError if the saved line was edited.
    """
    kind = WITH_READINGS if with_readings else samples
    row = find_line(options, kind, model)
    if row is None:
        return None
    file = _file_to_read(lines_file(options, kind))
    result = schema.from_json(row["result"], file)
    if not same_prompts(result.generation, suite_prompts(options, samples)):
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


def all_lines(options: ReproduceOptions) -> set[str]:
    """Return the lines of all readable files of results. Each line is one measurement of a model."""
    lines: set[str] = set()
    for path in options.out.glob("results/*.jsonl*"):
        plain = path.with_name(path.name.removesuffix(".gz"))
        if plain.suffix == ".jsonl":
            with suppress(UserError):  # a damaged file only stops the tables that need it
                lines.update(_lines(_file_to_read(plain)))
    return lines


def _file_to_read(file: Path) -> Path:
    """Return the file of results itself, or its compressed copy if only the copy exists."""
    compressed = file.with_name(f"{file.name}.gz")
    return compressed if compressed.is_file() and not file.is_file() else file


def _lines(file: Path) -> list[str]:
    """Return the lines of a plain or compressed file, or [] if it is absent. Raises UserError if it is damaged."""
    if not file.is_file():
        return []
    try:
        text = _decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_text(encoding="utf-8")
    except (gzip.BadGzipFile, EOFError, zlib.error, UnicodeDecodeError) as error:
        raise UserError(f"{file} is damaged; restore it, or delete it to measure again") from error
    return text.splitlines(keepends=True)


@lru_cache(maxsize=1)  # a table looks up hundreds of lines in one file
def _decompress(content: bytes) -> str:
    # gzip accepts an empty file. It would pass for a file without results, and every student would be trained again.
    if not content:
        raise EOFError("the file is empty")
    return gzip.decompress(content).decode("utf-8")


def _model_name(line: str) -> str:
    """Return the model's name in a line, without parsing the whole line."""
    return line.partition('"model": "')[2].partition('"')[0]
