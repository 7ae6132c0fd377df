"""The Request, which says what a benchmark run measures, and how. run.py carries it out.

For example, `Request(MOTION, [teacher, student], Path("bench/motion"), base=teacher.name)` samples two models on the
prompts of the suite `motion`, measures the clips, and judges the student against the teacher.

A run has two kinds of input: `models`, whose samples pdmd generates, and `media`, which are folders of samples that
other tools have made. Each gets a subfolder of `out` with its result.json. The base is the result that the others are
judged against, and a gate says how much of a metric they may lose.
"""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import cycle, product
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, check_known, check_number, note, warn
from pdmd.io.console.terminal import log
from pdmd.io.files import check_place, readable_name
from pdmd.media import CODEC, Codec
from pdmd.teachers.interface import check_device

from ..features import weights
from ..features.dis import flow_named
from ..features.estimators import RAFT
from ..features.without import networks_left_out
from ..generating.earlier import RESULT_FILES
from ..generating.generation import BATCH_SIZE, Abilities, Generation
from ..generating.shard import ALONE, Shard
from ..judging.teacher_results import has_recorded_weights
from ..results import provenance, schema
from ..results.reports import JOINT_REPORT
from ..results.saved import SavedResult, read_saved
from ..samples.folder import Folder, read_folders
from ..samples.matching.name_pattern import parse_pattern
from ..samples.matching.prompts import how_matched, match
from ..samples.sample_folder import SampleFolder
from ..suites import FIRST_FRAMES, Suite
from .first_frames import FOLDER as FIRST_FRAMES_FOLDER
from .first_frames import check_model
from .load_user_metrics import load_metrics
from .settings import converted
from .unloaded import has_user_code

if TYPE_CHECKING:
    from pdmd.sample import Model


DYNAMIC_DEGREE = "pdmd", "vbench"  # the implementations of that metric; the first is the default
SAFE_FOLDER_NAME = str.maketrans("\\:", "--")  # replaces characters that Windows refuses


