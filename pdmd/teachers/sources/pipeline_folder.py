"""Describes diffusers' files in a model's folder: the pipeline's parts, the files to load, and their checksums.

A "part" is a component that model_index.json names, such as "vae". Its subfolder may hold the same weights several
times: in two formats, or in "variants" such as fp16. `PipelineFolder` chooses among them, so that pdmd downloads, loads
and hashes the same files.

Files are chosen by their names alone, so the choice is the same on the hub, in the hub's cache and in a copy.

The folder may hold a student with several "experts", networks that each take some of its steps. Runs and students
record the checksums, to notice later if their teacher has changed.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from importlib.util import find_spec
from pathlib import Path, PurePosixPath
from typing import Any

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import cached_sha256, json_sha256, sha256
from pdmd.io.files import cache_folder, parse_json
from pdmd.io.network.hub import INDEX, MODULAR_INDEX, shards_in
from pdmd.upgrade.identities import earlier_weights_sha256s

#: The cache of checkpoints that were converted from a single file, each in a folder with that file's checksum as name.
CONVERTED = "converted"
#: Libraries that parts of a pipeline may come from. diffusers itself imports any module that model_index.json names.
LIBRARIES = ("diffusers", "transformers")
#: The folders of a student's further experts, which model_index.json may not name as parts.
EXPERT = re.compile(r"transformer_2|expert_\d+")
#: A safety checker blackens what it flags, which would distort validation and benchmarks. So pdmd's own samples skip an
#: optional one. An exported pipeline keeps it.
SAFETY_CHECKER = "safety_checker"
#: The classes of parts that have no weights.
WEIGHTLESS = re.compile(r"Tokenizer|Processor|Extractor|Scheduler|Guidance")
#: The formats of weights that are loaded, the preferred one first.
WEIGHT_SUFFIXES = (".safetensors", ".bin")
#: Files of weights, and the lists of their shards, as in model.safetensors.index.json.
WEIGHTS = re.compile(r"\.(safetensors|bin)(\.(.+\.)?json)?$")
#: The beginning of the file names that diffusers and transformers load weights from.
#: A backup such as "model (copy).safetensors" does not match.
LOADED_NAME = re.compile(r"(diffusion_pytorch_model|pytorch_model|model)(-\d+-of-\d+)?\.")
#: The suffixes of configurations and vocabularies.
SMALL_SUFFIXES = (".json", ".txt", ".model", ".jinja")
#: The key under which runs and samples record `PipelineFolder.other_checksums`.
OTHER_FILES = "other_files"
#: This file says how a language model writes text, so a model that only encodes prompts does not need it.
GENERATION_CONFIG = "generation_config.json"


@dataclass(frozen=True)
class PipelineFolder:
    """A model's folder.

    path   where the folder is
    names  the relative paths of the files in the folder and in its direct subfolders. For a model on the hub, they
           include files that are not downloaded yet
    index  the content of its model_index.json, or else of the modular_model_index.json that diffusers' modular
           pipelines have instead; empty if it has neither
    """

    path: Path
    names: Sequence[str]
    index: Mapping[str, Any]

    @staticmethod
    def read(path: Path, names: Iterable[str] | None = None) -> PipelineFolder:
        """Return the folder at `path` with its index read. `names` are its files, by default those on the disk.

        Raises UserError if its model_index.json is damaged.
        """
        if names is None:
            files = [*path.glob("*"), *path.glob("*/*")]
            names = [file.relative_to(path).as_posix() for file in files if not file.is_dir()]
        names = tuple(sorted((name for name in names if name.count("/") < 2), key=PurePosixPath))
        index_file = next((name for name in (INDEX, MODULAR_INDEX) if name in names), None)
        index = read_table(path / index_file) if index_file else {}
        if index_file and not isinstance(index.get("_class_name"), str):
            raise UserError(f"{path / index_file} is damaged: it names no pipeline class")
        return PipelineFolder(path, names, index)

    # What the model is

    @property
    def class_name(self) -> str:
        """The class of its pipeline; empty if it has no model_index.json."""
        return str(self.index.get("_class_name", ""))

    @property
    def is_modular(self) -> bool:
        """Whether it holds only a modular pipeline."""
        return INDEX not in self.names and MODULAR_INDEX in self.names

    @cached_property
    def parts(self) -> dict[str, tuple[str, str]]:
        """The library and the class of each part, such as {"vae": ("diffusers", "AutoencoderKL")}.

        Raises UserError for a class outside LIBRARIES, because loading it would run foreign code.
        """
        parts = {}
        for part, entry in self.index.items():
            if not _is_part(entry):
                continue
            library, class_name = entry[:2]
            # A modular pipeline that was saved before this part was loaded names its class only in the third item.
            if library is None and len(entry) == 3 and _is_part(entry[2].get("type_hint")):
                library, class_name = entry[2]["type_hint"][:2]
            if library is None:  # the pipeline does without this part
                continue
            if library not in LIBRARIES and not _is_pipeline_module(library):
                raise UserError(f"{self.path / INDEX}: its {part} is not a class of {' or '.join(LIBRARIES)}")
            parts[part] = library, str(class_name)
        return parts

    @property
    def options(self) -> dict[str, Any]:
        """The entries of model_index.json that are no parts, such as boundary_ratio."""
        return {key: value for key, value in self.index.items() if not key.startswith("_") and not _is_part(value)}

    def config(self, name: str) -> dict[str, Any]:
        """Return the content of a configuration file, such as "vae/config.json"; empty if there is no such file."""
        return read_table(self.path / name) if name in self.names else {}

    @property
    def is_converted(self) -> bool:
        """Whether it is the folder of a checkpoint that was converted from a single file."""
        return self.path.parent.name == CONVERTED and self.path.parent == cache_folder(CONVERTED)

    # The files that are loaded

    def inside(self, folder: str) -> list[str]:
        """Return the files in a subfolder. The subfolder "" stands for the top of the model's folder."""
        return [name for name in self.names if name.rpartition("/")[0] == folder]

    @cached_property
    def variant(self) -> str | None:
        """The variant that diffusers is asked for, such as "fp16". It is None if all parts have plain weights.

        Otherwise it is the variant of the first part that has no plain weights.
        """
        for part in self.parts:
            weights = chosen_weights(self.inside(part))
            if weights and variant_of(weights[0]) and part != SAFETY_CHECKER:
                return variant_of(weights[0])
        return None

    def is_network(self, part: str) -> bool:
        """Return whether a part is a network, which needs weights. A tokenizer or a scheduler is not."""
        _, class_name = self.parts.get(part, ("", ""))
        return f"{part}/config.json" in self.names and not WEIGHTLESS.search(class_name)

    def weights_of(self, part: str) -> list[str]:
        """Return the files of weights that a part is loaded from.

        For most parts, the pipeline's `variant` is preferred. Encoders, the parts from transformers, are loaded
        separately, so they ignore it and prefer their plain weights.
        """
        is_encoder = part in self.parts and self.parts[part][0] == "transformers"
        return chosen_weights(self.inside(part), None if is_encoder else self.variant)

    def small_files_of(self, part: str) -> list[str]:
        """Return the files that a part needs besides weights: its configuration, or a vocabulary in any format."""
        files = [file for file in self.inside(part) if not WEIGHTS.search(file) and not file.endswith(".py")]
        if self.is_network(part):
            return [file for file in files if file.endswith(SMALL_SUFFIXES) and not file.endswith(GENERATION_CONFIG)]
        return files

    @cached_property
    def loaded_folders(self) -> list[str]:
        """The folders of its parts, and of a student's further experts."""
        folders = dict.fromkeys(name.rpartition("/")[0] for name in self.names)
        return [folder for folder in folders if folder in self.parts or EXPERT.fullmatch(folder)]

    @cached_property
    def weights(self) -> list[str]:
        """The files of weights that are loaded for all parts.

        Repositories often hold more: the same weights in other precisions and formats, or as a single file.

        For a folder without a pipeline, such as a LoRA student's, these are all of its safetensors.
        """
        if not self.index:
            return [name for name in self.names if name.endswith(".safetensors")]
        return [file for folder in self.loaded_folders for file in self.weights_of(folder)]

    @property
    def unet_weights(self) -> list[str]:
        """The files of weights of an unconditional U-Net.

        They are usually in `unet`, but early pipelines have them at the top. In a checkpoint of diffusers' training
        script, the EMA weights are preferred.
        """
        folders = ["unet"] if self.index else ["unet_ema", "unet"]
        for folder in folders:
            if files := self.inside(folder):
                return unet_weights(files)
        return unet_weights(self.inside(""))

    def lacking(self, weights: bool) -> list[str]:
        """Return the parts that have no files. A missing safety checker does not count.

        With `weights`, a network that lacks some of its weights is listed too, as "the weights of PART".
        """
        lacking = []
        for part in self.parts:
            if not self.inside(part):
                lacking.append(part)
            elif weights and self.is_network(part) and not self.has_all(self.weights_of(part)):
                lacking.append(f"the weights of {part}")
        return [what for what in lacking if not what.endswith(SAFETY_CHECKER)]

    def has_all(self, weights: Sequence[str]) -> bool:
        """Return whether these downloaded files are a network's complete weights: a whole file, or all shards."""
        for file in weights:
            is_list_of_shards = file.endswith(".json")
            if is_list_of_shards:
                return set(shards_in(self.path / file)) <= {PurePosixPath(name).name for name in weights}
        return any("-of-" not in file for file in weights)  # shards cannot be loaded without their list

    # Checksums

    @cached_property
    def sha256(self) -> str:
        """One hash over the weights that are loaded.

        A checkpoint that was converted from a single file has that file's hash, so that the hash does not depend on the
        version of diffusers that converted it.
        """
        if self.is_converted:
            return self.path.name  # the folder is named after that hash
        return self.sha256_of(file for file in self.weights if file.endswith(WEIGHT_SUFFIXES))

    def has_sha256(self, stated: object) -> bool:
        """Return whether `stated` is a hash of these weights."""
        return stated == self.sha256 or str(stated) in earlier_weights_sha256s(self)

    def sha256_of(self, files: Iterable[str]) -> str:
        digest = hashlib.sha256()
        for file in files:
            digest.update(str(Path(file)).encode() + bytes.fromhex(cached_sha256(self.path / file)))
        return digest.hexdigest()

    @cached_property
    def configuration_sha256(self) -> str:
        """One hash over the options in the configuration files that are loaded, and over their chat templates."""
        files = []
        for folder in self.loaded_folders:
            files += self.small_files_of(folder)
        options = self.options_sha256(files)
        templates = {file: sha256(self.path / file) for file in files if "/chat_template." in file}
        return json_sha256([options, templates], sort_keys=True) if templates else options

    @cached_property
    def other_checksums(self) -> dict[str, str]:
        """The checksums of the files that change a sample, and that the two hashes above leave out, by their names.

        These are the vocabularies, and the parts and options in model_index.json. They are recorded beside a model's
        identity and not in it, so that a stored run or sample without them is still recognised.
        """
        if self.is_converted or not self.index:  # the files of a converted checkpoint differ with diffusers' version
            return {}
        checksums = {INDEX: json_sha256([self.parts, self.options], sort_keys=True)}
        for part in self.parts:
            for file in [] if self.is_network(part) else self.small_files_of(part):
                if file.endswith(SMALL_SUFFIXES) and not file.endswith("config.json"):
                    checksums[file] = sha256(self.path / file)
        return checksums

    def options_sha256(self, files: Iterable[str]) -> str:
        """Return one hash over the configuration files among `files`, without their private keys and versions.

        It is empty for a converted checkpoint, whose files differ with the version of diffusers.
        """
        options = {}
        for file in files:
            if file.endswith("config.json"):
                entries = self.config(file).items()
                options[file] = {
                    key: value for key, value in entries if not key.startswith("_") and "version" not in key
                }
        return "" if self.is_converted else json_sha256(options, sort_keys=True)


