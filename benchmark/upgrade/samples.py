"""Recognises the samples that earlier releases made, and the scores that they cached."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_set import Prompt
from pdmd.media import read_video
from pdmd.teachers.input_images import fitted
from pdmd.teachers.interface import CONFIGURATION
from pdmd.upgrade.identities import earlier_identities_of_model

from ..samples.manifest import Sample

#: The prompt and the seed of each sample that a run asks for, by its identity.
Wanted = Mapping[str, tuple[Prompt, int]]


def with_todays_identities(samples: Sequence[Sample], generation: Any, wanted: Wanted, out: Path) -> list[Sample]:
    """Return the `samples` of the folder `out` with today's identities, so that the `Generation` reuses them. Return []
    if none has an identity of an earlier release.

    Those releases computed a model's identity differently, so its samples would look like another model's. Some left
    out the model's configuration, which sets the size of the samples. So the samples are adopted only if the first of
    them has the size and length that the model makes today.
    """
    model = generation.model
    had_other_identities = CONFIGURATION in model.identity and hasattr(model, "teacher")
    if not had_other_identities or all(sample.identity in wanted for sample in samples):
        return []
    new_identities = _new_identities_by_old(generation, wanted)
    outdated = [sample for sample in samples if sample.identity in new_identities]
    if not outdated:
        return []
    try:
        shape = read_video(out / outdated[0].file).frames.shape[:3]
    except UserError:  # the file is unreadable, so the samples are made again
        return []
    if shape != (generation.suite.frames or model.frames, *model.teacher.size):
        return []
    return [replace(sample, identity=new_identities.get(str(sample.identity), sample.identity)) for sample in samples]


def _new_identities_by_old(generation: Any, wanted: Wanted) -> dict[str, str]:
    """Map each identity that an earlier release may have given a wanted sample to today's identity."""
    model = generation.model
    new_identities = {}
    has_peft_configs = "peft_configs" in (model.identity.get("fine_tune") or {})
    # The model's identity is a dict, and each variant has the entries that had other values in some release. It is
    # tried with and without the entry CONFIGURATION, and so is today's identity, which is the {}.
    for earlier_values in ({}, *earlier_identities_of_model(model)):
        model_identity = model.identity | earlier_values
        without_configuration = {key: value for key, value in model_identity.items() if key != CONFIGURATION}
        # Earlier releases did not record a LoRA's PEFT configuration. Today the same identity stands for that LoRA
        # without its configuration file, which is applied at another scale. Its samples must not be adopted.
        may_have_other_scale = has_peft_configs and "fine_tune" in earlier_values
        for new_identity, (prompt, seed) in wanted.items():
            if not may_have_other_scale:
                new_identities[generation.identity(prompt, seed, model_identity)] = new_identity
            new_identities[generation.identity(prompt, seed, without_configuration)] = new_identity
    return new_identities


def without_first_sample(
    samples: Collection[Sample], generation: Any, record: Mapping[str, Any] | None
) -> list[Sample]:
    """Return a function's `samples` with today's identities; [] if they have them already. Up to 0.19.0, an identity
    covered the checksum of the function's first sample, which is in the folder's `record`."""
    if not (record and generation.abilities.is_function):
        return []
    old_model = generation.model.identity | {"first_sample": record["model"].get("first_sample")}
    prompts = {prompt.id: prompt for prompt in generation.prompts.prompts}
    upgraded = []
    for sample in samples:
        # A command with --limit lacks some prompts. Without an input image, their id and text are all that counts.
        prompt = prompts.get(sample.id) or Prompt(sample.id, sample.prompt, (), 0)
        is_old = sample.identity == generation.identity(prompt, sample.seed, old_model)
        upgraded.append(replace(sample, identity=generation.identity(prompt, sample.seed)) if is_old else sample)
    return upgraded if upgraded != list(samples) else []


def has_stretched_inputs(generation: Any, record: Mapping[str, Any]) -> bool:
    """Return whether the samples with this `record` were made from input images that the model would now crop. Up to
    0.19.0, the pipeline stretched them."""
    if record.get("crops_images") or not generation.abilities.crops_images:
        return False
    for prompt in generation.prompts.prompts:
        if prompt.first_frame and not prompt.first_frame.further:
            image = read_video(prompt.first_frame.path).frames[0]
            if fitted(image, generation.model.size) is not image:
                return True
    return False


def is_incomplete_score(score: Mapping[str, Any]) -> bool:
    """Return whether a cached score is that of a clip from 0.14.0 or earlier, which lacks the statistics of the tracked
    camera. Only clips have "own_change"."""
    statistics = score["items"][0]["signs"]
    return "own_change" in statistics and "untracked_pixels" not in statistics
