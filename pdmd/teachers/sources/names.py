"""Resolves a model's name and reads what its folder says about it. It loads no weights, and uses the network only for
hub ids."""

from __future__ import annotations

import difflib
import re
from dataclasses import dataclass, replace
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.errors import UserError
from pdmd.io.files import parse_json, with_home
from pdmd.teachers.interface import EMBEDDED, UNCONDITIONAL
from pdmd.teachers.sources.kinds import TAKES_IMAGE, is_variance_preserving, length_argument, pipeline_class
from pdmd.teachers.sources.model_files import (
    SETTINGS_FILE,
    Settings,
    StudentFile,
    has_student,
    read_overrides,
    read_settings,
    read_student,
    recorded_overrides,
)
from pdmd.teachers.sources.published import HUB_IDS, PUBLISHED

RUNS = Path("runs")  # where runs go without --out
STUDENT = "student"  # the finished student's folder inside a run's
#: The teachers that ship with pdmd as folders.
SHIPPED = {
    name: Path(__file__).parents[2] / "sprites" / folder
    for name, folder in {"sprites": "teacher", "sprites-i2v": "teacher_i2v"}.items()
}
HUB_ID = re.compile(r"[A-Za-z0-9][\w.-]*/[A-Za-z0-9][\w.-]*", re.ASCII)
#: The classes of pipelines that make images without a prompt, with a U-Net.
UNET_PIPELINES = ("DDPMPipeline", "DDIMPipeline")
#: Names of models and LoRA files that were made for a few steps. FLUX.2-klein-4B was, FLUX.2-klein-base-4B was not.
FEW_STEP = re.compile(r"turbo|lightning|lightx2v|fastwan|schnell|distill|klein-\d", re.IGNORECASE)
UNKNOWN = Settings(domain="", frames=0, fps=0, height=0, width=0, guidance=0.0, steps=0)


def check_name(name: str) -> None:
    """Raises UserError, with suggestions, unless `name` is a built-in teacher, an existing path, or a possible hub id.
    A hub id is owner/name, where the owner is not a local folder."""
    path = Path(name)
    parent = path.parent
    if name in EMBEDDED or path.exists():
        return
    if HUB_ID.fullmatch(name) and parent != RUNS and not parent.is_dir():
        return
    if path.name == name:
        published = HUB_IDS | {hub_id.partition("/")[2].lower(): hub_id for hub_id in HUB_IDS.values()}
        if similar := difflib.get_close_matches(name.lower(), published, n=1, cutoff=0.7):
            raise UserError(f"no model {name!r} here; on the hub it is called {published[similar[0]]}")
        problem = f"no model {name!r}: give {', '.join(EMBEDDED)}, a folder, or a hub id (owner/name)"
        known = [*EMBEDDED, *_folders(RUNS)]
    else:
        problem, known = f"there is no folder {name}", _folders(parent)
    if nearest := difflib.get_close_matches(name, known, cutoff=0):
        raise UserError(f"{problem}; the nearest here: {', '.join(nearest)}")
    raise UserError(f"{problem}; {parent} {'has no folders' if parent.is_dir() else 'does not exist either'}")


def check_planned(name: str) -> None:
    """Raises UserError, with suggestions, unless a dry run can use `name`: a published size or a teacher's name."""
    if name == "mixture":
        raise UserError("teacher mixture needs no GPU: it trains on a CPU in a minute")
    try:
        if name not in PUBLISHED:
            check_name(name)
    except UserError as error:
        raise UserError(f"{error}; or a published size: {', '.join(PUBLISHED)}") from None


def follow_base(name: str) -> tuple[str, dict[str, Any]]:
    """The model that a name stands for, and the settings that it overrides.

    A folder that holds a pdmd.json but no model stands for that file's `base`: a hub id, a built-in teacher, or a path
    from that folder. Any other name stands for itself. Raises UserError if the base is missing.
    """
    folder = Path(name)
    if name in EMBEDDED or not (folder / SETTINGS_FILE).is_file() or (folder / "model_index.json").exists():
        return name, {}
    overrides = read_overrides(folder)
    base = overrides.pop("base", None)
    if not base:
        raise UserError(
            f'{folder} has no model_index.json, so its {SETTINGS_FILE} must name a model: {{"base": "owner/name"}}'
        )
    if base not in SHIPPED and (folder / with_home(base)).exists():
        return str(folder / with_home(base)), overrides
    if base not in SHIPPED and not HUB_ID.fullmatch(base):
        raise UserError(f"{folder / SETTINGS_FILE}: its base {base} is neither a hub id nor a path from {folder}")
    return base, overrides


