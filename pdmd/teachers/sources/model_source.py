"""Resolves a model's name into a `ModelSource`, which says what the model is and where its files are.

    source = find_model("Wan-AI/Wan2.1-T2V-1.3B-Diffusers")  # reads only small files, such as model_index.json
    source.downloaded().folder                                # now the weights are on the disk too

A command resolves each name once, and hands the `ModelSource` to the loaders. A name may stand for:

- a built-in teacher, such as "sprites";
- a diffusers folder, a hub id (owner/name), or a Stable Diffusion checkpoint in a single file;
- the short name of a published model, such as "wan2.1-1.3b", which stands for its hub id;
- a student that pdmd has trained, or its finished run. The student's folder has a student.json;
- an "alias": a folder with only a pdmd.json, pdmd's file of settings. It names another model as its `base`, and
  changes that model's settings, as in {"base": "owner/name", "steps": 20};
- the user's Python code, as FILE.py:FUNCTION. Only `find_module` and `find_sampled` accept such a name.

A `ModelSource` also carries the `SamplingSettings` that a pdmd.json or the command line has stated for the
model. A student that is only a LoRA also needs its "base", the model it was trained on.

The file has four parts: `find_model` and the other functions that resolve a name, the record `ModelSource`, aliases,
and the other kinds of names.
"""

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.errors import MissingModuleError, OptionError, UserError, explained
from pdmd.flow_model import FlowModel
from pdmd.io.checksums import SUMS, check_student, listed_in
from pdmd.io.files import refuse_pointers, with_home
from pdmd.io.libraries.requirements import FEATURES, LibraryError, require
from pdmd.io.network import hub
from pdmd.io.network.hub import HUB_ID, INDEX, MODULAR_INDEX
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.io.user_code.python_file import function_in
from pdmd.teachers.interface import EMBEDDED, MIXTURE, MODULE, PIPELINE, UNCONDITIONAL
from pdmd.teachers.sources import single_file, ti2v
from pdmd.teachers.sources.built_in import (
    BUILT_IN,
    BUILT_IN_MODULES,
    SHIPPED,
    is_built_in,
)
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.folder_checks import check_parts, check_weights
from pdmd.teachers.sources.kinds import TAKES_IMAGE, is_variance_preserving, length_argument, pipeline_class
from pdmd.teachers.sources.lora_files import check_lora
from pdmd.teachers.sources.model_files import (
    PIN,
    SETTINGS_FILE,
    STUDENT_FILE,
    StudentFile,
    read_overrides,
    read_student,
    recorded_overrides,
)
from pdmd.teachers.sources.moved_files import relocated, teacher_places_in_run, teacher_places_of_export
from pdmd.teachers.sources.name_checks import check_name, check_sampled, full_name
from pdmd.teachers.sources.pipeline_folder import PipelineFolder, read_table
from pdmd.teachers.sources.public_students import lora_by_hub_id, needs_few_steps
from pdmd.teachers.sources.published import HUB_IDS, PUBLISHED, Blueprint
from pdmd.teachers.sources.recorded_loras import RecordedLoras
from pdmd.teachers.sources.run_layout import (
    model_folder,
    names_checkpoint,
    newest_checkpoint,
    run_of_checkpoint,
)
from pdmd.teachers.sources.sampling import LEVELS, Origin, SamplingSettings, split_keys, stated_by

#: The classes of pipelines that make images without a prompt, with a U-Net.
UNET_PIPELINES = ("DDPMPipeline", "DDIMPipeline")
#: The kind of a model that is a function in a Python file.
FUNCTION = "function"
#: The settings that say how large a sample is.
SIZE_KEYS = ("height", "width", "frames", "fps")
#: For each setting, the arguments in `call` that state it too.
IN_CALL = {"steps": ("num_inference_steps", *LEVELS), "guidance": ("guidance_scale", "true_cfg_scale")}
SCHEDULER_CONFIG = "scheduler/scheduler_config.json"
#: The configuration files of a Blueprint, in the order of its fields.
BLUEPRINT_FILES = ("transformer/config.json", "vae/config.json", SCHEDULER_CONFIG, "text_encoder/config.json")


# From a name to a ModelSource


