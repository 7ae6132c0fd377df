"""Finds the file of a LoRA that the user has named, and downloads it if it is on the Hugging Face hub.

    lora_file("styles/ink.safetensors")      a file
    lora_file("styles/ink")                  a folder, which stands for the only LoRA in it
    lora_file("owner/name")                  a repository on the hub, likewise
    lora_file("owner/name/ink.safetensors")  one file of that repository

No tensors are read here. ../adapters/ merges the file into a model.
"""

import os
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from pdmd.errors import OptionError, UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import refuse_pointers, with_home
from pdmd.io.network import hub
from pdmd.io.strict import Range

#: A LoRA on the hub. The first group is owner/name or owner/name@revision, and the optional second is a file in it.
HUB_LORA = re.compile(rf"({hub.WORD}/{hub.WORD}(?:@{hub.WORD})?)(?:/(.+\.safetensors))?", re.ASCII)
#: The files that diffusers' trainers and PEFT save a LoRA in.
TRAINERS_LORA_FILE = "pytorch_lora_weights.safetensors"
USUAL_LORA_FILES = (TRAINERS_LORA_FILE, "adapter_model.safetensors")
#: File names that do not tell one LoRA from another.
GENERAL_NAME = re.compile(r"pytorch_lora_weights|adapter_model|(high|low)_noise_model|expert_\d+")
#: Advice on how to sample a student whose LoRA files cannot all be merged into its base model.
AS_STUDENT = "give the student's folder in place of the model"
#: The valid strengths of a LoRA.
STRENGTHS = Range(-100, 100)
#: The factor by which a LoRA's change to the weights is multiplied: one for all LoRAs, or one for each.
Strength = float | Sequence[float]
#: The folder of a repository's files in the hub's cache. The groups are the owner and the name.
IN_HUB_CACHE = re.compile(r"models--([^/]+?)--([^/]+)/snapshots/[^/]+")


def lora_file(name: str) -> Path:
    """Return the file of a LoRA, and download it first if it is on the hub.

    The name of a folder or a repository stands for the only LoRA in it. Raises UserError if there is no such file.
    """
    if is_on_disk(name):
        path = Path(with_home(name))
        if path.is_dir():
            path /= _only_lora(name, [file.name for file in path.glob("*.safetensors")])
        if not path.is_file():
            raise UserError(f"there is no LoRA {name}; give a .safetensors file, or owner/name/FILE on the hub")
    else:
        path = _downloaded(name)
    refuse_pointers([path])  # a clone made without Git LFS has only a pointer in place of the file
    return path


def local_lora_file(name: str) -> Path | None:
    """Return the file of a LoRA as `lora_file` does, or None if the file would have to be downloaded."""
    if is_on_disk(name):
        return lora_file(name)
    match = HUB_LORA.fullmatch(name)
    assert match
    repository, file = match.groups()
    cached = hub.in_cache(repository)
    if cached is None:
        return None
    loras = [path for path in cached.files if path.endswith(".safetensors")]
    if file is None and loras:
        file = _only_lora(name, loras)
    return cached.folder / file if file in loras else None


def check_lora(name: str) -> None:
    """Raise UserError if a LoRA's name is a path at which there is no LoRA. A name on the hub is not checked."""
    if is_on_disk(name):
        lora_file(name)  # called only for its errors


def is_on_disk(name: str, folder: Path = Path()) -> bool:
    """Return whether a LoRA's name is meant as a path, and not as a name on the hub.

    A name such as "a/b" could be either. It counts as a path if `folder` has a subfolder "a".
    """
    return not HUB_LORA.fullmatch(name) or (folder / PurePosixPath(name).parts[0]).is_dir()


def _downloaded(name: str) -> Path:
    """Download a LoRA from the hub, and return its file."""
    match = HUB_LORA.fullmatch(name)
    assert match
    repository, file = match.groups()
    if file and ".." in PurePosixPath(file).parts:
        raise UserError(f"there is no LoRA {name}")
    snapshot = _snapshot_with_lora(repository, file)
    # Some mirrors of the hub cannot list their files. So if no .safetensors file is listed, try diffusers' usual name.
    candidates = [path for path in snapshot.files if path.endswith(".safetensors")] or USUAL_LORA_FILES[:1]
    file = file or _only_lora(name, candidates)
    peft_config = str(PurePosixPath(file).with_name("adapter_config.json"))  # it has the scale of PEFT's LoRA
    snapshot.download([file, peft_config] if peft_config in snapshot.files else [file])
    snapshot.keep_for_offline_use()
    return snapshot.folder / file


