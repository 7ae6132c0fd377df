"""A pipeline's folder, here or on the hub, before anything in it is loaded: its class, parts and configuration, and the
hash of its weights."""

from __future__ import annotations

import hashlib
import re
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
from pdmd.io.checksums import known_sha256
from pdmd.io.files import parse_json, refuse_pointers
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
    HfHubHTTPError: "cannot be had from the hub: it answered with an error",
}
#: The small files of a student, which say what it makes.
SMALL = ["*.json", "*/config.json"]
#: Libraries that parts of a pipeline may come from. diffusers itself imports any module that model_index.json names.
LIBRARIES = ("diffusers", "transformers")
#: A student's experts that the stock pipeline has no place for.
EXPERT = re.compile(r"transformer_2|expert_\d+")
#: Weights in another precision, as in model.fp16.safetensors or model.fp16-00001-of-00002.safetensors.
VARIANT = re.compile(r"[^.]+\.([^.]+?)(-\d+-of-\d+)?\.safetensors")
#: The configurations that a Blueprint has, in its order.
PARTS = ("transformer/config.json", "vae/config.json", "scheduler/scheduler_config.json", "text_encoder/config.json")


def refusal(spec: str, error: Exception) -> UserError:
    """What to tell the user about one of HUB_ERRORS."""
    if status := _answered(error):
        reason = ": it has no such model, or no model_index.json in it" if status == 404 else ""
        return UserError(f"{spec} is no folder here, and the hub answered {status}{reason}")
    message = next(text for kind, text in HUB_ERRORS.items() if isinstance(error, kind))
    return UserError(f"{spec} {message.format(spec)}")


def _answered(error: Exception) -> int | None:
    """The status with which a server answered that sends none of the hub's own headers, as mirrors and proxies do."""
    response = getattr(error.__cause__, "response", None)
    return response.status_code if response is not None and isinstance(error, LocalEntryNotFoundError) else None


def find_student(spec: str) -> Path | None:
    """The folder of a student on the hub, with its small files. None for a model that is not a student, and offline for
    one whose cached files do not include a student.json. Raises UserError if the hub does not say."""
    try:
        huggingface_hub.hf_hub_download(spec, STUDENT_FILE)
    except tuple(HUB_ERRORS) as error:
        absent = isinstance(error, EntryNotFoundError) and not isinstance(error, LocalEntryNotFoundError)
        cached = huggingface_hub.try_to_load_from_cache(spec, "model_index.json")
        if absent or _answered(error) == 404 or isinstance(cached, str):
            return None
        raise refusal(spec, error) from None
    return fetch(spec, SMALL)


def fetch(spec: str, patterns: list[str] | None = None) -> Path:
    """The folder of a model on the hub, fetched whole, or only its files that match `patterns`."""
    try:
        return Path(huggingface_hub.snapshot_download(spec, allow_patterns=patterns))
    except tuple(HUB_ERRORS) as error:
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
    try:
        return Path(huggingface_hub.hf_hub_download(str(spec), "model_index.json"))
    except tuple(HUB_ERRORS) as error:
        raise refusal(str(spec), error) from None


def class_name(index: Path) -> str:
    try:
        return str(parse_json(index.read_bytes())["_class_name"])
    except (OSError, ValueError, KeyError, TypeError):
        raise UserError(f"{index} is damaged: it names no pipeline class") from None


def part_names(index: Path) -> list[str]:
    """The parts of the pipeline, each a folder of its own. Raises UserError if model_index.json names a class outside
    LIBRARIES, because loading it would run foreign code."""
    parts = {name: named for name, named in parse_json(index.read_bytes()).items() if isinstance(named, list)}
    for part, named in parts.items():
        if len(named) != 2 or named[0] not in (None, *LIBRARIES):
            raise UserError(f"{index}: its {part} is not a class of {' or '.join(LIBRARIES)}")
    return [part for part, named in parts.items() if named[0]]


def variant(*folders: Path) -> str | None:
    """What libraries have to be asked for, such as "fp16", if one of these folders has no weights without a variant."""
    for folder in folders:
        names = [VARIANT.fullmatch(file.name) for file in sorted(folder.glob("*.safetensors"))]
        if names and names[0] and all(names):
            return names[0][1]
    return None


def folder_sha256(folder: Path) -> str:
    """One hash over the weights in a folder. Of a pipeline, only its parts count: repositories such as FLUX.2-klein's
    hold the same weights once more as a single file, which is not always downloaded."""
    index, files = folder / "model_index.json", _weights(folder)
    if index.is_file():
        parts = part_names(index)
        files = [file for file in files if file.parent.name in parts or EXPERT.fullmatch(file.parent.name)]
    return _sha256_of(folder, files)


def has_sha256(folder: Path, stated: object) -> bool:
    """Whether a folder's hash is the one that a file states. In earlier versions all files counted."""
    return stated in (folder_sha256(folder), _sha256_of(folder, _weights(folder)))


def _weights(folder: Path) -> list[Path]:
    return sorted([*folder.glob("*.safetensors"), *folder.glob("*/*.safetensors")])


def _sha256_of(folder: Path, files: list[Path]) -> str:
    digest = hashlib.sha256()
    for file in files:
        digest.update(str(file.relative_to(folder)).encode() + bytes.fromhex(known_sha256(file)))
    return digest.hexdigest()


def read_blueprint(spec: str) -> Blueprint:
    """The blueprint of a published size, a folder or a hub id. Of the hub only small files are fetched. Raises
    UserError if they cannot be read."""
    if spec in PUBLISHED:
        return PUBLISHED[spec].blueprint
    index = find_index(spec)
    try:
        about = parse_json(index.read_bytes())
        folder = Path(spec) if Path(spec).exists() else fetch(spec, list(PARTS))
        parts = (parse_json((folder / name).read_bytes()) for name in PARTS)
        options = {name: value for name, value in about.items() if name[0] != "_" and not isinstance(value, list)}
        configs = list(map(dict, parts))
        configs[-1]["_class_name"] = about["text_encoder"][1]
        return Blueprint(str(about["_class_name"]), options, *configs)
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        raise UserError(f"cannot read the configuration of {spec}: {first_line(error)}") from None


def settings_folder(spec: str) -> Path:
    """The folder with the pdmd.json of a published size, a folder or a hub id, if it has one. From the hub it is
    fetched. Raises UserError if the hub does not answer."""
    if spec in PUBLISHED or Path(spec).exists():
        return Path(spec)
    return fetch(spec, [SETTINGS_FILE])