def find_model(name: str, pin: str = "", module: FlowModel | None = None, sha256: object = None) -> ModelSource:
    """Resolve a built-in name, a folder, a run, a single file or a hub id, and check the model's folder.

    If the model is on the hub, its small files are downloaded. `pin` and `sha256` are the commit and the checksum that
    a run or a student has recorded for the model. The student of a user's own module needs that `module`, since its
    folder has no code.

    Raises UserError if there is no such model, if its folder is damaged, or if the hub fails while the cache lacks the
    model. It also refuses training checkpoints and unfinished runs; `find_trained` resolves those.
    """
    check_name(name)
    if alias := read_alias(name):
        base, keys = alias
        source = _alias(_find(base, pin), name, keys)
    else:
        source = _find(name, pin)
    # The student of a built-in module needs no `module` from the caller, since pdmd has that teacher's code.
    if source.student and source.student.teacher.get("domain") in BUILT_IN_MODULES:
        teacher = _built_in_module(source.student.teacher["domain"])
        source = replace(source, module=teacher.module, settings=teacher.settings)
    _require_libraries(source)
    _check_folder(source.without_alias, sha256)
    if source.kind == MODULE and (module or source.module) is None:
        raise needs_module(name)
    if source.kind != MODULE and module is not None:
        raise OptionError(f"{name} is not the student of a FlowModel, so {module.name} cannot be its teacher")
    return replace(source, module=module) if module else source


def find_sampled(name: str) -> ModelSource:
    """Resolve the name of a model to sample: any name that `find_model` takes, or FILE.py:FUNCTION.

    The function makes the samples. Such a name runs code, so it must come from the user, never from a model's files.
    """
    check_sampled(name)
    if match := FUNCTION_NAME.fullmatch(name):
        require("models")
        return ModelSource(name, match[2], FUNCTION, PipelineFolder(Path(match[1]), (), {}))
    return find_model(name)


def find_planned(name: str, pin: str = "") -> ModelSource:
    """Resolve a name for a dry run or another estimate, which needs only the model's architecture.

    A published model is described by its entry in PUBLISHED, so nothing is downloaded. It may be named by its hub id or
    by its key, such as "wan2.1-1.3b". Any other name is resolved by `find_model`.
    """
    base, overrides = read_alias(name) or (name, {})
    published_keys = {key: key for key in PUBLISHED} | {hub_id: key for key, hub_id in HUB_IDS.items()}
    # The keys "call" (further arguments for the pipeline) and "image" make pdmd run the pipeline's own sampling loop
    # in place of pdmd's code for that model. Such a model is resolved from its files, even if it is published.
    needs_stock_loop = "call" in overrides or "image" in overrides
    is_local_model = base in PUBLISHED and (Path(base) / INDEX).is_file()  # it wins over a short name, as in a real run
    if base not in published_keys or needs_stock_loop or is_local_model:
        return find_model(name, pin)
    blueprint = PUBLISHED[published_keys[base]].blueprint
    files = PipelineFolder(Path(base), (), {"_class_name": blueprint.pipeline})
    model = ModelSource(base, base, PIPELINE, files, planned=blueprint)
    _require_libraries(model)
    is_alias = base != name
    return _alias(model, name, overrides) if is_alias else model


def find_module(teacher: FlowModel | str | None) -> ModelSource | None:
    """Resolve a FlowModel, or FILE.py:FUNCTION for a function that returns one. Return None for any other teacher.

    Such a name runs code, so it must come from the user.
    """
    if isinstance(teacher, FlowModel):
        return of_module(teacher)
    if teacher and teacher.endswith(".py"):
        raise UserError(f"{teacher} is a Python file; also name the function that returns a FlowModel: {teacher}:make")
    match = FUNCTION_NAME.fullmatch(teacher or "")
    if match is None:
        return None
    make = function_in(Path(match[1]), match[2])
    with explained(f"{teacher} fails"):
        module = make()
    if not isinstance(module, FlowModel):
        raise UserError(f"{teacher} returned a {type(module).__name__}; return a pdmd.FlowModel (docs/python.md)")
    return replace(of_module(module), name=match[0])


def of_module(module: FlowModel) -> ModelSource:
    """Return the source of a user's own module, which has no files."""
    require("models")
    return ModelSource(module.name, module.name, MODULE, PipelineFolder(Path(), (), {}), module=module)


def needs_module(name: object) -> MissingModuleError:
    """Return the error for a student or a checkpoint of a user's own module, when that module is not given."""
    return MissingModuleError(
        f"{name} is a student of your own module, whose code is not in its folder; add --teacher FILE.py:make, or "
        f"load it in Python with pdmd.load_student({str(name)!r}, teacher)"
    )


