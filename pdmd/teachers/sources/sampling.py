"""The keys of a pdmd.json that only `pdmd sample` and `pdmd bench` follow, and the LoRA files that they name."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields, replace
from pathlib import Path, PurePosixPath
from typing import Annotated, Any, Literal

from pdmd.errors import UserError, check_number, warn
from pdmd.io import hub
from pdmd.io.files import refuse_pointers, with_home
from pdmd.io.strict import Range

#: The `scheduler` that stands for pdmd's own Euler steps, with which it samples a teacher in training.
EULER = "euler"
#: A LoRA on the hub: owner/name or owner/name@revision, and then a file in it.
HUB_LORA = re.compile(rf"({hub.WORD}/{hub.WORD}(?:@{hub.WORD})?)(?:/(.+\.safetensors))?", re.ASCII)
#: The files that diffusers and PEFT save a LoRA in.
USUAL_LORA_FILES = ("pytorch_lora_weights.safetensors", "adapter_model.safetensors")
#: File names that do not tell one LoRA from another.
GENERAL_NAME = re.compile(r"pytorch_lora_weights|adapter_model|(high|low)_noise_model|expert_\d+")
STRENGTHS = Range(-100, 100)
#: The factor of the changes that LoRA files make: one for all, or one for each file.
Strength = float | Sequence[float]
#: The folders of a repository's files in the hub's cache.
IN_HUB_CACHE = re.compile(r"models--([^/]+?)--([^/]+)/snapshots/[^/]+")
#: The most pixels on a side of a sample.
MAX_SIDE = 16384
#: The help of the options that `pdmd sample` and `pdmd bench` share.
HEIGHT_HELP, WIDTH_HELP = (f"The samples' {side} in pixels.  [the model's own]" for side in ("height", "width"))
LORA_HELP = "A LoRA to merge into the pipeline: a file, or owner/name/FILE on the hub; repeatable."
SCHEDULER_HELP = f"A scheduler of diffusers, or {EULER} for the steps of pdmd's training.  [the pipeline's own]"


@dataclass(frozen=True)
class Sampling:
    """How a model is sampled, apart from the settings that it also has as a teacher. None stands for the default.

    lora           LoRA files that are merged into the model, on the disk or on the hub
    lora_strength  the factor of their changes, or one for each file
    scheduler      a scheduler of diffusers: its name, or its `_class_name` with options; or EULER
    timesteps      the timesteps of the steps
    prompt_suffix  text that is appended to each prompt
    noise          "pipeline" lets the pipeline order its noise, also if its students get another order
    """

    lora: Sequence[str] | str | None = None
    lora_strength: Annotated[float, STRENGTHS] | Sequence[Annotated[float, STRENGTHS]] | None = None
    scheduler: dict[str, Any] | str | None = None
    timesteps: Sequence[int | float] | None = None
    prompt_suffix: str | None = None
    noise: Literal["pipeline"] | None = None

    @property
    def stated(self) -> dict[str, Any]:
        return {key: getattr(self, key) for key in SAMPLING_KEYS if getattr(self, key) is not None}

    @property
    def lora_names(self) -> list[str]:
        return [self.lora] if isinstance(self.lora, str) else list(self.lora or ())

    @property
    def strength(self) -> Strength:
        return 1.0 if self.lora_strength is None else self.lora_strength

    @property
    def scheduler_config(self) -> dict[str, Any] | None:
        """The stated scheduler of diffusers with its options. Raises UserError if it has no name."""
        if isinstance(self.scheduler, str):
            return None if self.scheduler == EULER else {"_class_name": self.scheduler}
        if self.scheduler is not None and not isinstance(self.scheduler.get("_class_name"), str):
            raise UserError('the scheduler lacks its name; write {"_class_name": "LCMScheduler"} with its options')
        return self.scheduler

    def changed_by(self, other: Sampling) -> Sampling:
        """A copy in which every key that `other` sets has the value from `other`."""
        return replace(self, **other.stated)


SAMPLING_KEYS = tuple(field.name for field in fields(Sampling))


def check_sides(height: int | None, width: int | None) -> None:
    """Raises UserError if the options --height and --width are out of range."""
    check_number("--height", height, 1, MAX_SIDE)
    check_number("--width", width, 1, MAX_SIDE)


def split_keys(keys: Mapping[str, Any], folder: Path) -> tuple[dict[str, Any], Sampling]:
    """The keys of the pdmd.json in a folder: its settings, and its sampling. Paths then start at the working folder."""
    settings = {key: value for key, value in keys.items() if key not in SAMPLING_KEYS}
    sampling = Sampling(**{key: value for key, value in keys.items() if key in SAMPLING_KEYS})
    names = []
    for name in sampling.lora_names:
        path = folder / with_home(name)
        names.append(name if HUB_LORA.fullmatch(name) and not is_on_disk(name, folder) else str(path))
    return settings, replace(sampling, lora=names or None)


def is_on_disk(name: str, folder: Path = Path()) -> bool:
    """Whether a name is meant as a path: its first part exists, or it cannot be a name on the hub."""
    return not HUB_LORA.fullmatch(name) or (folder / PurePosixPath(name).parts[0]).is_dir()


def check_lora(name: str) -> None:
    """Raises UserError if a LoRA's name is a path at which there is no LoRA."""
    if is_on_disk(name):
        lora_file(name)


