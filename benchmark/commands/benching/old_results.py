"""Marks the results that a `pdmd bench` is about to replace as stale, before it loads their models.

A result's name is only certain once its model is loaded. So the command first marks each result that may belong to a
name on the command line. Once the names are certain, it takes back its marks on the other results. A mistake in the
command that shows before any model is loaded leaves no mark, and neither does a --base that does not exist.
"""

import os
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from pdmd.errors import UserError, first_line, note, visible
from pdmd.io.markers import NUMBERS
from pdmd.io.outputs import remove_output
from pdmd.teachers.sources.lora_files import short_name
from pdmd.teachers.sources.run_layout import CHECKPOINTS, STUDENT

from ...generating.earlier import earlier_result, record_in
from ...results.provenance import without_folders
from ...results.reports import remove_joint_report
from ...results.saved import read_saved
from ...results.schema import STALE, media_folder
from ...results.stale import mark_stale
from ...samples.record import GenerationRecord
from ...suites import MIXTURE, UNCONDITIONAL, Suite
from .options import Options

#: The end of a row's name in a sweep, such as "-strength-0.5-4-steps".
SWEEP_SUFFIX = re.compile(r"(-strength--?[\d.]+)?(-\d+-steps)?$")


@dataclass
class Marks:
    """The `folders` whose results a command may replace. Those that were not stale before are `newly_marked`.

    Between the search for the models and their loading, `is_checking` is true: an error then is one in the command.
    """

    options: Options
    suites: Sequence[Suite]
    folders: list[Path] = field(default_factory=list)
    newly_marked: set[Path] = field(default_factory=set)
    is_checking: bool = False

    def add(self, models: Sequence[str] = (), media: Sequence[Path] = ()) -> None:
        """Mark the old results of these values of --model and --media."""
        self.is_checking = False
        options = replace(self.options, model=list(models), media=list(media))
        is_first_rank = os.environ.get("RANK", "0") == "0"  # a later rank might mark a result that is already new
        if options.action or options.dry_run or not is_first_rank:
            return
        for folder in _folders_to_replace(options, self.suites):
            self.folders.append(folder)
            if not (folder / STALE).exists():
                self.newly_marked.add(folder)
            mark_stale(folder)

    def keep_only(self, replaced: Collection[Path]) -> None:
        """Take back the marks on all folders but those whose results the command is going to replace."""
        for folder in self.newly_marked.difference(replaced):
            (folder / STALE).unlink(missing_ok=True)
        self.folders = list(replaced)
        self.newly_marked.intersection_update(replaced)

    @contextmanager
    def looking_up(self, models: Sequence[str]) -> Iterator[None]:
        """Wrap the search for models, which comes before they are loaded. They stay marked, since the process may be
        killed at any time."""
        marked_before = len(self.folders)
        self.add(models)
        try:
            yield
        except UserError:  # the models that were found before are not at fault
            self.keep_only(self.folders[marked_before:])
            raise
        self.is_checking = True


@contextmanager
def marking_stale(options: Options, suites: Sequence[Suite]) -> Iterator[Marks]:
    """Yield the marks of a command. If the block fails, its error is written into those that remain."""
    marks = Marks(options, suites)
    try:
        yield marks
    except Exception as error:
        if marks.is_checking and isinstance(error, UserError):
            marks.keep_only([])
        for folder in marks.folders:
            if (folder / STALE).is_file() and not options.dry_run:
                _record_failure(folder, error, options)
        raise
    marks.keep_only([])


def _folders_to_replace(options: Options, suites: Sequence[Suite]) -> list[Path]:
    """Return the existing folders of results that may belong to the command's models or its folders of samples."""
    suite_names = [suite.name for suite in suites]
    if not options.suite:  # the models may turn out to take no prompts; their results then go under these names
        suite_names += [UNCONDITIONAL, MIXTURE]
    folders = []
    for suite in suite_names:
        with suppress(OSError):  # the benchmark's own check of --out reports it
            out = options.folder_of(suite)  # a second suite in the same --out has a subfolder
            folders += [path for path in (*out.glob("*/"), *out.glob(f"{suite}/*/")) if _is_named(path, suite, options)]
    return folders


def _is_named(folder: Path, suite: str, options: Options) -> bool:
    """Return whether a folder holds a result or samples of this suite, from something that the options name."""
    result = earlier_result(folder)
    made = result.made if result else GenerationRecord.read(record_in(folder))
    if (result.suite if result else made.suite.name) != suite or made.only_samples or (result and result.is_baseline):
        return False
    if result and (media := media_folder(result, folder / "result.json")):
        is_named = any(media.resolve() == path.resolve() for path in options.media or ())
        return is_named and not _has_its_samples(folder)  # otherwise it holds until the measuring begins
    name = result.model if result else folder.name
    return any(_is_of_model(name, Path(str(made.model.path)), model, options) for model in options.model or ())


def _has_its_samples(folder: Path) -> bool:
    """Return whether all samples of a result still exist, unchanged."""
    try:
        saved = read_saved(folder)
        return all(saved.file_of(row).is_file() for row in saved.items)
    except UserError:
        return False


def _is_of_model(name: str, recorded_path: Path, model: str, options: Options) -> bool:
    """Return whether the result with this name and path belongs to `model`, a value of --model."""
    file, _, function = model.rpartition(":")
    if file.endswith(".py") and name == f"{Path(file).stem}-{function}":
        return True
    if options.has_sweep:
        name = SWEEP_SUFFIX.sub("", name, count=1)
    if options.lora:  # the model without these LoRAs has a result of its own
        suffix = "-" + "-".join(dict.fromkeys(map(short_name, options.lora)))
        if not name.endswith(suffix):
            return False
        name = name.removesuffix(suffix)

    # The same name is usually enough. The exception is a path that does not exist, such as "rnus/wan". It may be a
    # typing error, and must not mark the result of "runs/wan". If the result records a location, that location has to
    # match.
    result_has_location = len(recorded_path.parts) > 1
    is_path = Path(model).name != model
    may_be_mistyped = result_has_location and is_path and not os.path.exists(model)
    if name == Path(model).name and not may_be_mistyped:
        return True

    # Otherwise `model` has to be the folder that was measured, or the folder above it in its training run: RUN for
    # RUN/student, and RUN/checkpoints for RUN/checkpoints/step-000100.
    places = [recorded_path]
    if recorded_path.name == STUDENT or recorded_path.parent.name == CHECKPOINTS:
        places.append(recorded_path.parent)
    typed = Path(model), Path(without_folders(os.path.abspath(model)))  # result.json has shortened paths
    return any(place in typed for place in places)


def _record_failure(folder: Path, error: Exception, options: Options) -> None:
    """Write an error into a folder's mark, and delete the joint report and --json, which have its old verdict. A
    failure only gives a note."""
    try:
        (folder / STALE).write_text(f"{visible(without_folders(first_line(error)))}\n", "utf-8")
        if options.has_several_rows:
            remove_joint_report(folder / "result.json")
        if options.json:
            remove_output(options.json, NUMBERS)
    except (UserError, OSError) as failure:
        note(f"{folder} and its reports are from an earlier run: {failure}")