def find_teacher(name: str, recorded: Mapping[str, Any], student: object, moved: MovedTeacher | None) -> ModelSource:
    """Resolve the teacher of a student or a run. `recorded` is what the student or the run has stored about it.

    The teacher is usually the model `name`, at the recorded commit. If the user has named a `moved` teacher that has
    the recorded checksum, that teacher is returned instead.

    Raises UserError if the teacher is not found. The message names the `student`, and says how to name a new place.
    """
    if moved and moved.has_weights(recorded.get("sha256")):
        return replace(moved.source.as_recorded(recorded), moved_teacher=moved)
    try:
        teacher = find_model(name, str(recorded.get(PIN, "")), sha256=recorded.get("sha256"))
        return replace(teacher.as_recorded(recorded), moved_teacher=moved)
    except LibraryError:
        raise
    except UserError as error:
        is_known_place = name in BUILT_IN or os.path.exists(name) or recorded.get(PIN)
        if is_known_place:
            problem = str(error)
        elif isinstance(error, hub.HubError):  # a relative path may look like a hub id
            problem = f"there is no folder {name}, and pdmd {error}"
        else:
            problem = f"there is no {name}"
        if moved:
            advice = f"--teacher {moved.source.name} is another model, since the checksum of its weights differs"
        else:
            advice = "if the teacher is somewhere else now, add --teacher FOLDER"
        raise type(error)(f"cannot load the teacher of {student}: {problem}; {advice}") from error


def _local_model_with_weights(recorded: Mapping[str, Any], name: str) -> ModelSource | None:
    """Return the model `name` if it is on this machine and has the weights of a student's `recorded` teacher.

    Returns None otherwise. If `name` is an alias, its base is returned.
    """
    pin = str(recorded.get(PIN, ""))
    is_local = os.path.exists(name) or (HUB_ID.fullmatch(name) and hub.in_cache(hub.pinned(name, pin)))
    if not is_local:
        return None
    with suppress(UserError):  # a damaged model does not have those weights
        model = find_model(name, pin, sha256=recorded.get("sha256"))
        if not model.needs_download and model.may_have_weights(recorded.get("sha256")):
            return model.without_alias
    return None


# What a name is resolved to


