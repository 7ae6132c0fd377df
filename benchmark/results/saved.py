"""Reads a benchmark's result from disk, together with the values of its single samples. It also finds results.

    saved = read_saved(Path("out/student"))
    saved.result     # result.json: the mean of each metric, and how the samples were made (schema.py)
    saved.items      # items.csv: a row for each sample, with its prompt's id, its seed, its file and its values
    saved.prompts    # prompts.csv: a row for each prompt, with values that need several seeds, such as diversity

A benchmark of unconditional models also writes a sets.json, which lists the folders of its models' results. A
sets.json that lists no folders holds the results itself.
"""

import re
import shlex
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import compress
from operator import itemgetter
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError
from pdmd.io.checksums import digest, listing_sha256
from pdmd.io.csv_file import read_csv
from pdmd.io.files import parse_json, refuse_pointers
from pdmd.io.outputs import is_set_aside
from pdmd.media import frame_files, path_inside

from ..metric_record import MetricRecord
from ..metrics.common.arithmetic import mean
from ..metrics.reserved_names import displaced_column
from ..metrics.table import CONTENT, LIKENESS, MISSING_REASON_FROM, PICTURES_ALIKE
from ..samples.black import skipped_as_black
from ..samples.frame_format import is_clip
from ..samples.manifest import MANIFEST, NotASample, Sample, grouped
from ..samples.matching.pairing import table_from_names
from ..samples.seed_groups import GROUP_SEEDS, OF_GROUP
from ..suites import DIVERSITY, SUITES
from ..upgrade import records
from ..upgrade import results as upgrade
from . import embeddings, schema, signatures
from .causes import causes_of
from .judging import names_of_user_metrics
from .replacing import finish_replacing
from .schema import NOT_AVERAGED, Result

#: The files that belong to a result.json. Not every result has the last four.
COMPANION_FILES = ("items.csv", "prompts.csv", embeddings.DINOV3, embeddings.DINOV2, signatures.FILE)
ITEM_COLUMNS = ("id", "seed", "prompt", "file", "frames", "height", "width", "fps")  # items.csv always has these
LEADING_COLUMNS = ("id", "prompt", "seed", "file")  # the first columns of a data frame
SETS_FILE = "sets.json"  # the overview of a benchmark of unconditional models, above the folders of their results
FIRST_BASELINE = "first"  # a baseline's subfolder with an older baseline, against which small losses add up
#: A sample's length, height or width. No sample comes near nine digits, and far longer numbers would overflow a float.
SIZE = re.compile("[0-9]{1,9}")

#: Identifies a row: the id of its prompt, and its seed. The seed is "" in a row of prompts.csv.
Key = tuple[str, str]


def read_saved(path: Path) -> SavedResult:
    """Read a result and the CSV files beside it. Raises UserError if one is missing or damaged."""
    file = locate(path)
    return with_rows(file, schema.load(file))


def read_all_saved(path: Path) -> list[SavedResult]:
    """Read a result as `read_saved` does, but return every model's result if a sets.json holds several."""
    file = locate(path)
    return [with_rows(file, loaded) for loaded in schema.load_all(file)]


def with_rows(file: Path, loaded: Result) -> SavedResult:
    """Return the result `loaded` together with the CSV files beside `file`, where it is or will be saved.

    Raises UserError if a CSV file is missing or damaged.
    """
    if file.name == SETS_FILE:
        return SavedResult(file, replace(loaded, provenance=records.upgraded(loaded)), (), ())
    needed = [file.with_name(name) for name in COMPANION_FILES if name != signatures.FILE]
    refuse_pointers(filter(Path.is_file, needed))  # Git LFS leaves pointers in place of files that it has not fetched
    unescaped = upgrade.has_unescaped_cells(loaded.provenance)
    items = read_csv(file.with_name("items.csv"), ITEM_COLUMNS, unescaped)
    if loaded.has_prompts:  # the samples of the Gaussian mixture are points, which have no size
        _check_sizes(file.with_name("items.csv"), items)
    prompts_file = file.with_name("prompts.csv")
    prompts = read_csv(prompts_file, ("id",), unescaped) if prompts_file.is_file() else ()
    provenance = records.upgraded(loaded, items, prompts, has_embeddings=file.with_name(embeddings.DINOV2).is_file())
    saved = SavedResult(file, replace(loaded, provenance=provenance), items, prompts)
    if not items or "why" in items[0]:
        return saved
    model = loaded.made.model
    upgrade.add_why_column(items, model)
    if upgrade.matched_by_name(model) and not prompts:  # its ids are file names, so read prompts and seeds from them
        return saved.with_samples(table_from_names(saved.samples))
    return saved


