"""Resolves a model's name into a `ModelSource`, and checks the model's folder. No weights are loaded.

A name may stand for:

- a built-in teacher, such as "sprites";
- a diffusers folder, a hub id (owner/name), or a Stable Diffusion checkpoint in a single file;
- the short name of a published model, such as "wan2.1-1.3b", which stands for its hub id;
- a student that pdmd has trained, or its finished run. The student's folder has a student.json;
- an alias: a folder with only a pdmd.json, such as {"base": "owner/name", "steps": 20};
- the user's Python code, as FILE.py:FUNCTION. Only `find_module` and `find_sampled` accept such a name.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.errors import MissingModuleError, OptionError, UserError, explained
from pdmd.flow_model import FlowModel
from pdmd.io.checksums import check_student
from pdmd.io.files import with_home
from pdmd.io.libraries.requirements import FEATURES, LibraryError, require
from pdmd.io.network import hub
from pdmd.io.network.hub import HUB_ID, INDEX, MODULAR_INDEX
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.io.user_code.python_file import function_in
from pdmd.teachers.interface import EMBEDDED, MIXTURE, MODULE, PIPELINE, UNCONDITIONAL
from pdmd.teachers.sources import single_file, ti2v
from pdmd.teachers.sources.built_in import BUILT_IN, BUILT_IN_MODULES, SHIPPED, is_built_in
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.folder_checks import check_parts, check_vocabulary_sizes, check_weights, check_whole
from pdmd.teachers.sources.lora_files import TRAINERS_LORA_FILE
from pdmd.teachers.sources.model_files import (
    PIN,
    SETTINGS_FILE,
    STUDENT_FILE,
    StudentFile,
    read_overrides,
    read_student,
    recorded_overrides,
)
from pdmd.teachers.sources.model_source import FUNCTION, SIZE_KEYS, ModelSource, MovedTeacher
from pdmd.teachers.sources.moved_files import relocated, teacher_places_in_run, teacher_places_of_export
from pdmd.teachers.sources.name_checks import check_name, check_sampled, full_name
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.public_students import lora_by_hub_id
from pdmd.teachers.sources.published import HUB_IDS, PUBLISHED
from pdmd.teachers.sources.run_layout import model_folder, names_checkpoint, newest_checkpoint
from pdmd.teachers.sources.sampling import Origin, split_keys, stated_by

#: The classes of pipelines that make images without a prompt, with a U-Net.
UNET_PIPELINES = ("DDPMPipeline", "DDIMPipeline")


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
    return with_teacher_at(replace(source, module=module or source.module), moved=None)


def find_sampled(name: str, dry_run: bool = False) -> ModelSource:
    """Resolve the name of a model to sample: any name that `find_model` takes, or FILE.py:FUNCTION.

    The function makes the samples. Such a name runs code, so it must come from the user, never from a model's files.
    A `dry_run` reads a published model's files only if they are on this machine, since they identify its samples.
    """
    check_sampled(name)
    if match := FUNCTION_NAME.fullmatch(name):
        require("models")
        return ModelSource(name, match[2], FUNCTION, PipelineFolder(Path(match[1]), (), {}))
    if not dry_run:
        return find_model(name)
    source = find_planned(name)
    model = source.without_alias
    has_files = model.planned and (Path(model.name).exists() or hub.in_cache(full_name(model.name)))
    return find_model(name) if has_files else source


def find_planned(name: str, pin: str = "", sha256: object = None) -> ModelSource:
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
        return find_model(name, pin, sha256=sha256)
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


# Folders, files and hub ids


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
    """Raise UserError if a model's folder is damaged. A built-in teacher is checked by its checksums instead.

    A model that a run or a student has recorded has served in training, so some faults cannot have done harm.
    """
    files = model.files
    if model.name in SHIPPED:
        return
    if model.folder.is_file() and not recorded_sha256:
        for what in single_file.read_checkpoint(model.folder).sampling.unfollowed:
            raise UserError(
                f"{model.name} states {what}, which pdmd cannot follow; state its schedule in a .yaml beside it, or "
                "give the model as a folder in diffusers' format"
            )
    if files.index:
        check_parts(model.name, files)
    try:
        check_whole(model.folder / file for file in model.large_files)
    except UserError:
        if model.student and not model.needs_download:
            check_student(model.folder)  # its error says how to get a student's file back
        raise
    if not files.index:
        return
    if not (recorded_sha256 or model.student):
        check_vocabulary_sizes(files)
    try:
        # Of a model on the hub, only the files that pdmd downloads count, whatever else is in the cache.
        check_weights(files, model.large_files if model.snapshot else files.names)
    except UserError:
        # If these very weights are recorded, it is clear which are meant. The checksum may even cover both of two
        # sets, so that removing one would cost a student its teacher.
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
    source = ModelSource(name, spec, kind, files, student, settings, sampling=stated_by(Origin.OWN_FILE, sampling))
    if files.index and kind == PIPELINE and not student and TRAINERS_LORA_FILE in files.names:
        return replace(source, lora_in_folder=files.path / TRAINERS_LORA_FILE)
    return source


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


# A student's teacher


def find_teacher(name: str, recorded: Mapping[str, Any], student: object, moved: MovedTeacher | None) -> ModelSource:
    """Resolve the teacher of a student or a run. `recorded` is what the student or the run has stored about it.

    The teacher is usually the model `name`, at the recorded commit. If the user has named a `moved` teacher that has
    the recorded checksum, that teacher is returned instead.

    Raises UserError if the teacher is not found. The message names the `student`, and says how to name a new place.
    """
    if moved and moved.has_weights(recorded.get("sha256")):
        return with_teacher_at(moved.source.as_recorded(recorded), moved)
    try:
        teacher = find_model(name, str(recorded.get(PIN, "")), sha256=recorded.get("sha256"))
        return with_teacher_at(teacher.as_recorded(recorded), moved)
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


def with_teacher_at(source: ModelSource, moved: MovedTeacher | None, needed_by: tuple[str, ...] = ()) -> ModelSource:
    """Return a model that, if it is a student, looks for its teacher in the `moved` place first, and then as recorded.

    `needed_by` has the `spec` of each LoRA student through which the model was reached as a base.
    """
    alias_of = source.alias_of and with_teacher_at(source.alias_of, moved, needed_by)
    source = replace(source, moved_teacher=moved, alias_of=alias_of)
    if source.student and source.student.lora:
        return replace(source, find_base=_BaseFinder(source, needed_by))
    return source


@dataclass
class _BaseFinder:
    """Finds the base of a LoRA student when it is first called. All copies of the student's source share the answer."""

    source: ModelSource
    needed_by: tuple[str, ...]
    base: ModelSource | None = None

    def __call__(self) -> ModelSource:
        source, moved = self.source, self.source.moved_teacher
        assert source.student
        if source.spec in self.needed_by:
            raise UserError(f"{source.folder / STUDENT_FILE} is damaged: the student is its own base")
        if self.base is None:
            teacher = find_teacher(place_of_base(source), source.student.teacher, source.name, moved)
            self.base = with_teacher_at(teacher, moved, (*self.needed_by, source.spec))
        return self.base


def place_of_base(source: ModelSource) -> str:
    """Return the name that finds a LoRA student's base, which is usually the name in its student.json.

    An export has only the name of a local base's folder. And a student.json can be out of date: if the base has moved
    from /old to /new and the run was resumed with `--teacher /new`, only the run records /new. So each likely place is
    tried, and the first with the right weights wins.
    """
    assert source.student
    assert source.student.lora
    teacher = source.student.teacher
    recorded = relocated(source.student.lora.base, source.folder)
    other_places = []
    for place in teacher_places_in_run(source.folder.parent):  # a hub id or a path
        if recorded not in (hub.split(place)[0], os.path.realpath(place)):
            other_places.append(place)
    is_only_a_name = not (os.path.isabs(recorded) or recorded in SHIPPED or teacher.get(PIN))
    if is_only_a_name:
        places = [*teacher_places_of_export(recorded, teacher, source.folder), recorded, *other_places]
    else:
        places = [recorded, *other_places] if other_places else []
    for name in places:
        if model := _local_model_with_weights(teacher, name):
            return model.name
    return recorded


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