@dataclass(frozen=True)
class ModelSource:
    """What a model's name stands for, with the settings that are stated for the model.

    Everything here comes from small files. `downloaded` fetches the weights, and `pdmd.sample.resolve` decides from the
    settings how the model is sampled.

    name           the name as the user gave it
    spec           a name that finds the model from any working directory, such as an absolute path
    kind           MIXTURE (the built-in Gaussian mixture), UNCONDITIONAL (a U-Net without prompts), PIPELINE, MODULE,
                   or FUNCTION (the user's function that makes samples)
    files          the model's folder, and the files that are loaded from it
    snapshot       its commit on the hub; None for a local model
    settings       those in the pdmd.json of the model's own folder, as far as training follows them
    teacher_settings
                   the settings that replace the model's own, in training as well as in sampling
    sampling       the settings that only sampling follows: those of the pdmd.json files, with the user's options on top

    The remaining fields are set only for some models:

    student        for a student: the content of its student.json
    moved_teacher  for a student: the teacher that the user has named with --teacher. It replaces the recorded teacher
                   if it has the recorded checksum
    checkpoint     for the student in a training checkpoint: that checkpoint. The `files` are then temporary
    teacher_of     for a student's teacher: that student. The teacher must agree with what the student has recorded
    recorded_loras for the teacher of a run or a student: how its LoRA files were merged in training
    recorded_guidance
                   for the teacher of a run: its CFG scale in training, if the run's settings would give another
    needed_by      for a LoRA student's base: the `spec` of each student through which it was reached. This stops an
                   endless chain of bases, in which a damaged student names itself
    alias_of       for an alias: the model that its pdmd.json names as `base`. An alias always counts as a teacher
    planned        for a dry run of a published model, which has no files: the model's architecture
    module         for the kind MODULE: the FlowModel. A student has its teacher's FlowModel here
    """

    name: str
    spec: str
    kind: str
    files: PipelineFolder
    student: StudentFile | None = None
    settings: Mapping[str, Any] = field(default_factory=dict)
    snapshot: hub.Snapshot | None = None
    alias_of: ModelSource | None = None
    planned: Blueprint | None = None
    needed_by: tuple[str, ...] = ()
    teacher_settings: Mapping[str, Any] = field(default_factory=dict)
    sampling: SamplingSettings = field(default_factory=SamplingSettings)
    teacher_of: ModelSource | None = None
    checkpoint: Path | None = None
    module: FlowModel | None = None
    moved_teacher: MovedTeacher | None = None
    recorded_loras: RecordedLoras | None = None
    recorded_guidance: float | None = None

    @property
    def short_name(self) -> str:
        """The model's name in tables and for folders of results. A checkpoint is called RUN-step-N."""
        if self.checkpoint:
            return f"{run_of_checkpoint(self.checkpoint).resolve().name}-{self.checkpoint.stem}"
        return Path(self.name).name

    @property
    def folder(self) -> Path:
        return self.files.path

    @property
    def pin(self) -> str:
        """For a model on the hub, owner/name@commit; otherwise empty."""
        return self.snapshot.pin if self.snapshot else ""

    @property
    def takes_prompts(self) -> bool:
        return self.kind in (PIPELINE, FUNCTION)

    @property
    def without_alias(self) -> ModelSource:
        """The model that has the files: the base of an alias, or else this model itself."""
        return self.alias_of or self

    @property
    def is_sampled_as_student(self) -> bool:
        """Whether it is a student with fixed steps. A student that serves as the teacher of another student is not."""
        return bool(self.student and not self.teacher_of)

    @cached_property
    def base(self) -> ModelSource:
        """The model that a LoRA student was trained on, at the same commit. Raises UserError if it is gone."""
        assert self.student
        assert self.student.lora
        if self.spec in self.needed_by:
            raise UserError(f"{self.folder / STUDENT_FILE} is damaged: the student is its own base")
        base = find_teacher(self.place_of_base, self.student.teacher, self.name, self.moved_teacher)
        return replace(base, needed_by=(*self.needed_by, self.spec))

    @property
    def place_of_base(self) -> str:
        """The name that finds a LoRA student's base, which is usually the name in its student.json.

        An export has only the name of a local base's folder. And a student.json can be out of date: if the base has
        moved from /old to /new and the run was resumed with `--teacher /new`, only the run records /new. So each likely
        place is tried, and the first with the right weights wins.
        """
        assert self.student
        assert self.student.lora
        teacher = self.student.teacher
        recorded = relocated(self.student.lora.base, self.folder)
        other_places = []
        for place in teacher_places_in_run(self.folder.parent):  # a hub id or a path
            if recorded not in (hub.split(place)[0], os.path.realpath(place)):
                other_places.append(place)
        is_only_a_name = not (os.path.isabs(recorded) or recorded in SHIPPED or teacher.get(PIN))
        if is_only_a_name:
            places = [*teacher_places_of_export(recorded, teacher, self.folder), recorded, *other_places]
        else:
            places = [recorded, *other_places] if other_places else []
        for name in places:
            if model := _local_model_with_weights(teacher, name):
                return model.name
        return recorded

    def may_have_weights(self, sha256: object) -> bool:
        """Return whether a pipeline's weights have this checksum.

        Returns True for weights that are not downloaded yet. They are checked later, if they are ever loaded.
        """
        model = self.without_alias
        return model.needs_download or model.downloaded().files.has_sha256(sha256)

    @cached_property
    def pipeline(self) -> ModelSource:
        """The model whose folder holds the networks, with all settings that apply merged into its `settings`.

        That is usually this model itself. For an alias or a LoRA student, it is the base.
        """
        if self.alias_of:
            model, overrides = self.alias_of.pipeline, self.teacher_settings
        elif self.student and self.student.lora:
            model, overrides = self.base.pipeline, recorded_overrides(self.student)
        elif self.teacher_settings:
            model, overrides = self, self.teacher_settings
        else:
            return self
        return replace(model, settings={**model.settings, **overrides})

    @property
    def makes_only_images(self) -> bool:
        """Whether its pipeline makes images from prompts, and cannot make clips."""
        name = self.files.class_name
        for model in PUBLISHED.values():
            if model.blueprint.pipeline == name:
                return model.settings.frames == 1
        if not name or not self.takes_prompts:
            return False
        diffusers_class = pipeline_class(name)
        return diffusers_class is not None and length_argument(diffusers_class) is None

    @property
    def predicts_noise(self) -> bool:
        """Whether its pipeline is a variance-preserving model, such as Stable Diffusion, and not a flow."""
        if self.folder.is_file():  # a checkpoint in a single file is always Stable Diffusion
            return True
        _, scheduler = self.files.parts.get("scheduler", ("", ""))
        return is_variance_preserving(scheduler, self.files.config(SCHEDULER_CONFIG))

    @property
    def is_distilled(self) -> bool:
        """Whether it needs few steps already: it is a student of pdmd, or its name or model_index.json says so."""
        model = self.without_alias
        return bool(model.student or self.ignores_guidance) or needs_few_steps(model.name)

    @property
    def ignores_guidance(self) -> bool:
        """Whether its model_index.json turns CFG off in its pipeline, as that of FLUX.2-klein does."""
        return bool(self.files.index.get("is_distilled"))

    @cached_property
    def blueprint(self) -> Blueprint:
        """The architecture of a pipeline with one transformer and one text encoder. Raises UserError for any other."""
        if self.planned:
            return self.planned
        files = self.files
        for part in "text_encoder", "transformer", "vae":
            if part not in files.parts:
                raise UserError(f"{self.name} has no {part} in its {INDEX}")
        transformer, vae, scheduler, encoder = (read_table(files.path / name) for name in BLUEPRINT_FILES)
        for part, config in ("transformer", transformer), ("vae", vae), ("text_encoder", encoder):
            config["_class_name"] = files.parts[part][1]  # as in diffusers, whatever class the configuration names
        return Blueprint(files.class_name, files.options, transformer, vae, scheduler, encoder)

    @property
    def published(self) -> str | None:
        """The key in PUBLISHED of the model with the same architecture; None if there is no such model.

        That entry has the makers' default settings. A fine-tune or a copy of a published model gets the same key.
        """
        for name, model in PUBLISHED.items():
            if model.blueprint.pipeline == self.files.class_name and self.blueprint.same_model(model.blueprint):
                return name
        return None

    @property
    def outline(self) -> Outline | None:
        """What the model generates; None if that is known only once the model is loaded."""
        name = self.short_name
        if self.kind == MODULE:
            return None
        if not self.takes_prompts:
            return Outline(name, domain=self.kind, frames=1, first_frames=False)
        settings = self.pipeline.settings
        if "domain" not in settings or "frames" not in settings:
            return None
        takes_image = settings.get("image")
        if takes_image is None:
            takes_image = bool(TAKES_IMAGE.search(self.pipeline.files.class_name))
        return Outline(name, settings["domain"], settings["frames"], takes_image)

    def with_options(self, origin: str = Origin.OPTIONS, **options: Any) -> ModelSource:
        """Return the model with further sampling options, which take precedence over the earlier ones.

        `origin` tells the user where the options come from. Options that are None are ignored. Raises UserError if a
        LoRA file is missing.
        """
        for name in options.get("lora") or ():
            check_lora(name)
        stated = {key: value for key, value in options.items() if value is not None}
        return replace(self, sampling=self.sampling | stated_by(origin, stated)) if stated else self

    def with_teacher_settings(self, settings: Mapping[str, Any]) -> ModelSource:
        """Return the model with further keys of a pdmd.json, which replace its settings for training and sampling."""
        return replace(self, teacher_settings={**self.teacher_settings, **settings})

    def without_options(self) -> ModelSource:
        """Return the model without the settings that only sampling follows."""
        return replace(self, sampling=SamplingSettings())

    @property
    def options(self) -> dict[str, Any]:
        """The settings that only sampling follows, such as --steps and a scheduler."""
        return self.sampling.values

    @property
    def loras(self) -> list[str]:
        return list(self.sampling.lora)

    def from_image(self) -> ModelSource:
        """Return Wan2.2 TI2V-5B as a model that starts from an image. Any other model stays the same."""
        return replace(self, files=ti2v.from_image(self.files), alias_of=self.alias_of and self.alias_of.from_image())

    def as_recorded(self, recorded: Mapping[str, Any]) -> ModelSource:
        """Return a teacher as a run or a student has `recorded` it. Only TI2V-5B changes, if it took an image."""
        return self.from_image() if ti2v.took_image(recorded) else self

    @property
    def user_settings(self) -> dict[str, Any]:
        """The keys of the pdmd.json files that count as the user's choice.

        With LoRAs, these are only the keys of the user's file. The settings in a base's own folder are meant for that
        base, and not for a LoRA on it.
        """
        return dict(self.teacher_settings if self.loras else self.pipeline.settings)

    def user_states(self, key: str) -> bool:
        """Return whether the `user_settings` have a key.

        An argument in `call` counts too, and timesteps count as stating the steps.
        """
        settings = self.user_settings
        in_call = any(name in (settings.get("call") or {}) for name in IN_CALL.get(key, ()))
        return key in settings or in_call or (key == "steps" and bool(self.options.get("timesteps")))

    def unpacked(self) -> ModelSource:
        """Return the model as a folder. A single-file checkpoint is converted to diffusers' layout once, and cached."""
        if not self.folder.is_file():
            return self
        return replace(self, files=PipelineFolder.read(single_file.converted(self.folder)))

    @property
    def large_files(self) -> list[str]:
        """The files that `downloaded` fetches, which are usually the weights.

        A student on the hub needs all of its files, because its checksums cover them all.
        """
        if self.snapshot and self.student:
            return list(self.snapshot.files)
        return self.files.unet_weights if self.kind == UNCONDITIONAL else self.files.weights

    @property
    def needs_download(self) -> bool:
        """Whether some of the model's large files are still to be fetched from the hub."""
        if self.planned:  # it has no files, so look for the published model in the hub's cache
            cached = hub.in_cache(ti2v.HUB_ID if self.spec == ti2v.FROM_IMAGE else HUB_IDS.get(self.spec, self.spec))
            if cached is None:
                return True
            files = PipelineFolder.read(cached.folder, cached.files)
            return not files.index or bool(files.lacking(weights=True))
        return bool(self.snapshot) and not all((self.folder / file).is_file() for file in self.large_files)

    def downloaded(self) -> ModelSource:
        """Return the model with its weights on the disk. The work is done only once.

        Raises UserError if the weights cannot be downloaded, or if a student's files differ from their checksums.
        """
        return self._downloaded

    @cached_property
    def _downloaded(self) -> ModelSource:
        if self.snapshot and self.snapshot.failure:  # the hub cannot be used, so the cache must have everything
            missing = self._missing_files()
            if missing:
                raise hub.HubError(f"the cache lacks {missing[0]} of {self.name}, and pdmd {self.snapshot.failure}")
        if self.snapshot:
            is_unchecked = self.needs_download
            self.snapshot.download(self.large_files)
            self.snapshot.keep_for_offline_use()
            if is_unchecked:
                check_weights(self.files, self.large_files)
        refuse_pointers(self.folder / file for file in self.large_files)  # a clone without Git LFS has only pointers
        if self.student:
            check_student(self.folder)
        return self.unpacked()

    def _missing_files(self) -> list[str]:
        """Return what the model needs and its folder lacks, as file names or as words such as "the weights"."""
        if self.student and SUMS in self.files.names:
            return [file for file in listed_in(self.folder / SUMS) if not (self.folder / file).is_file()]
        if self.student and self.student.lora:
            return [file for file in self.student.lora.files if file not in self.files.names]
        if self.kind == UNCONDITIONAL:
            return [] if self.files.has_all(self.files.unet_weights) else ["the weights"]
        return [] if self.files.is_modular else self.files.lacking(weights=True)