def _check_sizes(file: Path, items: Sequence[Mapping[str, str]]) -> None:
    """Raise UserError unless each row of items.csv has whole numbers for its length, height and width."""
    for row in items:
        for column in "frames", "height", "width":
            if not SIZE.fullmatch(row[column]):
                raise UserError(f"{file} has {row[column][:20]!r} in its column {column}; run the benchmark again")


@dataclass(frozen=True)
class SavedResult:
    """A result with the rows of its CSV files, whose cells are all text.

    If another tool made the samples, their ids and seeds were read from the files' names. A comparison may read those
    names differently, to pair the samples with another result's (`with_samples`). It may also keep only some prompts
    (`with_prompts`). Both methods return a changed copy, which remembers the original.

    path     the result.json
    result   the content of result.json
    items    the rows of items.csv
    prompts  the rows of prompts.csv; empty if there is no such file
    renamed  in a copy with other ids, each sample's key on disk -> its key in the copy; otherwise empty
    stored   in a copy, the result as it is on disk; otherwise None
    """

    path: Path
    result: Result
    items: Sequence[Mapping[str, str]]
    prompts: Sequence[Mapping[str, str]]
    renamed: Mapping[Key, Key] = field(default_factory=dict)
    stored: SavedResult | None = None

    @property
    def name(self) -> str:
        return self.result.model

    def record(self, metric: str) -> MetricRecord:
        """Return the result's record of a metric.

        A comparison computes a few metrics from both sides' embeddings. Such a metric has the record of the metric that
        saved the embeddings, and is lost if their file is gone.
        """
        if metric not in MISSING_REASON_FROM:
            return self.result.record(metric)
        record = self.result.record(MISSING_REASON_FROM[metric])
        if not record.is_measured:
            return record
        if metric in CONTENT and self.result.is_toy_world:  # a test world has this better metric instead
            return MetricRecord("inapplicable")
        file = self.embeddings_file(metric)
        return record if file.is_file() else replace(record, status="lost", reason=f"{file.name} is missing")

    def has(self, metric: str) -> bool:
        """Return whether the result has what a comparison by this metric needs: its values, or the embeddings."""
        return self.record(metric).is_measured

    def embeddings_file(self, metric: str) -> Path:
        return self.path.with_name(embeddings.DINOV3 if metric == LIKENESS else embeddings.DINOV2)

    @cached_property
    def home(self) -> Path:
        """The folder of the samples: the result's own folder, or the folder that was measured with --media."""
        folder = schema.media_folder(self.result, self.path)
        return folder if folder and folder.is_dir() else self.path.parent

    @property
    def has_clips(self) -> bool:
        return any(map(is_clip, self.items))

    @property
    def sample_noun(self) -> str:
        """The word for the samples in messages: "images" or "clips"."""
        return "clips" if self.has_clips else "images"

    def file_of(self, row: Mapping[str, str]) -> Path:
        """Return the file of a row of items.csv. Raises UserError if the file has changed since it was measured, or
        lies outside the folder of the samples."""
        if self.has_changed(row):
            raise UserError(f"{row['file']} was changed since it was measured")
        return path_inside(self.home, row["file"])

    def has_changed(self, row: Mapping[str, str]) -> bool:
        """Return whether a row's file has other content than was measured. A file that is gone has not changed."""
        if not row.get("sha256"):
            return False
        path = path_inside(self.home, row["file"])
        if not path.exists() or digest(path) == row["sha256"]:
            return False
        if not path.is_dir():
            return True
        # Adding prompt.txt or .DS_Store changes the checksum of a folder, but not its frames.
        return listing_sha256(path, sorted(frame.name for frame in frame_files(path))) != row["sha256"]

    @property
    def inapplicable_artefacts(self) -> tuple[str, ...]:
        """The names of the artefacts that mean nothing in these samples' domain, such as a built-in test world."""
        return domain_of(self.result.made.model.domain).inapplicable_artefacts

    @property
    def is_from_another_tool(self) -> bool:
        """Whether another tool made the samples. pdmd then cannot know how many there should be."""
        model = self.result.made.model
        return model.is_media and model.made_by is None

    @cached_property
    def samples(self) -> list[Sample]:
        """The samples, in the order of `items`. A sample's `why` says how its file was matched to its prompt."""
        return [
            Sample(row["id"], row["prompt"], seed_of(row), row["file"], why=row.get("why", MANIFEST))
            for row in self.items
        ]

    def with_samples(self, samples: Sequence[Sample]) -> SavedResult:
        """Return this result with the ids and seeds of `samples`, which has an entry for each row of `items`.

        The new keys replace the old ones in all three places: `items`, `prompts`, and the problems in `result`.
        """
        if samples == self.samples:
            return self
        new_keys: dict[Key, Key] = {}
        for row, before, sample in zip(self.items, self.samples, samples, strict=True):
            seed = row["seed"] if sample.seed == before.seed else str(sample.seed)  # an unchanged seed keeps its text
            new_keys[key_of(row)] = (sample.id, seed)

        items = []
        for row, sample in zip(self.items, samples, strict=True):
            prompt_id, seed = new_keys[key_of(row)]
            items.append({**row, "id": prompt_id, "seed": seed, "why": sample.why})
        prompts = self._regrouped_prompts(samples)
        result = _with_renamed_problems(self.result, new_keys)
        renamed = new_keys
        if self.renamed:  # this is a copy already, and the mapping has to start from the keys on disk
            renamed = {on_disk: new_keys[key] for on_disk, key in self.renamed.items()}
        return replace(self, items=items, prompts=prompts, result=result, renamed=renamed, stored=self.stored or self)

    def _regrouped_prompts(self, samples: Sequence[Sample]) -> list[Mapping[str, str]]:
        """Return the rows of prompts.csv under the ids of `samples`.

        New ids may group the files differently, for example by splitting one prompt's files into two prompts. A stored
        row is true only of the files that it was measured on. So a prompt that has the same files as before keeps its
        row, and any other prompt gets a new row with the means of its samples' values.
        """
        items_by_new_id: dict[str, list[Mapping[str, str]]] = {}
        for item, sample in zip(self.items, samples, strict=True):
            items_by_new_id.setdefault(sample.id, []).append(item)
        rows_by_old_id = grouped(self.prompts, itemgetter("id"))

        rows: list[Mapping[str, str]] = []
        for new_id, items in items_by_new_id.items():
            old_id = items[0]["id"]
            old_rows = rows_by_old_id.get(old_id, [])
            has_same_files = items == self.by_prompt[old_id]
            if has_same_files:
                rows += [{**row, "id": new_id} for row in old_rows]
            elif old_rows:
                rows.append({"id": new_id} | _sample_means(items, old_rows[0]))
        without_samples = [row for row in self.prompts if row["id"] not in self.by_prompt]
        return rows + without_samples

    def with_prompts(self, ids: Collection[str]) -> SavedResult:
        """Return this result with only the rows of these prompts. The means in `result` stay those of all prompts."""
        items = [row for row in self.items if row["id"] in ids]
        prompts = [row for row in self.prompts if row["id"] in ids]
        result = replace(self.result, expected=len(ids))
        return replace(self, result=result, items=items, prompts=prompts, stored=self.stored or self)

    def with_first_seeds(self, count: int) -> SavedResult:
        """Return this result with only the first `count` samples of each prompt. Its means stay those of all."""
        kept = set[Key]()
        for rows in self.by_prompt.values():
            kept.update(map(key_of, rows[:count]))
        saved = self.with_keys(kept)
        prompts = []
        for row in self.prompts:  # a prompt that has lost seeds gets the values of those that remain
            items = saved.by_prompt.get(row["id"], [])
            is_cut = 0 < len(items) < len(self.by_prompt[row["id"]])
            prompts.append({**row, **_sample_means(items, row)} if is_cut else row)
        return replace(saved, prompts=prompts)

    def with_keys(self, keys: Collection[Key]) -> SavedResult:
        """Return this result with only the samples that have these keys. Its means stay those of all."""
        return replace(self, items=[row for row in self.items if key_of(row) in keys], stored=self.stored or self)

    def without(self, measurements: Sequence[str]) -> SavedResult:
        """Return this result without the means and the records of these measurements."""
        return replace(self, result=self.result.without(measurements), stored=self.stored or self)

    def rows(self, metric: str) -> Sequence[Mapping[str, str]]:
        """Return the rows that hold a metric: those of prompts.csv if it has the column, or else those of items.csv."""
        stored_prompts = (self.stored or self).prompts
        if stored_prompts and metric in stored_prompts[0]:
            return [row for row in self.prompts if metric in row]
        return self.items

    def cells(self, metric: str) -> dict[str, str]:
        """Return each sample's cell of a metric by its file. A metric of whole prompts gives the prompt's cell."""
        by_prompt = {row["id"]: row[metric] for row in self.prompts if metric in row}
        cells = {row["file"]: row.get(metric, by_prompt.get(row["id"])) for row in self.items}
        return {file: cell for file, cell in cells.items() if cell is not None}

    @cached_property
    def built_in_rows(self) -> Sequence[Mapping[str, str]]:
        """The rows of items.csv as they would be without --metric. Read pdmd's own statistics from these, since a
        user's metric may have the name of any newer column."""
        user_metrics = names_of_user_metrics(self.result)
        if not user_metrics:
            return self.items
        rows = []
        for item in self.items:
            row = {column: cell for column, cell in item.items() if column not in user_metrics}
            for name in user_metrics:
                if displaced_column(name) in row:
                    row[name] = row.pop(displaced_column(name))
            rows.append(row)
        return rows

    def averaged(self, row: Mapping[str, str]) -> bool:
        """Return whether a row's values are part of the result's means.

        A sample is left out of the means if it has another size or frame rate than the rest. The result's `problems`
        record that under the prompt's name "ID", or under the sample's name "ID-SEED".
        """
        names = row["id"], f"{row['id']}-{row.get('seed')}"
        return not any(NOT_AVERAGED in self.result.problems.get(name, {}) for name in names)

    @cached_property
    def by_prompt(self) -> Mapping[str, Sequence[Mapping[str, str]]]:
        return grouped(self.items, itemgetter("id"))

    @cached_property
    def not_samples(self) -> Mapping[str, str]:
        """The reason for each file that was left out because it is a grid of samples or a copy, by file name."""
        reasons = {}
        for file in causes_of(self.result).not_samples:
            reason = self.result.problems.get(file, {}).get("left out", "")
            reasons[file] = NotASample(reason)
        return reasons

    @cached_property
    def black_images(self) -> Sequence[Mapping[str, str]]:
        """The rows of the all-black images, as a safety checker leaves them, that the metrics in prompts.csv skip.

        A prompt's black images are not skipped, and so not listed, if it has too few other images.
        """
        if not self.prompts:
            return []
        black: list[Mapping[str, str]] = []
        for rows in self.by_prompt.values():
            black += compress(rows, skipped_as_black(rows))
        return black

    def first(self, key: str) -> dict[str, str]:
        """Return the column `key` of each prompt's first sample, by prompt id. So first("prompt") gives the texts."""
        return {prompt: rows[0][key] for prompt, rows in self.by_prompt.items()}


