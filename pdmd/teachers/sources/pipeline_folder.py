"""Inspects a pipeline's folder, locally or on the hub, without loading it: its class, parts, configuration and hash."""

from __future__ import annotations

import hashlib
import re
from importlib.util import find_spec
from pathlib import Path

import huggingface_hub
from huggingface_hub.errors import (
    EntryNotFoundError,
    GatedRepoError,
    HfHubHTTPError,
    HFValidationError,
    LocalEntryNotFoundError,
    RepositoryNotFoundError,
)

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.files import cache_folder, parse_json, refuse_pointers
from pdmd.teachers.sources.model_files import SETTINGS_FILE, STUDENT_FILE
from pdmd.teachers.sources.published import PUBLISHED, Blueprint

#: The hub's errors as one line each, the most specific first.
HUB_ERRORS: dict[type[Exception], str] = {
    GatedRepoError: "is gated: accept its terms at https://huggingface.co/{0}, then log in with: hf auth login",
    RepositoryNotFoundError: "is no folder here and no public model on the hub; for a private one: hf auth login",
    LocalEntryNotFoundError: "is no folder here, not in the cache, and the hub cannot be reached",
    EntryNotFoundError: "has no model_index.json, so it is not a diffusers model "
    "(Wan's are named ...-Diffusers on the hub; a LoRA goes into --set teacher_lora=FILE)",
    HFValidationError: "is no folder here and no valid hub id (owner/name)",
    HfHubHTTPError: "cannot be downloaded from the hub: it answered with an error",
}
#: The small files of a student, which describe it.
STUDENT_FILES = ["*.json", "*/config.json"]
#: The files of a pipeline that are not weights.
SMALL_FILES = ["*.json", "*/*.json", "*/*.txt", "*/*.model", "*/*.jinja"]
#: The cache of checkpoints that were converted from a single file, each in a folder with that file's checksum as name.
CONVERTED = "converted"
#: Libraries that parts of a pipeline may come from. diffusers itself imports any module that model_index.json names.
LIBRARIES = ("diffusers", "transformers")
#: The folders of a student's experts that the stock pipeline may have no slot for.
EXPERT = re.compile(r"transformer_2|expert_\d+")
#: Weights in another precision, as in model.fp16.safetensors or model.fp16-00001-of-00002.safetensors.
VARIANT = re.compile(r"[^.]+\.([^.]+?)(-\d+-of-\d+)?\.safetensors")
#: The list of such weights' shards, as in model.safetensors.index.fp16.json or model.safetensors.fp16.index.json.
VARIANT_INDEX = re.compile(r"[^.]+\.safetensors(?:\.index)?\.(?!index)([^.]+)(?:\.index)?\.json")
#: The configuration files of a Blueprint, in the order of its fields.
PARTS = ("transformer/config.json", "vae/config.json", "scheduler/scheduler_config.json", "text_encoder/config.json")


def refusal(spec: str, error: Exception) -> UserError:
    """The one-line UserError for an exception in HUB_ERRORS."""
    if status := _proxy_status(error):
        reason = ": it has no such model, or no model_index.json in it" if status == 404 else ""
        return UserError(f"{spec} is no folder here, and the hub answered {status}{reason}")
    message = next(text for kind, text in HUB_ERRORS.items() if isinstance(error, kind))
    return UserError(f"{spec} {message.format(spec)}")


def _proxy_status(error: Exception) -> int | None:
    """The HTTP status of a reply without the hub's own headers, as from a mirror or proxy; None for other errors."""
    response = getattr(error.__cause__, "response", None)
    return response.status_code if response is not None and isinstance(error, LocalEntryNotFoundError) else None


def find_student(spec: str) -> Path | None:
    """Download the small files of a student on the hub, and return their folder.

    Returns None if the model is not a student, or if it is cached without a student.json and the hub is offline. Raises
    UserError if the hub gives no usable answer.
    """
    try:
        huggingface_hub.hf_hub_download(spec, STUDENT_FILE)
    except tuple(HUB_ERRORS) as error:
        absent = isinstance(error, EntryNotFoundError) and not isinstance(error, LocalEntryNotFoundError)
        if cached := _cached(spec, STUDENT_FILE):
            return cached.parent
        if absent or _proxy_status(error) == 404 or _cached(spec, "model_index.json"):
            return None
        raise refusal(spec, error) from None
    return fetch(spec, STUDENT_FILES)


def fetch(spec: str, patterns: list[str] | None = None) -> Path:
    """Download a model from the hub, or only the files that match `patterns`, and return its folder."""
    try:
        return Path(huggingface_hub.snapshot_download(spec, allow_patterns=patterns))
    except tuple(HUB_ERRORS) as error:
        if folder := cached_folder(spec):
            return folder
        raise refusal(spec, error) from None


def find_index(spec: str | Path) -> Path:
    """The model_index.json of a folder or a hub id. It is fetched first, to refuse a wrong model before gigabytes
    arrive."""
    folder = Path(spec)
    if folder.exists():
        if not (folder / "model_index.json").is_file():
            raise UserError(f"{folder} {HUB_ERRORS[EntryNotFoundError]}")
        refuse_pointers(_weights(folder))
        return folder / "model_index.json"
    return fetch_file(str(spec), "model_index.json")


def fetch_file(spec: str, name: str) -> Path:
    """Download one file of a model on the hub."""
    try:
        return Path(huggingface_hub.hf_hub_download(spec, name))
    except tuple(HUB_ERRORS) as error:
        if cached := _cached(spec, name):
            return cached
        raise refusal(spec, error) from None