@dataclass(frozen=True)
class Outline:
    """What a model generates, as far as that is known without loading it.

    name          the model's short name
    domain        the kind of prompts that it understands, such as "open" or "sprites"
    frames        the number of frames in a sample, which is 1 for images
    first_frames  whether each prompt needs an image: the first frame of a clip, or the image to edit
    """

    name: str
    domain: str
    frames: int
    first_frames: bool


@dataclass(frozen=True)
class MovedTeacher:
    """A student's teacher in the new place that the user has named with --teacher.

    `has_weights` takes the checksum that a student or a run has recorded of its teacher, and returns whether the model
    in `source` has that checksum.
    """

    source: ModelSource
    has_weights: Callable[[object], bool]


def other_checksums_of(model: object) -> dict[str, str]:
    """Return `PipelineFolder.other_checksums` for a loaded teacher or model; empty if it is not a pipeline."""
    source = getattr(getattr(model, "teacher", model), "source", None)
    if isinstance(source, ModelSource) and source.kind == PIPELINE:
        return source.pipeline.files.other_checksums
    return {}


# Aliases


def read_alias(name: str) -> tuple[str, dict[str, Any]] | None:
    """Return the name of an alias's base, and the other keys of its pdmd.json. Returns None if `name` is no alias.

    The base is a hub id, a built-in teacher, or a path relative to the alias's folder.

    One kind of alias has no folder: the hub id of a public LoRA that pdmd knows. A LoRA cannot run alone, so its id is
    read as if it were a pdmd.json with {"base": the LoRA's base, "lora": the LoRA's files}.

    Raises UserError if the base is missing.
    """
    folder = Path(name)
    public_lora = None if folder.exists() else lora_by_hub_id(name)
    if public_lora:
        return public_lora.base, {"lora": public_lora.loras}
    holds_model = any((folder / file).exists() for file in (INDEX, MODULAR_INDEX, STUDENT_FILE))
    if name in EMBEDDED or holds_model or not (folder / SETTINGS_FILE).is_file():
        return None
    overrides = read_overrides(folder)
    base = overrides.pop("base", None)
    if not base:
        raise UserError(
            f'{folder} has no model_index.json, so its {SETTINGS_FILE} must name a model: {{"base": "owner/name"}}'
        )
    if base not in SHIPPED and (folder / with_home(base)).exists():
        return str(folder / with_home(base)), overrides
    if base == ti2v.FROM_IMAGE:  # pdmd's name for Wan2.2 TI2V-5B when it starts from an image
        return ti2v.HUB_ID, overrides | {"image": True}
    base = HUB_IDS.get(base, base)
    if base not in SHIPPED and not HUB_ID.fullmatch(base):
        raise UserError(f"{folder / SETTINGS_FILE}: its base {base} is neither a hub id nor a path from {folder}")
    if public_lora := lora_by_hub_id(base):  # take that LoRA's base, and apply the LoRA first
        return public_lora.base, overrides | {"lora": [*public_lora.loras, *overrides.get("lora", ())]}
    return base, overrides