def _with_renamed_problems(result: Result, new_keys: Mapping[Key, Key]) -> Result:
    """Return the result with its problems under their new names. A prompt's name is "ID", and a sample's "ID-SEED"."""
    prompt_names = {old_id: new_id for (old_id, _), (new_id, _) in new_keys.items()}
    sample_names = {"-".join(old): "-".join(new) for old, new in new_keys.items()}
    new_names = prompt_names | sample_names
    return replace(result, problems={new_names.get(name, name): reasons for name, reasons in result.problems.items()})


def _sample_means(items: Sequence[Mapping[str, str]], prompt_row: Mapping[str, str]) -> dict[str, str]:
    """Return the cells of prompts.csv for a prompt with these samples: the mean of each column that both files have.

    `prompt_row` is an old row of prompts.csv, which supplies the columns. A metric that compares several seeds, such as
    `lpips`, has values in items.csv only for whole groups of seeds, so fewer samples get no cell for it.

    `pictures_alike` keeps its old cell, only so that the prompt still counts as having that metric. The number itself
    does not matter, since every comparison computes it anew from the samples' thumbnails.
    """
    cells = {name: text for name, text in prompt_row.items() if name == PICTURES_ALIKE}
    for name in prompt_row.keys() - {"id"}:
        column = name if name in items[0] or len(items) < GROUP_SEEDS else name + OF_GROUP
        if column not in items[0]:
            continue
        try:
            cells[name] = str(mean(float(item[column]) for item in items))
        except ValueError:
            cells[name] = ""
    return cells


