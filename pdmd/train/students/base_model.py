"""Finds the base of a model that pdmd has not trained, so that the two can be compared, as in `bench --with-teacher`.

For Wan with a few-step LoRA, the base is Wan without the LoRA. For a folder that has only a pdmd.json, which names
another model and changes its settings, the base is that other model.
"""

from dataclasses import replace

from pdmd.teachers.sources.kinds import LENGTH_ARGUMENTS
from pdmd.teachers.sources.model_source import SIZE_KEYS, ModelSource
from pdmd.teachers.sources.public_students import recognise_public_student

#: The settings that a base shares with a model that is built on it, so that their samples can be compared.
SHARED_WITH_BASE = (*SIZE_KEYS, "domain", "image")


def base_of(source: ModelSource) -> ModelSource:
    """Return the base of a model, set to make samples of the same size from the same prompts as that model."""
    base = source.without_alias  # for a folder of settings, the model that it names; otherwise the model itself

    # The settings of the model itself. "call" holds arguments for its pipeline, which may state the size too.
    overrides = {key: value for key, value in source.teacher_settings.items() if key in SHARED_WITH_BASE}
    call = source.teacher_settings.get("call") or {}
    size_arguments = {name: value for name, value in call.items() if name in ("height", "width", *LENGTH_ARGUMENTS)}
    if size_arguments:
        overrides["call"] = {**(base.settings.get("call") or {}), **size_arguments}

    # The options for sampling: the base's scheduler, but the prompt suffix, the noise and the size of `source`. If
    # `source` is a published few-step model that pdmd knows, its official prompt suffix applies too.
    public_student = recognise_public_student(base.name, base.files.class_name, source.loras)
    sampling = base.sampling.only("scheduler", "timesteps")
    if public_student:
        sampling |= public_student.sampling.only("prompt_suffix")
    sampling |= source.sampling.only("prompt_suffix", "noise", *SIZE_KEYS)
    return replace(
        base, student=None, alias_of=base, lora_in_folder=None, teacher_settings=overrides, sampling=sampling
    )