def _alias(base: ModelSource, name: str, keys: Mapping[str, Any]) -> ModelSource:
    """Return the alias `name`, which is the model `base` with these keys of a pdmd.json.

    The hub id of a public LoRA is an alias too (see `read_alias`). Messages then call its settings official.
    """
    overrides, sampling = split_keys(keys)  # the keys for both training and sampling, and those for sampling only
    if overrides.get("image") and ti2v.is_ti2v(base.files):  # Wan2.2 TI2V-5B then needs its image-to-video pipeline
        base, overrides = base.from_image(), ti2v.other_settings(overrides)
    alias = replace(base, name=name, student=None, alias_of=base).with_teacher_settings(overrides)
    is_public_lora = not Path(name).exists()  # every other alias is a folder
    origin = Origin.OFFICIAL if is_public_lora else Origin.YOUR_FILE
    return alias.with_options(origin, **sampling)


# The other kinds of names


def _find(name: str, pin: str) -> ModelSource:
    """Resolve a name that is not an alias."""
    path = Path(name)
    if name == MIXTURE:
        return ModelSource(name, name, MIXTURE, PipelineFolder(path, (), {}))
    if name in SHIPPED:
        return _source_in_folder(name, name, PipelineFolder.read(SHIPPED[name]))
    if is_built_in(name):
        return _built_in_module(name)
    if names_checkpoint(name):
        checkpoint = quote(str(newest_checkpoint(path)))
        raise UserError(
            f"{name} is not a finished student; to train it further, name its teacher and add --set "
            f"start_from={quote(name)}; for other uses, export it: pdmd export {checkpoint} DIR"
        )
    if not path.exists():
        return _find_on_hub(name, pin)
    if path.is_file():
        return _find_single_file(name)
    return _find_folder(name)


