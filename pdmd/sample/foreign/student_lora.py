"""The LoRA files of pdmd's own students, when they come without their folder. Their headers say how to sample them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pdmd.errors import warn
from pdmd.sample.foreign.choice import states
from pdmd.sample.foreign.words import guides
from pdmd.teachers.sources.names import ModelSource
from pdmd.teachers.sources.sampling import EULER, Sampling, lora_file
from pdmd.teachers.sources.student_header import Header, by_transformer, read_header


def as_trained(source: ModelSource) -> tuple[ModelSource, Header | None]:
    """If a pipeline's LoRAs are a student's, the pipeline with that student's steps and without guidance, and the
    header with their noise levels. Otherwise the pipeline itself.

    The files may come in any order. What the user has stated counts. Warns if the samples will not be the
    student's.
    """
    headers = [header for name in source.sampling.lora_names if (header := read_header(lora_file(name)))]
    if not headers:
        return source, None
    sampling = source.sampling
    loras, strength = by_transformer(source, sampling.lora_names, sampling.strength)
    strengths = None if sampling.lora_strength is None else strength
    source = replace(source, sampling=replace(sampling, lora=loras, lora_strength=strengths))
    header, steps = headers[0], len(headers[0].grid) - 1
    if not states(source.overrides, "steps") and not source.sampling.timesteps:
        source = source.with_options(**{"steps": steps, **source.options})
    if not states(source.overrides, "guidance"):
        source = source.with_options(**{"guidance": 1.0, **source.options})
    if not (source.sampling.scheduler or source.sampling.timesteps):
        source = source.sampled_with(Sampling(scheduler=EULER))

    settings = {**source.overrides, **source.options}
    takes_its_steps = source.sampling.scheduler == EULER and not settings.get("shift")
    if not _is_whole(headers):
        warn(
            f"{source.name}: these LoRA files are not one student with an expert for each transformer; name its folder"
        )
        return source, replace(header, boundaries=[]) if takes_its_steps else None
    if not takes_its_steps or settings.get("steps") != steps or guides(settings.get("guidance", 1.0)):
        warn(f"{source.name}: its LoRA is a student of {steps} Euler steps without guidance, but is sampled otherwise")
    return source, header if takes_its_steps else None


def _is_whole(headers: Sequence[Header]) -> bool:
    """Whether the files are all experts of one student, each for a transformer of its own."""
    steps = sorted(step for header in headers for step in header.steps_of_this_expert)
    transformers = {header.base_transformer for header in headers}
    return steps == list(range(len(headers[0].grid) - 1)) and len(transformers) == len(headers)
