"""Decides how to sample a pdmd student that the user gives as loose LoRA files on its base model:

    pdmd sample --model BASE --lora expert_1.safetensors --lora expert_2.safetensors

Each file is one "expert", a network that takes some of the student's steps. Its header records those steps, and the
student's noise levels (the "grid"). These settings fill in whatever the user has not stated.

LoRA files are merged into the base's weights, so two experts of one transformer would simply add up. To let them take
turns instead, each gets its own copy of the transformer. If that is not possible, the files are refused.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from pdmd.errors import OptionError
from pdmd.io.console.once import log_once_per_command
from pdmd.sample.added_loras import is_meant
from pdmd.teachers.adapters.student_header import Header, by_transformer, read_header
from pdmd.teachers.sources.lora_files import AS_STUDENT, local_lora_file, lora_file
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.sampling import EULER, SamplingSettings, stated_by, uses_guidance


@dataclass(frozen=True)
class ExpertFiles:
    """How LoRA files are sampled.

    options          the user's options, completed by the settings of the student's training
    from_headers     the settings that the headers have contributed
    boundaries       the noise levels between the experts; empty unless the experts take turns
    copies_denoiser  whether the experts share one denoiser, so that each needs a copy of it
    further_loras    with such copies, the files that are no experts, and go on top of each
    """

    options: dict[str, Any]
    from_headers: SamplingSettings
    boundaries: Sequence[float] = ()
    copies_denoiser: bool = False
    further_loras: Sequence[str] = ()


def expert_files(source: ModelSource, headers: Sequence[Header]) -> ExpertFiles:
    """Return how to sample a model's LoRA files, which have these `headers`.

    Usually the files are all the experts of one student, and the user has changed nothing. Each expert then makes its
    own steps. Raises UserError if the experts cannot take turns, unless the user has stated a strength.
    """
    trained = as_trained(headers[0].grid, "the LoRA's header")
    options = _trained_options(source, trained)
    values = {**source.teacher_settings, **options}  # all that is stated, in a settings file or as an option
    steps = trained.steps
    takes_euler_steps = values["scheduler"] == EULER
    keeps_grid = takes_euler_steps and not values.get("shift")

    # A LoRA is merged into a transformer's weights. So the experts can take turns only if none is missing, and each has
    # a transformer of its own. Two experts of a model with one transformer need a copy of it, or they would be summed.
    has_all_experts = _cover_all_steps(headers, steps)
    share_transformer = len({header.base_transformer for header in headers}) < len(headers)
    needs_copies = has_all_experts and share_transformer
    copies_denoiser = needs_copies and takes_euler_steps and _can_copy_denoiser(source, headers)
    experts_take_turns = has_all_experts and (copies_denoiser or not share_transformer)

    if copies_denoiser:
        log_once_per_command(
            f"{source.name}: each expert gets its own copy of the transformer; to save that memory, {AS_STUDENT}"
        )
    if not (experts_take_turns or is_meant(source)):
        raise OptionError(
            f"{source.name}: these LoRA files are not all the experts of one student, with its Euler steps; "
            f"{AS_STUDENT}, or state a --lora-strength to give a transformer the sum of its files at every step"
        )
    if not keeps_grid or values.get("steps") != steps or uses_guidance(values.get("guidance", 1.0)):
        log_once_per_command(f"the LoRA of {source.name} was trained for {steps} Euler steps without guidance")

    if not keeps_grid:
        del options["grid"]
    keeps_boundaries = copies_denoiser or (keeps_grid and experts_take_turns)
    boundaries = headers[0].boundaries if keeps_boundaries else ()
    strengths = stated_by("in the order of the LoRAs' headers", options).only("lora_strength")
    further_loras = [name for name in source.loras if not read_header(lora_file(name))] if copies_denoiser else []
    return ExpertFiles(options, trained | strengths, boundaries, copies_denoiser, further_loras)


def as_trained(grid: Sequence[float], origin: str) -> SamplingSettings:
    """Return the settings of a pdmd student with these noise levels: Euler steps, without guidance."""
    return stated_by(origin, {"scheduler": EULER, "steps": len(grid) - 1, "guidance": 1.0, "grid": grid})


def read_headers(loras: Sequence[str], downloads: bool) -> list[Header]:
    """Return the headers of those LoRA files that pdmd wrote.

    Without `downloads`, the list is empty as soon as any of the files is not on the disk.
    """
    headers = []
    for name in loras:
        file = lora_file(name) if downloads else local_lora_file(name)
        if file is None:
            return []
        if header := read_header(file):
            headers.append(header)
    return headers


def _trained_options(source: ModelSource, trained: SamplingSettings) -> dict[str, Any]:
    """Return the user's options, completed by the settings that a LoRA was `trained` with. The LoRA files and their
    strengths are put in the order in which the transformers take them."""
    defaults = {key: value for key, value in trained.values.items() if not source.user_states(key)}
    options = defaults | source.options
    if not source.options.get("scheduler"):
        # The default is pdmd's Euler steps. They cannot follow stated timesteps, which need one of diffusers'.
        options["scheduler"] = None if options.get("timesteps") else EULER
    options["lora"], options["lora_strength"] = by_transformer(source, source.loras, options.get("lora_strength", 1.0))
    return options


def _cover_all_steps(headers: Sequence[Header], steps: int) -> bool:
    """Return whether each of a student's steps belongs to exactly one of these LoRA files."""
    covered_steps: list[int] = []
    for header in headers:
        covered_steps += header.steps_of_this_expert
    return sorted(covered_steps) == list(range(steps))


def _can_copy_denoiser(source: ModelSource, headers: Sequence[Header]) -> bool:
    """Return whether each expert can get a copy of the model's denoiser.

    The model must have a single denoiser, and must not be a student itself. The headers must be those of one
    student, whose experts must leave the text encoders alone.
    """
    from pdmd.teachers.adapters.fine_tune import changes_encoders  # loads diffusers

    has_one_denoiser = not source.without_alias.student and "transformer_2" not in source.pipeline.files.parts
    are_one_student = len(headers) == len(headers[0].boundaries) + 1
    files_of_experts = [file for file in map(lora_file, source.loras) if read_header(file)]
    return has_one_denoiser and are_one_student and not any(map(changes_encoders, files_of_experts))