def _find_on_hub(name: str, pin: str) -> ModelSource:
    if name == ti2v.FROM_IMAGE:
        return replace(_find_on_hub(ti2v.HUB_ID, pin), name=name).from_image()
    hub_id = full_name(name)
    _require_for_hub_id(hub_id)
    snapshot, files = small_files(hub_id, pin)
    return replace(_source_in_folder(name, snapshot.repository, files), snapshot=snapshot)


def _find_single_file(name: str) -> ModelSource:
    """Resolve a Stable Diffusion checkpoint. The source's `folder` is the file itself, until it is `unpacked`."""
    path = Path(name)
    require("diffusers", name)
    checkpoint = single_file.read_checkpoint(path)
    files = PipelineFolder(path, (), {"_class_name": checkpoint.architecture.pipeline})
    return ModelSource(name, str(path.resolve()), PIPELINE, files, settings=checkpoint.settings)


def _find_folder(name: str) -> ModelSource:
    """Resolve the folder of a model, or the folder of a finished run, which stands for the run's student."""
    folder = model_folder(Path(name))
    try:
        return _source_in_folder(name, str(folder.resolve()), PipelineFolder.read(folder))
    except UserError:
        if (folder / INDEX).is_file() and (folder / STUDENT_FILE).is_file():
            # The folder holds a student. These two calls may raise a better error, which names the damaged file.
            read_student(folder)
            check_student(folder)
        raise