def key_of(row: Mapping[str, str]) -> Key:
    return row["id"], row.get("seed", "")


def seed_of(row: Mapping[str, str]) -> int:
    """Return a row's seed, or 0 if it is not a number. Seeds stay Python ints, because NumPy and pandas may round large
    ones."""
    try:
        return int(row["seed"])
    except ValueError:
        return 0


def check_has_samples(saved: SavedResult) -> None:
    """Check that a result has values of single samples, which a statistical test needs. Raises UserError for a
    result in a sets.json, which has none."""
    if saved.path.name == SETS_FILE:
        command = bench_command(saved.result)
        suggestion = f": {command}" if command else ""
        raise UserError(
            f"{saved.path} has only the metrics of whole sets; to compare it, repeat its benchmark{suggestion}"
        )


def bench_command(loaded: Result) -> str:
    """Return the `pdmd bench` command that made a result, or "" if something else made it. The command comes from a
    file, so it is quoted anew."""
    try:
        words = shlex.split(loaded.measured.command or "")
    except ValueError:
        return ""
    return shlex.join(words) if words[:2] == ["pdmd", "bench"] else ""


def how_to_renew(saved: SavedResult, side: str, reason: str) -> str:
    """Return the command that makes a result again, and for a baseline the command that accepts it for this `reason`.

    `side` is "base" or "student". If the first command is not known, it has placeholders.
    """
    source = "--media FOLDER" if saved.result.made.model.is_media else "--model MODEL"
    command = bench_command(saved.result) or f"pdmd bench --suite {shlex.quote(saved.result.suite)} {source}"
    steps = f"benchmark the {side}'s own model or samples again with: {command}"
    if not (side == "base" and saved.result.is_baseline):
        return steps
    words = "pdmd", "compare", str(saved.path.parent), "RESULT", "--accept", "--allow-undecided", "--reason", reason
    return f"{steps}; then accept that result with: {shlex.join(words)}"