def needs_few_steps(name: str) -> bool:
    """Whether a model or a LoRA file says that it is distilled already: by its name, or in its model_index.json."""
    try:
        if parse_json((Path(name) / "model_index.json").read_bytes()).get("is_distilled"):
            return True
    except (OSError, ValueError, AttributeError):
        pass  # loading the model will report the error
    return bool(FEW_STEP.search(Path(name).name))


def is_unconditional(name: str) -> bool:
    """Whether a teacher's folder or hub id holds an unconditional U-Net."""
    return _pipeline_class(name) in UNET_PIPELINES


def makes_only_images(name: str) -> bool:
    """Whether a teacher makes images from prompts."""
    pipeline = _pipeline_class(name)
    for model in PUBLISHED.values():
        if model.blueprint.pipeline == pipeline:
            return model.settings.frames == 1
    kind = pipeline_class(pipeline) if pipeline and pipeline not in UNET_PIPELINES else None
    return kind is not None and length_argument(kind) is None


def predicts_noise(name: str) -> bool:
    """Whether a teacher with prompts is a variance-preserving model, such as Stable Diffusion, and not a flow. False if
    its scheduler cannot be read: loading the model will say why."""
    try:
        name, _ = follow_base(name)
        if name in EMBEDDED or name in PUBLISHED or name in HUB_IDS.values():
            return False
        if Path(name).is_file():
            return True
        scheduler = parse_json(_small_file(name, "scheduler/scheduler_config.json").read_bytes(), allow_infinity=True)
        return is_variance_preserving(parse_json(_small_file(name).read_bytes())["scheduler"][1], scheduler)
    except (UserError, OSError, ValueError, LookupError, TypeError, AttributeError):
        return False


def _pipeline_class(name: str) -> str:
    """The class of a teacher's pipeline. Only for unknown models is model_index.json read, from the folder or the hub.
    Empty for a built-in teacher, and if the file cannot be read: loading the model will say why."""
    try:
        name, _ = follow_base(name)
        if name in EMBEDDED:
            return ""
        for short_name, model in PUBLISHED.items():
            if name in (short_name, HUB_IDS.get(short_name)):
                return model.blueprint.pipeline
        if Path(name).is_file():
            from pdmd.teachers.sources.single_file import read_checkpoint  # it takes a second to import

            return read_checkpoint(Path(name)).architecture.pipeline
        if _is_lone_unet(Path(name)):
            return UNET_PIPELINES[0]
        return str(parse_json(_small_file(name).read_bytes())["_class_name"])
    except (UserError, OSError, ValueError, KeyError, TypeError):
        return ""


def network_class(folder: Path) -> str:
    """The class of the diffusers network in a folder; empty if it holds none."""
    try:
        return str(parse_json((folder / "config.json").read_bytes())["_class_name"])
    except (OSError, ValueError, KeyError, TypeError):
        return ""


def _is_lone_unet(folder: Path) -> bool:
    """Whether a folder holds an unconditional U-Net without its pipeline, as diffusers' training script leaves it in
    checkpoint-500 and in checkpoint-500/unet_ema."""
    has_unet = "UNet2DModel" in (network_class(folder), network_class(folder / "unet"))
    return has_unet and not (folder / "model_index.json").exists()


def _small_file(name: str, file: str = "model_index.json") -> Path:
    """A file of a model's folder, or of a model on the hub. Raises UserError if it cannot be downloaded."""
    if Path(name).exists():
        return Path(name) / file
    check_name(name)
    from pdmd.teachers.sources.pipeline_folder import fetch_file  # it takes a second to import

    return fetch_file(name, file)


def lora_paths(text: str) -> list[str]:
    """Split a comma-separated list of files. Only commas after ".safetensors" count, so names may contain commas."""
    return re.split(r"(?<=\.safetensors)\s*,\s*", text.strip()) if text else []


def relocated(path: str, near: Path) -> str:
    """The current location of a path that may have moved together with the folder `near`.

    This happens when a project is moved or copied to another machine. If the absolute `path` is gone, its longest
    suffix is searched for under each parent of `near`. The caller must verify the checksum of the result.
    """
    old = Path(path)
    if not old.is_absolute() or old.exists():
        return path
    for first in range(1, len(old.parts)):
        for parent in near.resolve().parents:
            candidate = parent.joinpath(*old.parts[first:])
            if candidate.exists() and not near.resolve().is_relative_to(candidate):
                return str(candidate)
    return path