def _built_in_module(name: str) -> ModelSource:
    """Return the source of a built-in teacher that is a module. Its name is also the domain of its prompts."""
    from pdmd.domains import domain_of  # loads numpy

    module = domain_of(name).module()
    assert module
    return replace(of_module(module), settings={"domain": name})


def _check_folder(model: ModelSource, recorded_sha256: object) -> None:
    """Raise UserError if a pipeline's folder is damaged. A built-in teacher is checked by its checksums instead."""
    files = model.files
    if not files.index or model.name in SHIPPED:
        return
    check_parts(model.name, files)
    try:
        # Of a model on the hub, only the files that pdmd downloads count, whatever else is in the cache.
        check_weights(files, model.large_files if model.snapshot else files.names)
    except UserError:
        # If a run or a student has recorded these very weights, it is clear which are meant. Its checksum may even
        # cover both of two sets, so that removing one would cost it its teacher.
        if not (recorded_sha256 and files.sha256 == recorded_sha256):
            raise


def _require_libraries(source: ModelSource) -> None:
    """Raise LibraryError if a library that the model needs is missing or too old."""
    require("diffusers" if source.kind in (PIPELINE, UNCONDITIONAL) else "models", source.name)
    _require_pipeline(source.files.class_name, source.name)


def _require_pipeline(class_name: str, model: str) -> None:
    """Raise LibraryError if this class of pipeline has requirements of its own in FEATURES, and they are not met."""
    if class_name in FEATURES:
        require(class_name, model)


def _require_for_hub_id(name: str) -> None:
    """Raise LibraryError if the hub id alone shows that a library is missing or too old, before any download."""
    require("diffusers", name)
    for key, hub_id in HUB_IDS.items():
        if hub_id == hub.split(name)[0]:
            _require_pipeline(PUBLISHED[key].blueprint.pipeline, name)


def _source_in_folder(name: str, spec: str, files: PipelineFolder) -> ModelSource:
    """Return the model in a folder whose small files are on the disk, with its student.json and pdmd.json read."""
    student = read_student(files.path) if STUDENT_FILE in files.names else None
    kind = _kind_of(files, student)
    takes_settings = kind == PIPELINE and (files.index or student)
    settings, sampling = split_keys(read_overrides(files.path) if takes_settings else {})
    if "base" in settings:
        raise UserError(f"{name} is a model itself, so its {SETTINGS_FILE} cannot name a base; remove that key")
    if settings.get("image") and ti2v.is_ti2v(files):
        files, settings = ti2v.from_image(files), ti2v.other_settings(settings)
    if student and student.lora:
        student = _with_stated_size(student, settings)
    return ModelSource(name, spec, kind, files, student, settings, sampling=stated_by(Origin.OWN_FILE, sampling))


def _with_stated_size(student: StudentFile, settings: Mapping[str, Any]) -> StudentFile:
    """Return a LoRA student with the size that the pdmd.json in its folder states."""
    size = {key: value for key, value in settings.items() if key in SIZE_KEYS}
    if not size:
        return student
    return replace(student, teacher={**student.teacher, "settings": {**recorded_overrides(student), **size}})


def _kind_of(files: PipelineFolder, student: StudentFile | None) -> str:
    """Return the kind of the model in a folder. A student has the kind of its teacher."""
    if student and student.teacher.get("kind") == MIXTURE:
        return MIXTURE
    if student and student.teacher.get("family") == MODULE:
        return MODULE
    if student:
        is_unet = student.teacher.get("family") == "ddpm"
    elif files.index:
        is_unet = files.class_name in UNET_PIPELINES
    else:  # diffusers' training script leaves a U-Net without its pipeline, in checkpoint-500 and its unet_ema
        is_unet = any(
            files.config(f"{folder}config.json").get("_class_name") == "UNet2DModel" for folder in ("", "unet/")
        )
    return UNCONDITIONAL if is_unet else PIPELINE