def _snapshot_with_lora(repository: str, file: str | None) -> hub.Snapshot:
    """Look up a repository on the hub. If the hub fails, fall back on a cached commit that has the LoRA.

    `file` is None if the user has named only the repository. The cache must then have one of the USUAL_LORA_FILES.
    """
    try:
        return hub.look_up(repository)
    except hub.HubError as error:
        cached = hub.in_cache(repository)
        acceptable = [file] if file else USUAL_LORA_FILES
        if cached is None or not any(name in cached.files for name in acceptable):
            raise
        if not hub.is_offline():
            log_once_per_command(f"{error}; using commit {cached.commit[:8]} from the cache")
        return cached


def _only_lora(name: str, files: Sequence[str]) -> str:
    """Return the LoRA among the .safetensors `files` of the folder or repository `name`.

    A file with one of the usual names is preferred. Raises UserError unless exactly one file remains.
    """
    candidates = [file for file in files if file in USUAL_LORA_FILES] or sorted(files)
    if not candidates:
        raise UserError(f"{name} has no .safetensors file, so it holds no LoRA")
    if {"expert_1.safetensors", "expert_2.safetensors"} <= set(candidates):
        raise UserError(f"{name} holds several experts of a student, not one LoRA; name each file, or {AS_STUDENT}")
    if len(candidates) > 1:
        raise UserError(f"{name} has {len(candidates)} .safetensors files; name one, such as {name}/{candidates[0]}")
    return candidates[0]


@dataclass(frozen=True)
class Loras:
    """LoRAs that are merged into a model together.

    `transformer_of_network` is usually empty. It is set if the files are pairs for a model that comes from two
    transformers, such as a student of Wan2.2. It then says which file of a pair each network of that model gets: with
    [0, 0, 1], the first two networks get the file for high noise, and the third gets the file for low noise.
    """

    files: Sequence[str] = ()
    strength: Strength = 1.0
    transformer_of_network: Sequence[int] = ()

    @property
    def strengths(self) -> list[float]:
        """The strength of each file. Raises UserError if a list of strengths has another length than the files."""
        strengths = list(self.strength) if isinstance(self.strength, Sequence) else [self.strength] * len(self.files)
        if len(strengths) != len(self.files):
            raise OptionError(
                f"{len(strengths)} strength(s) for {len(self.files)} LoRA file(s); give one for each, or one number"
            )
        return strengths

    def only(self, files: Collection[str]) -> Loras:
        """Return those of the LoRAs that are among these files, with their strengths."""
        kept_files, kept_strengths = [], []
        for file, strength in zip(self.files, self.strengths, strict=True):
            if file in files:
                kept_files.append(file)
                kept_strengths.append(strength)
        return Loras(kept_files, kept_strengths if isinstance(self.strength, Sequence) else self.strength)


def located_loras(lora: Sequence[str] | str, folder: Path) -> list[str]:
    """Return the LoRAs that a settings file in `folder` names, in a form that works from the working directory.

    A path in that file is relative to the folder. A name on the hub is returned unchanged.
    """
    names = [lora] if isinstance(lora, str) else lora
    return [str(folder / with_home(name)) if is_on_disk(name, folder) else name for name in names]


def as_on_hub(path: Path) -> Path:
    """Return a path with models--OWNER--NAME/snapshots/COMMIT, as in the hub's cache, replaced by OWNER/NAME."""
    return Path(IN_HUB_CACHE.sub(r"\1/\2", path.as_posix()))


def short_name(lora: str) -> str:
    """Return a short name for a LoRA, for messages and for the names of results.

    That is the name of its file. If the file has a general name, such as adapter_model, it is the name of its folder.
    """
    path = as_on_hub(Path(os.path.abspath(lora)))  # unlike Path.absolute, this removes ".."
    stem = path.name.removesuffix(".safetensors")
    return path.parent.name if GENERAL_NAME.fullmatch(stem) else stem


def lora_paths(text: str) -> list[str]:
    """Split a comma-separated list of files. Only commas after ".safetensors" count, so names may contain commas."""
    return re.split(r"(?<=\.safetensors)\s*,\s*", text.strip()) if text else []