def lora_file(name: str) -> Path:
    """The file of a LoRA, which is downloaded if it is on the hub. A folder or a repository stands for its only LoRA.
    Raises UserError if there is no such file."""
    if is_on_disk(name):
        path = Path(with_home(name))
        if path.is_dir():
            path /= _only_lora(name, [file.name for file in path.glob("*.safetensors")])
        if not path.is_file():
            raise UserError(f"there is no LoRA {name}; give a .safetensors file, or owner/name/FILE on the hub")
    else:
        path = _downloaded(name)
    refuse_pointers([path])
    return path


def _downloaded(name: str) -> Path:
    match = HUB_LORA.fullmatch(name)
    assert match
    repository, file = match.groups()
    if file and ".." in PurePosixPath(file).parts:
        raise UserError(f"there is no LoRA {name}")
    try:
        snapshot = hub.look_up(repository)
    except hub.HubError as error:
        cached = hub.in_cache(repository)
        if cached is None or not (file in cached.files if file else set(USUAL_LORA_FILES) & set(cached.files)):
            raise
        if not hub.is_offline():
            warn(f"{error}; using commit {cached.commit[:8]} from the cache")
        snapshot = cached
    # A mirror that lists no files shows none of these, but may still have the usual one.
    listed = [file for file in snapshot.files if file.endswith(".safetensors")] or USUAL_LORA_FILES[:1]
    file = file or _only_lora(name, listed)
    snapshot.download([file])
    snapshot.keep_for_offline_use()
    return snapshot.folder / file


def _only_lora(name: str, files: Sequence[str]) -> str:
    candidates = [file for file in files if file in USUAL_LORA_FILES] or sorted(files)
    if not candidates:
        raise UserError(f"{name} has no .safetensors file, so it holds no LoRA")
    if len(candidates) > 1:
        raise UserError(f"{name} has {len(candidates)} .safetensors files; name one, such as {name}/{candidates[0]}")
    return candidates[0]


def as_on_hub(path: Path) -> Path:
    """A path in the hub's cache with owner/name in place of a snapshot's folders. Any other path stays."""
    return Path(IN_HUB_CACHE.sub(r"\1/\2", path.as_posix()))


def short_name(lora: str) -> str:
    """A word for a LoRA in the name of a result: its file's name, or else its folder's."""
    path = as_on_hub(Path(lora).absolute())
    stem = path.name.removesuffix(".safetensors")
    return path.parent.name if GENERAL_NAME.fullmatch(stem) else stem
