"""Defines `ModelSpec`: all that is decided about a model before its weights are loaded.

A command first finds the model's files (sources/find.py), and then makes one spec of them and its options:

    resolve(source, compute)      for sampling, in pdmd/sample/resolve.py
    teacher_spec(config, source)  for training, in pdmd/train/task.py
    ModelSpec.of(source)          for a model as it is stored, as in an export

Every loader takes that spec, and so does the command's dry run, which builds the same model without weights.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.teachers.interface import Compute, Guidance
from pdmd.teachers.sources.lora_files import Loras, local_lora_file
from pdmd.teachers.sources.model_source import SIZE_KEYS, ModelSource
from pdmd.teachers.sources.sampling import SamplingSettings


@dataclass(frozen=True)
class ModelSpec:
    """A model with its LoRAs and the user's options. Raises UserError if a LoRA in its folder would be ignored.

    source           which files are read
    compute          the precision and the device of the networks
    overrides        keys as in a pdmd.json, which replace the model's own. The model's identity records them
    guidance         the CFG scale, on top of those settings; None keeps theirs
    negative_prompt  likewise
    own_loras        the LoRAs that make the model what it is, such as a teacher's fine-tune or a student's experts
    added_loras      the LoRAs that go on top of all experts of a student or of its teacher, such as a style
    boundaries       if the own LoRAs are a student's experts: the noise levels between them
    copies_denoiser  whether those experts share one denoiser, so that each needs a copy of it

    Only for sampling:

    sampling         the sampler's settings, with the origin of each
    pipeline_class   the class that a diffusers pipeline is loaded as; None for other models, and for an unknown class

    Only for training:

    embeddings       a folder that caches prompt embeddings, so that the text encoder is in memory only when needed
    for_sharding     whether the networks stay on the CPU, until they are sharded over processes
    """

    source: ModelSource
    compute: Compute = field(default_factory=Compute)
    overrides: Mapping[str, Any] = field(default_factory=dict)
    guidance: Guidance | None = None
    negative_prompt: str | None = None
    own_loras: Loras = field(default_factory=Loras)
    added_loras: Loras = field(default_factory=Loras)
    boundaries: Sequence[float] = ()
    copies_denoiser: bool = False
    sampling: SamplingSettings = field(default_factory=SamplingSettings)
    pipeline_class: Any = None
    embeddings: Path | None = None
    for_sharding: bool = False

    @staticmethod
    def of(source: ModelSource, overrides: Mapping[str, Any] | None = None, **others: Any) -> ModelSpec:
        """Return the spec of a model with the settings that its source carries, and with the `overrides` on top."""
        return ModelSpec(source, overrides={**source.teacher_settings, **(overrides or {})}, **others)

    def __post_init__(self) -> None:
        _check_lora_in_folder(self.source, self.loras)

    @property
    def loras(self) -> list[str]:
        return [*self.own_loras.files, *self.added_loras.files]

    @property
    def new_size(self) -> dict[str, int]:
        """The size, length or frame rate that the options give the samples, once the model is loaded."""
        return self.source.sampling.pick(*SIZE_KEYS)

    @property
    def sampled_overrides(self) -> dict[str, Any]:
        """The keys of a pdmd.json that would make the model's own settings those that it is sampled with."""
        overrides = {**self.overrides, **self.sampling.pick("guidance", "shift", "negative_prompt", *SIZE_KEYS)}
        if "call" in {**self.source.pipeline.settings, **self.overrides}:
            overrides |= self.sampling.pick("call")  # without the arguments that have become settings, such as height
        return overrides


def _check_lora_in_folder(source: ModelSource, loras: Sequence[str]) -> None:
    """Raise UserError if a trainer has saved a LoRA into the pipeline's folder, and it is none of the model's `loras`.

    diffusers' `from_pretrained` never reads that file. In a repository on the hub, its makers have left it optional,
    and the user cannot move it, so it is only named.
    """
    lora = source.lora_in_folder
    if lora is None:
        return
    if source.snapshot:
        name = f"{source.snapshot.repository}/{lora.name}"
        if not loras:
            log_once_per_command(f"{source.name} comes with a LoRA that is not applied; to apply it, name {name}")
    elif lora.resolve() not in [file.resolve() for file in map(local_lora_file, loras) if file]:
        raise UserError(
            f"{lora} is a LoRA, which diffusers would ignore there; give it as the model's LoRA, or move it out of "
            "that folder"
        )