@dataclass(frozen=True)
class Request:
    """What a benchmark run measures, and how. Raises UserError for settings that do not go together."""

    suite: Suite
    models: Sequence[Model]
    out: Path  # each model and folder of media gets a subfolder
    media: Sequence[Path] = ()  # folders of media by other tools, which are only read
    domain: str | None = None  # the set of prompts that `media` shows, such as "sprites"; None: detect it
    prompts: Path | None = None  # a prompt file to use instead of the suite's
    name_patterns: Sequence[str] = ()  # how the files of `media` are named: one pattern for all, or one for each
    limit: int | None = None  # only the first prompts
    # A folder of input images. With None, `prompts` names them, or pdmd renders them for a toy model such as `sprites`.
    first_frames: Path | None = None
    batch_size: int = BATCH_SIZE
    codec: Codec = CODEC
    weights: Mapping[str, Path] = field(default_factory=dict)  # files by network (features/weights.py)
    fetch: bool = False  # use every network of the metrics, and not only the usual ones
    dynamic_degree: str = DYNAMIC_DEGREE[0]
    flow: str | None = None  # RAFT, or a version of DIS (features/dis.py); None: the base or the device decides
    device: str = "cpu"  # of the metrics' networks
    quiet: bool = False  # no progress bars
    base: str | None = None  # the base's folder in `out`: one of `names`, or a result that was measured before
    media_first: bool = False  # whether the table of all results begins with `media`, and not with the models
    reports: bool = True  # whether to write report.md and report.html beside the numbers; a comparison does not
    # A gate may be required or optional. The run fails early if it cannot measure every metric in `needed`, or if it
    # can measure no metric in `gated`.
    needed: Sequence[str] = ()  # the metrics whose gates are required
    gated: Sequence[str] = ()  # the metrics of all gates
    shard: Shard = ALONE  # this process's place among the ranks of a distributed run
    command: str = field(default_factory=provenance.command)  # the command that repeats the run, for reports
    same_seed: bool = False  # whether the table of all results gets PSNR, SSIM and LPIPS to the base
    stored_base: Path | None = None  # in place of `base`: the result.json of a base outside `out`, such as a baseline
    gates: Path | None = None  # a file of gates for the verdicts; None: the suite's default gates
    until_decided: bool = False  # whether each model stops once it has failed against the base
    metrics: Sequence[Any] = ()  # the user's own: FILE.py:NAME, functions or MetricSpecs; they are loaded here
    guesses_base: bool = False  # whether the command has neither named a base nor asked for a teacher
    # Why `flow` is set, for reports: the user gave the "option", or the stored "base" was measured by that DIS.
    flow_chooser: str = "option"
    prefers_earlier_batch_size: bool = False  # whether a model with existing samples keeps their batch size
    without: Sequence[str] = ()  # the metrics whose networks are neither downloaded nor run
    images: bool = False  # whether the images in `media` are samples even if videos have their names
    # The folders of `media` that the command has read already, by path. If there are none, `match_media` reads them.
    folders: Mapping[Path, Folder] = field(default_factory=dict, repr=False, compare=False)

    def __post_init__(self) -> None:
        for name, value in converted(vars(self)).items():  # a caller in Python may pass a str for a Path, for example
            object.__setattr__(self, name, value)
        object.__setattr__(self, "metrics", load_metrics(self.metrics))
        if self.flow:
            object.__setattr__(self, "flow", flow_named(self.flow))
        self._check_settings()
        self._check_inputs()
        self._check_result_folders()
        self._check_inputs_stay()

    def out_for(self, models: Sequence[Model]) -> Path:
        """Return `out`, or its subfolder for this suite if a model's folder in `out` has another suite's result."""
        is_taken = any(suite_in(self.out / model.name) not in (None, self.suite.name) for model in models)
        return self.out / self.suite.name if is_taken else self.out

    def _check_settings(self) -> None:
        """Raise UserError for a setting whose value is unknown or out of range."""
        weights.check_paths(self.weights)
        networks_left_out(self.without)  # raises for a metric that cannot be left out
        check_known(f"no dynamic degree {self.dynamic_degree!r}", self.dynamic_degree, DYNAMIC_DEGREE)
        if self.dis and self.dynamic_degree == "vbench":
            raise UserError(f"--dynamic-degree vbench needs RAFT; leave out --flow {self.flow}")
        check_device(self.device)
        check_number("--limit", self.limit)
        check_number("--batch-size", self.batch_size)
        check_place("--out", self.out, folder=True)

    def _check_inputs(self) -> None:
        """Raise UserError if the suite, the models, the media and the options that describe them do not fit."""
        has_one_pattern_for_all = len(self.name_patterns) == 1 and len(self.media) > 0
        if self.name_patterns and not has_one_pattern_for_all and len(self.name_patterns) != len(self.media):
            raise UserError("--names says how the files of folders are named: give it once, or once for each folder")
        if self.domain and not self.media:
            raise UserError("--domain describes the prompts of --media; add --media, or leave out --domain")
        if self.images and self.suite.frames != 1:
            raise UserError("--images is for a suite that reads images; give --suite diversity, without --clips")
        if self.first_frames and not self.suite.first_frames and (self.models or self.media):
            raise UserError(f"--first-frames is for suite {FIRST_FRAMES}, and for the diversity of a model that edits")
        for model in self.models:
            check_model(self.suite, model, self.first_frames, self.prompts, self.limit)

    def _check_result_folders(self) -> None:
        """Raise UserError unless every result gets a valid subfolder of `out` in which it overwrites nothing else."""
        for name, folder in zip(self.media_names, self.media, strict=True):
            if (self.out / name).resolve().is_relative_to(folder.resolve()):
                raise UserError(
                    f"--out {self.out} would write into --media {folder}, which is only read; give another --out"
                )
        for name in self.names:
            if name in ("", ".", "..", FIRST_FRAMES_FOLDER) or any(character in name for character in "/\\:\0"):
                raise UserError(f"{name!r} cannot name a folder under {self.out}; rename the model or folder")
            if self.names.count(name) > 1:
                raise UserError(f"two models or folders are called {name!r}; their results would overwrite each other")
            earlier_suite = suite_in(self.out / name)
            if earlier_suite not in (None, self.suite.name):
                raise UserError(f"{self.out / name} holds a result of suite {earlier_suite!r}; give another --out")
        media_by_name = dict(zip(self.media_names, self.media, strict=True))
        for name in self.names:
            if _is_taken(self.out / name, media_by_name.get(name)):
                raise UserError(f"{self.out / name} holds the result of another folder; give another --out")

    def _check_inputs_stay(self) -> None:
        """Raise UserError if the run would write a result or a report in the place of its prompts or its gates."""
        places = [folder / file for folder, file in product(self.result_folders, RESULT_FILES)]
        if len(self.names) > 1 or (self.names and self.base_file):
            places += [self.out / file for file in JOINT_REPORT]
        for option, file in ("--prompts", self.prompts), ("--gates", self.gates):
            if file and any(file.resolve() == place.resolve() for place in places):
                raise UserError(f"{option} {file}: the benchmark writes a file there; rename it, or give another --out")

    @cached_property
    def media_names(self) -> list[str]:
        """The subfolders of `out` for the media."""
        return distinct_names(self.media, self.out)

    @property
    def names(self) -> list[str]:
        """The subfolders of `out`: the models', then those of the media."""
        return [model.name for model in self.models] + self.media_names

    @property
    def result_folders(self) -> list[Path]:
        return [self.out / name for name in self.names]

    @property
    def base_file(self) -> Path | None:
        """The base's result.json, if a base is named."""
        if self.stored_base:
            return self.stored_base
        return self.out / self.base / "result.json" if self.base else None

    @property
    def default_base(self) -> str:
        """The name of the base if none is named, which is usually the table's first row.

        If that row is a student, the base is the first teacher that is not undistilled, if the models include one.
        """
        begins_with_media = (self.media_first and self.media) or not self.models
        if begins_with_media:
            return self.media_names[0]
        first = self.models[0]
        if first.identity.get("kind") == "student":
            for model in self.models:
                if model.identity.get("kind") == "teacher" and not model.identity.get("untrained"):
                    return model.name
        return first.name

    @property
    def certain_base(self) -> str | None:
        """The name of the base, if that is known before the work. It is None without a base in `out`, and if only the
        results will show which of several models is a student's teacher (judging/base.py)."""
        if self.base_file:
            return self.base
        if len(self.names) < 2:
            return None
        distilled = [model for model in self.models if not model.identity.get("untrained")]
        students = [model for model in distilled if model.identity.get("kind") == "student"]
        teachers = [model for model in distilled if model.identity.get("kind") == "teacher"]
        for student, teacher in product(students, teachers):
            recorded = Abilities(student).teacher
            may_be_its_teacher = not recorded or has_recorded_weights(teacher.name, teacher.identity, recorded)
            if may_be_its_teacher and teacher.name != self.default_base:
                return None
        return self.default_base

    def with_role(self, generation: Generation) -> Generation:
        """Return a model's generation with the facts that decide whether its old samples are reused."""
        model, base = generation.model, self.certain_base
        has_base = bool(base or self.base_file)
        return replace(
            generation, is_reference=model.name == base, has_base=has_base, has_user_code=has_user_code(model)
        )

    @property
    def dis(self) -> str | None:
        """The version of DIS that was chosen in place of RAFT, if any."""
        return None if self.flow == RAFT else self.flow

    @property
    def insists_on_raft(self) -> bool:
        return self.flow == RAFT or self.dynamic_degree == "vbench"  # VBench's dynamic degree needs RAFT

    def read_stored_base(self) -> SavedResult | None:
        """Return the base's earlier result; None if there is no base, or if this run measures the base itself."""
        file = self.base_file
        measures_base_itself = self.base in self.names
        if file is None or measures_base_itself:
            return None
        if self.base and suite_in(file.parent) is None:  # the base's folder in `out` holds no readable result
            return None
        return read_saved(file)

    def table_rows(self, files: Sequence[Path]) -> list[Path]:
        """Return the result.json of each row in the table of all results. `files` are this run's results, in the order
        of `names`. The list is empty if the run writes no reports."""
        if not files or not self.reports:
            return []
        model_files = files[: len(self.models)]
        media_files = files[len(self.models) :]
        rows = [*media_files, *model_files] if self.media_first else list(files)
        if self.base_file and self.base_file not in rows:  # it was measured before
            rows.append(self.base_file)
        return rows

    def match_media(self, alone: bool = True) -> list[SampleFolder]:
        """Return the folders of `media`, with their files matched to prompts. `alone` is false if the folders are going
        to be paired with each other. Raises UserError if a folder's files cannot be matched."""
        patterns = [parse_pattern(text) if text else None for text in self.name_patterns] or [None]
        folders = self.folders or read_folders(self.media, keeps_previews=self.images)
        others = [folders[path] for path in self.media]
        matched = []
        for path, pattern in zip(self.media, cycle(patterns)):  # a single pattern serves all folders
            media = match(folders[path], self.suite, self.prompts, self.limit, self.domain, alone, others, pattern)
            matched.append(media)
        return matched

    def announce(self, folders: Sequence[SampleFolder], with_matching: bool = False) -> None:
        """Say in one line what was read in each folder of `media`, as in "base: 24 clips; left out 24 previews".

        If every file is a sample, nothing is printed, unless `with_matching` asks for how they were matched to prompts.
        The line is a warning if the user may have meant other files.
        """
        if self.shard.rank > 0:
            return
        for name, folder in zip(self.media_names, folders, strict=True):
            inventory = folder.inventory  # which files are samples, and why the others were left out
            assert inventory, "the folders are those of match_media"
            for remark in inventory.notes:
                note(remark)
            line = f"{name}: {inventory.summary()}"
            if with_matching:
                line += f"; {how_matched(folder)}"
            has_news = with_matching or not inventory.is_plain
            takes_images_for_clips = bool(inventory.frozen)
            if takes_images_for_clips or inventory.has_severity("warning"):
                warn(line)
            elif inventory.has_severity("notable") or (has_news and not self.quiet):
                log(line)