def can_measure_again(saved: SavedResult) -> bool:
    return saved.result.suite in SUITES and any((saved.home / row["file"]).exists() for row in saved.items)


def command_for_samples(results: Sequence[SavedResult], options: Mapping[str, Any] | None = None) -> str:
    """Return a command that measures the results' samples into a new folder, without sampling a model. It leaves out
    the `options` that the caller is going to add."""
    options = options or {}
    suite = options.get("suite", results[0].result.suite)
    here = Path.cwd()
    words = ["pdmd", "bench"]
    if "suite" not in options:
        words += ["--suite", suite]
    if suite == DIVERSITY.name and results[0].has_clips and "clips" not in options:
        words.append("--clips")
    for home in dict.fromkeys(saved.home.resolve() for saved in results):
        words += ["--media", str(home.relative_to(here) if home.is_relative_to(here) else home)]
    return shlex.join([*words, "--out", f"bench/{suite}-again"])


def labelled(saved: Sequence[SavedResult]) -> dict[str, SavedResult]:
    """Return the results by label. A label is the model's name, followed by the folder if two models share a name.

    Raises UserError if the same result is given twice.
    """
    name_counts = Counter(entry.name for entry in saved)
    by_label = {}
    for entry in saved:
        label = entry.name if name_counts[entry.name] == 1 else f"{entry.name} ({entry.path.parent})"
        by_label[label] = entry
    if len(by_label) < len(saved):
        raise UserError("a result is named twice; name each once")
    return by_label