def changed_files(recorded: object, checksums: Mapping[str, str]) -> list[str]:
    """Return the files whose `other_checksums` differ from the `recorded` ones. Without a record, none differs."""
    if not isinstance(recorded, dict):
        return []
    return sorted(file for file in {*recorded, *checksums} if recorded.get(file) != checksums.get(file))


def variant_of(file: str) -> str | None:
    """Return the variant in the name of a file of weights; None for plain weights, such as model.safetensors.

    The variant is "fp16" for model.fp16.safetensors, for a shard such as model.fp16-00001-of-00002.safetensors, and for
    the list of those shards, model.safetensors.index.fp16.json.
    """
    _, *words = re.sub(r"-\d+-of-\d+", "", PurePosixPath(file).name).split(".")
    return ".".join(word for word in words if word not in ("safetensors", "bin", "index", "json")) or None


def chosen_weights(files: Iterable[str], preferred: str | None = None) -> list[str]:
    """Return the files of weights to load, among the files of one network. A list of shards is included.

    Safetensors are chosen over .bin files. Within that format, the `preferred` variant is chosen if it is there, or
    else the plain weights, or else the first variant in alphabetical order.
    """
    weights = sorted(filter(WEIGHTS.search, files))
    with_usual_name = [file for file in weights if LOADED_NAME.match(PurePosixPath(file).name)]
    # Ignore backups and the like if some weights have a usual name. A list of shards with a usual name is not enough,
    # because the shards that it lists may have any names.
    if any(file.endswith(WEIGHT_SUFFIXES) for file in with_usual_name):
        weights = with_usual_name
    for suffix in WEIGHT_SUFFIXES:
        variants = [variant_of(file) for file in weights if file.endswith(suffix)]
        if not variants:
            continue
        if preferred in variants:
            chosen = preferred
        elif None in variants:
            chosen = None
        else:
            chosen = variants[0]
        return [file for file in weights if suffix in PurePosixPath(file).suffixes and variant_of(file) == chosen]
    return []