def cached_folder(spec: str) -> Path | None:
    """The folder of a model in the hub's cache, which serves whenever the hub gives no usable answer. It may lack
    files: loading the model then says which."""
    cached = _cached(spec, "model_index.json") or _cached(spec, STUDENT_FILE)
    return cached and cached.parent


def _cached(spec: str, name: str) -> Path | None:
    """A model's file in the hub's cache; None if it is not there."""
    try:
        file = huggingface_hub.try_to_load_from_cache(spec, name)
    except HFValidationError:
        return None
    return Path(file) if isinstance(file, str) else None


def class_name(index: Path) -> str:
    try:
        return str(parse_json(index.read_bytes())["_class_name"])
    except (OSError, ValueError, KeyError, TypeError):
        raise UserError(f"{index} is damaged: it names no pipeline class") from None


def part_names(index: Path) -> list[str]:
    """The parts of the pipeline, each a folder of its own. Raises UserError if model_index.json names a class outside
    LIBRARIES, because loading it would run foreign code."""
    parts = {name: entry for name, entry in parse_json(index.read_bytes()).items() if isinstance(entry, list)}
    for part, entry in parts.items():
        if len(entry) != 2 or not (entry[0] in (None, *LIBRARIES) or _is_pipeline_module(entry[0])):
            raise UserError(f"{index}: its {part} is not a class of {' or '.join(LIBRARIES)}")
    return [part for part, entry in parts.items() if entry[0]]


def _is_pipeline_module(name: object) -> bool:
    """Whether a name is that of a package in diffusers.pipelines, as the library of Stable Diffusion's safety checker
    is. diffusers looks there first."""
    spec = find_spec("diffusers")
    assert spec
    assert spec.origin
    is_word = isinstance(name, str) and re.fullmatch(r"[a-z][a-z0-9_]{0,60}", name)
    return bool(is_word) and (Path(spec.origin).parent / "pipelines" / str(name) / "__init__.py").is_file()


def variant(*folders: Path, suffix: str = ".safetensors") -> str | None:
    """The weight variant to load, such as "fp16", if one of these folders has only variant weights; else None."""
    for folder in folders:
        names = [VARIANT.fullmatch(f"{file.stem}.safetensors") for file in sorted(folder.glob(f"*{suffix}"))]
        if names and names[0] and all(names):
            return names[0][1]
    return None


def configuration_sha256(folder: Path) -> str:
    """One hash over the options in the configuration files of a pipeline's parts."""
    options = {}
    for file in sorted(folder.glob("*/*config.json")):
        content = parse_json(file.read_bytes(), allow_infinity=True)
        stated = {key: value for key, value in content.items() if not key.startswith("_") and "version" not in key}
        options[f"{file.parent.name}/{file.name}"] = stated
    return json_sha256(options, sort_keys=True)


def is_converted(folder: Path) -> bool:
    """Whether a folder is that of a checkpoint which was converted from a single file."""
    return folder.parent.name == CONVERTED and folder.parent == cache_folder(CONVERTED)


def folder_sha256(folder: Path) -> str:
    """One hash over the weights in a folder. Of a pipeline, only its parts count: repositories such as FLUX.2-klein's
    hold the same weights once more as a single file, which is not always downloaded. A converted checkpoint has the
    hash of its file, whichever version of diffusers converted it."""
    if is_converted(folder):
        return folder.name
    index, files = folder / "model_index.json", _weights(folder)
    if index.is_file():
        parts = part_names(index)
        files = [file for file in files if file.parent.name in parts or EXPERT.fullmatch(file.parent.name)]
    return _sha256_of(folder, files)


def has_sha256(folder: Path, stated: object) -> bool:
    """Whether `stated` is the folder's hash. The hash of earlier versions, over all weight files, is accepted too."""
    return stated in (folder_sha256(folder), _sha256_of(folder, _weights(folder)))


def _weights(folder: Path) -> list[Path]:
    return sorted([*folder.glob("*.safetensors"), *folder.glob("*/*.safetensors")])


def _sha256_of(folder: Path, files: list[Path]) -> str:
    digest = hashlib.sha256()
    for file in files:
        digest.update(str(file.relative_to(folder)).encode() + bytes.fromhex(cached_sha256(file)))
    return digest.hexdigest()


def read_blueprint(spec: str) -> Blueprint:
    """The blueprint of a published size, a folder or a hub id. Only small files are downloaded. Raises UserError if
    they cannot be read."""
    if spec in PUBLISHED:
        return PUBLISHED[spec].blueprint
    index = find_index(spec)
    try:
        model_index = parse_json(index.read_bytes())
        folder = Path(spec) if Path(spec).exists() else fetch(spec, list(PARTS))
        parts = (parse_json((folder / name).read_bytes(), allow_infinity=True) for name in PARTS)
        options = {name: value for name, value in model_index.items() if name[0] != "_" and not isinstance(value, list)}
        configs = list(map(dict, parts))
        configs[-1]["_class_name"] = model_index["text_encoder"][1]
        return Blueprint(str(model_index["_class_name"]), options, *configs)
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        raise UserError(f"cannot read the configuration of {spec}: {first_line(error)}") from None


def settings_folder(spec: str) -> Path:
    """The folder with the pdmd.json of a published size, a folder or a hub id, if it has one. From the hub it is
    fetched. Raises UserError if the hub does not answer."""
    if spec in PUBLISHED or Path(spec).exists():
        return Path(spec)
    return fetch(spec, [SETTINGS_FILE])