# Finding results on disk


def locate(path: Path) -> Path:
    """Return the file of the result that `path` names, which may be that file or its folder. The file need not exist.

    `path` may also be a benchmark of unconditional models: its sets.json, or the folder with that file. Then return the
    result of the benchmark's only model, and raise UserError if it has several models. For example:

        out/student, out/student/result.json  ->  out/student/result.json
        out, whose sets.json lists "ddpm"     ->  out/ddpm/result.json
        out, whose sets.json lists no folder  ->  out/sets.json

    Every reader of a baseline comes here first, so this also finishes an interrupted --accept.
    """
    file = path if path.suffix == ".json" else path / "result.json"
    finish_replacing(file.parent)
    sets_file = file.with_name(SETS_FILE)
    names_result_file = file != sets_file and (file == path or file.exists())
    if names_result_file:
        return file

    folders = _result_folders_in(sets_file)
    if folders is None:  # there is no benchmark's sets.json either
        return file
    if not folders:  # it holds the results itself
        return sets_file
    if len(folders) > 1:
        example = sets_file.with_name(folders[0])
        raise UserError(f"{path} has the results of several models; name one, such as {example}")
    return sets_file.parent / folders[0] / "result.json"


def _result_folders_in(sets_file: Path) -> list[str] | None:
    """Return the names of the result folders that a sets.json lists.

    The list is empty if the file holds the results itself. Return None if the file is missing, cannot be read, or is
    not from a benchmark.
    """
    try:
        content = parse_json(sets_file.read_bytes())
        if "teacher" not in content:  # a comparison of two folders writes a sets.json too, but without this key
            return None
        return [Path(name).name for name in content.get("results", [])]
    except OSError, ValueError, TypeError, AttributeError:
        return None


def is_result(path: Path) -> bool:
    """Return whether a path is a result or its folder. A folder of clips with another tool's result.json is not."""
    file = locate(path)
    if not file.is_file():
        return False
    if file == path or file.with_name("items.csv").exists():  # the user named the file itself, or pdmd wrote the folder
        return True
    try:
        return "schema_version" in parse_json(file.read_bytes())
    except OSError, ValueError, TypeError:
        return True  # so that reading it as a result tells the user what is wrong


def has_own_items(folder: Path) -> bool:
    """Return whether a folder has an items.csv that pdmd wrote. It is written first, so unfinished results have it."""
    try:
        read_csv(folder / "items.csv", ITEM_COLUMNS)
    except UserError:
        return False
    return True


def saved_in(folder: Path) -> list[Path]:
    """Return the files of all results in a folder, at any depth. If `folder` is a result itself, return only its file.

    The search skips two kinds of superseded results: the older baseline in a baseline's subfolder first/, and the
    results that pdmd has moved into a subfolder earlier/.
    """
    has_result_folders = bool(_result_folders_in(folder / SETS_FILE))
    if not has_result_folders and is_result(folder):
        return [locate(folder)]
    candidates = []
    for file in folder.rglob("result.json"):
        if file.parent.name == FIRST_BASELINE:
            continue
        if folder in file.parents[2:] and is_set_aside(file.parents[1]):  # folder/.../earlier/MODEL/result.json
            continue
        candidates.append(file)
    sets_with_results = [file for file in folder.rglob(SETS_FILE) if _result_folders_in(file) == []]
    return sorted([file for file in candidates if is_result(file.parent)] + sets_with_results)