def suite_in(folder: Path) -> str | None:
    """Return the suite of the result in a folder, or None if the folder holds no readable result."""
    try:
        return schema.load(folder / "result.json").suite
    except UserError:
        return None


def distinct_names(folders: Sequence[Path], out: Path | None = None) -> list[str]:
    """Return a distinct name for each folder of media, which is usually the folder's own name.

    If two names are equal, all folders get the names of their parents as a prefix. For example, a/clips and b/clips
    become a-clips and b-clips. The same happens if a name is taken in `out`: by the result of another folder, by a
    model, or by the folder of input images. If even the whole paths do not help, the returned names still clash.
    """
    paths = [folder.resolve().parts[1:] for folder in folders]
    max_depth = max(map(len, paths), default=0)
    names: list[str] = []
    for depth in range(1, max_depth + 1):
        names = [readable_name("-".join(parts[-depth:])).translate(SAFE_FOLDER_NAME) for parts in paths]
        are_distinct = len(set(names)) == len(names) and FIRST_FRAMES_FOLDER not in names
        is_any_taken = out and any(_is_taken(out / name, folder) for name, folder in zip(names, folders, strict=True))
        if are_distinct and not is_any_taken:
            return names
    return names or [folder.resolve().name for folder in folders]


def _is_taken(result_folder: Path, new_media: Path | None) -> bool:
    """Return whether writing a result into `result_folder` would overwrite an unrelated result.

    `new_media` is the folder of media that will be measured, or None if a model will be measured.

    The answer depends on what the earlier result has measured:

    - A model: the folder is free for any model, and taken for media.
    - A folder of media that is gone: the folder is free.
    - A folder of media that still exists: the folder is free only for measuring those same media again.
    """
    file = result_folder / "result.json"
    try:
        earlier_media = schema.media_folder(schema.load(file), file)
        if earlier_media is None:  # it is the result of a model
            return new_media is not None
        if not earlier_media.exists():
            return False
        is_same_folder = new_media and new_media.exists() and earlier_media.samefile(new_media)
        return not is_same_folder
    except UserError, OSError, AttributeError:  # there is no readable result to lose
        return False