def _folders(parent: Path) -> list[str]:
    return [str(path) for path in parent.glob("[!.]*") if path.is_dir()]


@dataclass(frozen=True)
class ModelSource:
    """A resolved model name: the student in `folder`, or a teacher if `student` is None. For a student on the hub, the
    folder has only the small files until `whole` downloads the rest."""

    name: str
    folder: Path
    student: StudentFile | None = None

    @property
    def is_mixture(self) -> bool:
        """Whether it is the teacher `mixture` or a student of it."""
        return (self.student.teacher.get("kind") if self.student else self.name) == "mixture"

    @property
    def is_unconditional(self) -> bool:
        """Whether it is an unconditional U-Net or a student of one."""
        return self.student.teacher.get("family") == "ddpm" if self.student else is_unconditional(self.name)

    @property
    def spec(self) -> str:
        """The name that `load_teacher` takes for this model, from any working directory."""
        return str(self.folder.resolve()) if self.name not in EMBEDDED and Path(self.name).exists() else self.name

    def whole(self) -> Path:
        """The model's folder. For a student on the hub, all of its files are downloaded first, and a checkpoint in a
        single file is converted."""
        if self.folder.is_file():
            from pdmd.teachers.sources.single_file import converted

            return converted(self.folder)
        if not self.student or Path(self.name).exists():
            return self.folder
        from pdmd.teachers.sources.pipeline_folder import fetch

        return fetch(self.name)


def find_model(name: str) -> ModelSource:
    """Resolve a model's name. For a hub id, this asks the hub whether the model is a student.

    Raises UserError if there is no such model, if a run is not finished, or if a student cannot be read.
    """
    check_name(name)
    path = Path(name)
    if name in EMBEDDED:
        return ModelSource(name, SHIPPED.get(name, path))
    if not path.exists():
        from pdmd.teachers.sources.pipeline_folder import find_student  # it takes a second to import

        folder = find_student(name)
        return ModelSource(name, folder, read_student(folder)) if folder else ModelSource(name, path)
    if path.parent.name == "checkpoints" and (path.parent.parent / "metrics.jsonl").is_file():
        raise UserError(f"{path} is a checkpoint, which only --resume reads; name its run, {path.parent.parent}")
    is_model = (path / "model_index.json").exists() or network_class(path)
    is_run = (path / "config.json").is_file() and not is_model
    folder = path / STUDENT if is_run else path
    if has_student(folder):
        return ModelSource(name, folder, _with_base_found(read_student(folder), folder))
    if is_run:
        raise UserError(f"run {path} is not finished; resume it with: pdmd train --resume --out {quote(str(path))}")
    return ModelSource(name, folder)


def _with_base_found(student: StudentFile, folder: Path) -> StudentFile:
    """The student, with the current location of its base if it is a LoRA student."""
    if not student.lora:
        return student
    return replace(student, lora=replace(student.lora, base=relocated(student.lora.base, folder)))


@dataclass(frozen=True)
class Outline:
    """What a model generates: the `domain` of its prompts, the `frames` of a sample, and whether each prompt needs a
    first frame."""

    name: str
    domain: str
    frames: int
    first_frames: bool


def outline(source: ModelSource, overrides: dict[str, Any] | None = None) -> Outline | None:
    """What a model generates, read from the small files in its folder and from `overrides` of its settings. None if the
    model must be loaded to know."""
    name = Path(source.name).name
    if source.is_mixture:
        return Outline(name, domain="mixture", frames=1, first_frames=False)
    if source.is_unconditional:
        return Outline(name, domain=UNCONDITIONAL, frames=1, first_frames=False)
    try:
        if source.student and source.student.lora:
            base = replace(find_model(source.student.lora.base), name=source.name)
            return outline(base, recorded_overrides(source.student))
        settings = replace(read_settings(source.folder, UNKNOWN), **overrides or {})
        pipeline = str(parse_json((source.folder / "model_index.json").read_bytes())["_class_name"])
    except (UserError, OSError, ValueError, KeyError, TypeError, RecursionError):
        return None  # loading the model will report the error
    if UNKNOWN.domain == settings.domain or UNKNOWN.frames == settings.frames:
        return None
    takes_image = bool(TAKES_IMAGE.search(pipeline)) if settings.image is None else settings.image
    return Outline(name, settings.domain, settings.frames, takes_image)