def variant(folder: Path) -> str | None:
    """Return the variant to load from a network's folder, such as "fp16"; None for the plain weights."""
    weights = chosen_weights(file.name for file in folder.glob("*"))
    return variant_of(weights[0]) if weights else None


def unet_weights(files: Iterable[str]) -> list[str]:
    """Return the files of weights to load, among the files of an unconditional U-Net."""
    return chosen_weights(file for file in files if PurePosixPath(file).name.startswith("diffusion_pytorch_model"))


def read_table(path: Path) -> dict[str, Any]:
    """Return the content of a JSON configuration file. Raises UserError if the file is missing or damaged."""
    try:
        content = parse_json(path.read_bytes(), allow_infinity=True)
    except (OSError, ValueError) as error:
        raise UserError(f"cannot read {path}: {first_line(error)}") from error
    if not isinstance(content, dict):
        raise UserError(f"{path} is damaged: it is not a JSON object")
    return content


def _is_part(entry: object) -> bool:
    """Return whether an entry of model_index.json describes a part, and is not an option whose value is a list.

    A part is [library, class]. In a modular pipeline, a third item follows: a table that says where the part is.
    """
    if not isinstance(entry, list) or len(entry) < 2 or not isinstance(entry[0], str | None):
        return False
    return len(entry) == 2 or (len(entry) == 3 and isinstance(entry[2], dict))


def _is_pipeline_module(name: str) -> bool:
    """Return whether `name` is a package in diffusers.pipelines, where diffusers looks first for a part's library.

    For example, Stable Diffusion's safety checker has the library "stable_diffusion".
    """
    spec = find_spec("diffusers")
    assert spec
    assert spec.origin
    is_word = re.fullmatch(r"[a-z][a-z0-9_]{0,60}", name)
    return bool(is_word) and (Path(spec.origin).parent / "pipelines" / name / "__init__.py").is_file()
