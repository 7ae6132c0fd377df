"""Decides which settings a model is sampled with, if the options, the pdmd.json files and the LoRAs disagree.

For example, a model's own pdmd.json states 50 steps and a guidance of 5, and the user adds a LoRA that pdmd has trained
for 4 steps without guidance. The LoRA's settings then win. With --steps 2 as well, the model takes 2 steps because of
the options, and no guidance because of the LoRA.

`resolve` makes that decision before any weights are loaded. A "public" student or LoRA is a few-step model by others
that pdmd recognises, such as SDXL-Turbo. Its "official" settings are those that its authors recommend.

pdmd.json is a file of settings. A model's folder may have one, and the user may write one that names another model as
its `base`. Its key `call` holds further arguments for the diffusers pipeline. If several
origins state a setting, the first in this list wins:

1. The options, or the arguments of `load_model`.
2. The student's training, for its teacher under --with-teacher.
3. The user's pdmd.json, which names a `base`.
4. The LoRA: the header of a pdmd student's file, then "8steps" in a public LoRA's name, then its official settings.
5. The model: the pdmd.json in its own folder, then its official settings, then its family's or pipeline's defaults.

That order has these exceptions:

- LoRAs add up: the lists from all origins are merged. A student takes LoRAs too, but no other option than its size.
- `scheduler`, `timesteps` and `prompt_suffix` in the model's own pdmd.json count as options, and override the LoRA's.
- `call` is one setting, so the user's replaces the model's as a whole. But an argument in it that has a setting of its
  own counts as that setting, as `num_inference_steps` counts as `steps`.
- If --with-teacher adds the base of a model with LoRAs, that base takes only the model's size, noise and prompt suffix.

Several settings determine the noise levels, so one can displace another:

- `timesteps` and `sigmas` list the levels. They therefore replace a weaker origin's steps, and rule out --shift.
- A LoRA's own levels fit only its own number of steps, so they are dropped if the user changes that number.
- The levels of a pdmd student's LoRA are also dropped if the user sets a shift or another scheduler.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from pdmd.errors import OptionError, UserError, warn
from pdmd.sample.added_loras import added_loras, check_loras, report_own_loras
from pdmd.sample.expert_files import ExpertFiles, as_trained, expert_files, read_headers
from pdmd.teachers.interface import PIPELINE
from pdmd.teachers.sources.download import check_own_files
from pdmd.teachers.sources.lora_files import Loras, lora_file, short_name
from pdmd.teachers.sources.model_files import SETTINGS_FILE
from pdmd.teachers.sources.model_source import FUNCTION, SIZE_KEYS, ModelSource
from pdmd.teachers.sources.public_students import (
    PublicStudent,
    is_named_as_few_step_lora,
    recognise_public_student,
)
from pdmd.teachers.sources.sampling import (
    EULER,
    LEVELS,
    SAMPLING_KEYS,
    Origin,
    SamplingSettings,
    split_keys,
    stated_by,
    uses_guidance,
)

#: Settings by their keys in a pdmd.json.
Values = dict[str, Any]
#: A LoRA that is sampled without guidance in at most this many steps is taken for a few-step LoRA.
FEW_STEPS = 8
OPTIONS_OF_STUDENT = (*SIZE_KEYS, "lora", "lora_strength")


def resolve(source: ModelSource, downloads: bool = True) -> SamplingSettings:
    """Return what is requested for a model. Raises UserError if the settings do not fit the model or each other.

    `source` describes the model's files and carries the user's options. `source.without_alias` is the model behind a
    user's pdmd.json, and `source.teacher_of` is set if the model is loaded as a student's teacher (--with-teacher).

    LoRA files are downloaded to read their headers, unless `downloads` is False.
    """
    if source.kind == FUNCTION:
        refuse_options(source.name, source.options)
        return SamplingSettings()
    _check_options(source)
    if downloads:
        for name in source.loras:
            lora_file(name)
    check_loras(source)
    if source.is_sampled_as_student:
        return _resolve_student(source)
    if not (source.teacher_of or source.options.keys() >= {"steps", "guidance"}):
        check_own_files(source.without_alias.name, source.files)
    if source.kind == PIPELINE:
        requested = _resolve_pipeline(source, downloads)
    else:  # any other teacher, such as a user's module, is sampled with pdmd's Euler steps
        decided = _decided(source.options | {"scheduler": EULER}, source.sampling.history)
        requested = replace(decided, teacher_settings=source.teacher_settings, sampling_only=set(source.options))
    if source.options.get("negative_prompt") and not source.teacher_of and not _is_guided(source, requested):
        raise OptionError(
            f"{source.name} samples without guidance; leave out the negative prompt, or set a guidance above 1"
        )
    return requested


def _is_guided(source: ModelSource, requested: SamplingSettings) -> bool:
    """Return whether a teacher samples with CFG, at the requested scale or else at its default."""
    if requested.get("guidance") is not None:
        return uses_guidance(requested.get("guidance"))
    if source.module:
        return uses_guidance(source.module.guidance)
    if requested.pipeline_class is None:
        return source.kind == PIPELINE  # its class is unknown, which the loader reports
    from pdmd.sample.foreign.unused_options import default_guidance  # loads diffusers

    return uses_guidance(default_guidance(source, requested.pipeline_class))


def _resolve_student(source: ModelSource) -> SamplingSettings:
    """Return the settings of a pdmd student. It is sampled as it was trained, but for its size and added LoRAs."""
    assert source.student
    fixed = [key for key in source.settings if key not in SIZE_KEYS] if source.student.lora else []
    if fixed and not source.checkpoint:  # a dry run gives a checkpoint the files of its teacher
        raise UserError(
            f"{source.folder / SETTINGS_FILE} can change only a student's size; remove {' and '.join(fixed)}"
        )
    size = stated_by(Origin.OWN_FILE, source.settings).only(*SIZE_KEYS)
    stated = size | as_trained(source.student.grid, Origin.TRAINING) | source.sampling
    return replace(
        _decided(stated.values, stated.history),
        teacher_settings=source.teacher_settings,
        sampling_only=set(source.options),
        added_loras=added_loras(source, _loras_in(source.options)),
    )


def _resolve_pipeline(source: ModelSource, downloads: bool) -> SamplingSettings:
    """Return the settings of a diffusers pipeline, with or without LoRAs."""
    from pdmd.sample.foreign import choice, unused_options  # loads diffusers

    # Whatever the user has left open is taken from the LoRAs, such as the 4 steps of a few-step LoRA.
    filled = _fill_from_loras(source, downloads)
    options, public, experts = filled.options, filled.public, filled.experts

    # `values` decide how the model is sampled. `history` only tells the user where each value comes from.
    of_model = _settings_of(source.without_alias)
    in_files = _with_model_settings(source, of_model, filled.teacher_settings)
    values = in_files | options
    users_file = stated_by(Origin.TRAINING if source.teacher_of else Origin.YOUR_FILE, source.teacher_settings)
    history = list((of_model | filled.from_loras | users_file | source.sampling).history)

    # Choose between pdmd's Euler steps and the pipeline's own loop.
    pipeline_class = choice.class_of(source, public)
    sampler = choice.sampler_of(source, values, public)  # empty if `values` decide
    if pipeline_class and not source.teacher_of:
        choice.explain_guidance(source.name, pipeline_class, values)

    # Turn arguments in `call`, such as num_inference_steps, into settings. Their meaning depends on the pipeline.
    if pipeline_class and not source.without_alias.student:
        predicts_noise = source.pipeline.predicts_noise
        values = choice.unpack_settings(pipeline_class, in_files, options, predicts_noise)
        history = [(origin, choice.unpack_stated(pipeline_class, stated, predicts_noise)) for origin, stated in history]

    # Separate the LoRAs that make the model what it is from those that go on top of it, such as a style.
    own, added = _split_loras(source, values, experts)
    report_own_loras(source, own)
    if source.teacher_of and own.files and added.files:  # each origin's strength is only for its own files
        values["lora_strength"] = own.strengths + added.strengths
        history = [(origin, _without_strength(stated)) for origin, stated in history]
        history.append((Origin.OPTIONS, {"lora_strength": values["lora_strength"]}))

    requested = replace(
        _decided(values | sampler.values, [*sampler.history, *history]),
        teacher_settings=filled.teacher_settings,
        sampling_only=set(options),
        pipeline_class=pipeline_class,
        boundaries=experts.boundaries if experts else (),
        copies_denoiser=bool(experts and experts.copies_denoiser),
        own_loras=own,
        added_loras=added_loras(source, added),
    )
    unused_options.check_pipeline(source, requested, public)
    if not (source.teacher_of or public or experts or source.without_alias.student):
        _check_unknown_student(source, requested)
    return requested


@dataclass(frozen=True)
class _Filled:
    """The user's settings for a pipeline, after its LoRAs have filled the gaps."""

    teacher_settings: Values  # those that training would follow too, such as a size in a pdmd.json
    options: Values  # those for sampling only, such as --steps
    from_loras: SamplingSettings = field(default_factory=SamplingSettings)  # also where the user's value wins
    experts: ExpertFiles | None = None  # set if the LoRAs are the files of a student that pdmd has trained
    public: PublicStudent | None = None  # set if the model or a LoRA is a known few-step model, such as SDXL-Turbo


def _fill_from_loras(source: ModelSource, downloads: bool) -> _Filled:
    """Fill the gaps from the headers of a pdmd student's LoRA files, and then from a public student's official
    settings. Training ignores both, so a student's teacher does too."""
    filled = _Filled(dict(source.teacher_settings), source.options)
    if source.teacher_of:
        return filled
    if headers := read_headers(source.loras, downloads):
        experts = expert_files(source, headers)
        filled = replace(filled, options=experts.options, from_loras=experts.from_headers, experts=experts)
    has_fixed_levels = "grid" in filled.options
    public = None if has_fixed_levels else _public_student(source, filled.options)
    if public is None:
        return filled
    teacher_settings, options = _with_official_defaults(source, filled.options, public.sampling.values)
    return _Filled(teacher_settings, options, public.sampling | filled.from_loras, filled.experts, public)


def _public_student(source: ModelSource, options: Values) -> PublicStudent | None:
    """Return the public student that the model or one of its LoRAs is, or None if pdmd knows none of them."""
    model = source.without_alias
    if model.student:
        return None
    return recognise_public_student(model.name, model.files.class_name, options.get("lora", ()))


def _with_official_defaults(source: ModelSource, options: Values, official: Values) -> tuple[Values, Values]:
    """Return the teacher's settings and the options, with the `official` settings that the user has not replaced.

    The official timesteps are dropped if the user has chosen another number of steps, or other noise levels.
    """
    user_settings = source.user_settings
    user_call = user_settings.get("call") or {}
    user_steps = options.get("steps") or user_settings.get("steps")

    defaults = {key: value for key, value in official.items() if not source.user_states(key)}
    if "call" in official:
        defaults["call"] = official["call"] | user_call
    changes_steps = user_steps and user_steps != official.get("steps")
    if changes_steps or user_call.keys() & LEVELS:
        defaults.pop("timesteps", None)

    default_settings, default_options = split_keys(defaults)
    return {**source.teacher_settings, **default_settings}, default_options | options


def _split_loras(source: ModelSource, values: Values, experts: ExpertFiles | None) -> tuple[Loras, Loras]:
    """Return a pipeline's own LoRAs, and those that go on top of all its experts. Usually all are its own."""
    loras = _loras_in(values)
    if source.teacher_of:  # a teacher's own LoRAs are those that it had in the student's training
        later = source.sampling.by(*(origin for origin in Origin if origin != Origin.TRAINING))
        return _loras_in(source.sampling.by(Origin.TRAINING).values), _loras_in(later.values)
    if experts and experts.further_loras:  # the files of a student's experts, and other files to go on top of them
        return loras.only(set(loras.files) - set(experts.further_loras)), loras.only(experts.further_loras)
    # A pdmd.json may add LoRAs to a student with several experts. A single file goes on top of all the experts, and
    # several files are dealt out to the experts in turn.
    student = source.without_alias.student
    if student and student.expert_count > 1 and len(loras.files) == 1:
        return Loras(), loras
    return loras, Loras()


def _loras_in(values: Mapping[str, Any]) -> Loras:
    return Loras(values.get("lora", ()), values.get("lora_strength", 1.0))


def _without_strength(stated: Mapping[str, Any]) -> Values:
    return {key: value for key, value in stated.items() if key != "lora_strength"}


def _with_model_settings(source: ModelSource, of_model: SamplingSettings, teacher_settings: Values) -> Values:
    """Return the model's own settings with the `teacher_settings` on top, apart from displaced steps and levels."""
    settings = of_model.values
    if _has_levels_in_users_file(source):
        settings = _without_steps(settings)
    settings |= teacher_settings
    if settings.get("call") and "timesteps" in source.sampling.by(Origin.OPTIONS).requested:
        settings["call"] = {name: value for name, value in settings["call"].items() if name not in LEVELS}
    return settings


def _settings_of(model: ModelSource) -> SamplingSettings:
    """Return the settings that a model brings along, which are usually those of its pdmd.json.

    A pdmd student that is a LoRA brings the settings of its base, with the steps and the guidance of its training.
    """
    if not (model.student and model.student.lora):
        return stated_by(Origin.OWN_FILE, model.settings)
    trained = as_trained(model.student.grid, Origin.TRAINING).only("steps", "guidance")
    return stated_by(Origin.TRAINING, {**model.pipeline.settings, **trained.values})


def _decided(winners: Values, history: Sequence[tuple[str, Mapping[str, Any]]]) -> SamplingSettings:
    """Return the settings with the values that have won, without those that stand for a default.

    A `scheduler` that is a name, such as "LCMScheduler" or EULER, gives the `sampler`. The scheduler then becomes a
    configuration, which pdmd's own Euler steps do not need.
    """
    values = dict(winners)
    scheduler = values.get("scheduler")
    if isinstance(scheduler, str):
        values.setdefault("sampler", scheduler)
        values["scheduler"] = None if scheduler == EULER else {"_class_name": scheduler}
    for key in "steps", "timesteps":
        values[key] = values.get(key) or None  # 0 and [] stand for the default
    values = {key: value for key, value in values.items() if value is not None}
    return SamplingSettings(**values, requested=tuple(values), history=tuple(history))


def _has_levels_in_users_file(source: ModelSource) -> bool:
    """Return whether the user's pdmd.json states timesteps or sigmas, which replace the base's number of steps."""
    call = source.teacher_settings.get("call") or {}
    return bool(source.sampling.by(Origin.YOUR_FILE).timesteps or call.keys() & LEVELS)


def _without_steps(settings: Values) -> Values:
    """Return a copy of the settings without a number of steps, also in their `call`."""
    settings = {key: value for key, value in settings.items() if key != "steps"}
    if call := settings.get("call"):
        settings["call"] = {name: value for name, value in call.items() if name != "num_inference_steps"}
    return settings


# Refusals


def refuse_options(function: str, options: Mapping[str, Any]) -> None:
    """Raise UserError if any option is set for a function, which pdmd cannot pass settings to."""
    if any(option is not None for option in options.values()):
        refused = "steps, guidance, size, LoRA or scheduler"
        raise OptionError(f"{function} samples by its own code, so it takes no {refused}")


def _check_options(source: ModelSource) -> None:
    """Raise UserError if an option is malformed, or does not apply to this kind of model."""
    name, options = source.name, source.options
    pipeline_options = " or ".join(key for key in ("shift", *SAMPLING_KEYS) if key in options)
    if options.get("steps", 1) < 1:
        raise OptionError(f"{options['steps']} steps: sampling takes at least one")
    if source.is_sampled_as_student:
        _check_options_of_student(name, options)
    if source.kind != PIPELINE and pipeline_options:
        raise OptionError(f"{name} is not a pipeline, and takes no {pipeline_options}")
    if 0 in (options.get("timesteps") or ()) and not source.pipeline.predicts_noise:
        raise OptionError(f"{name} is a flow, whose last step ends at 0 by itself; leave out the final 0")
    if "lora_strength" in options and not source.loras:
        raise OptionError(f"{name} has a LoRA strength, but no LoRA; name one, or leave out the strength")
    if isinstance(options.get("scheduler"), dict) and not isinstance(options["scheduler"].get("_class_name"), str):
        raise UserError('the scheduler lacks its name; write {"_class_name": "LCMScheduler"} with its options')


def _check_options_of_student(name: str, options: Values) -> None:
    refused = options.keys() - OPTIONS_OF_STUDENT
    if pipeline_options := " or ".join(key for key in ("shift", *SAMPLING_KEYS) if key in refused):
        raise OptionError(f"{name} is a student, which takes no {pipeline_options}")
    if refused:
        raise OptionError(f"{name} is a student: its steps are fixed, and it takes no guidance or negative prompt")


def _check_unknown_student(source: ModelSource, requested: SamplingSettings) -> None:
    """Raise UserError if a model or a LoRA that pdmd does not know is made for few steps, and would get the steps, the
    guidance or the timesteps of an ordinary model."""
    model = source.without_alias
    loras = []
    if not source.is_distilled:
        loras = [name for name in source.loras if is_named_as_few_step_lora(name, model.short_name)]
    missing = []
    for key in ["steps"] if source.ignores_guidance else ["steps", "guidance"]:
        in_own_file = not loras and source.without_options().user_states(key)  # which is not meant for such a LoRA
        if not (key in source.options or source.user_states(key) or in_own_file):
            missing.append(key)
    if missing and (loras or source.is_distilled):
        name = short_name(loras[0]) if loras else source.name
        options = " and ".join(f"--{key}" for key in missing)
        raise OptionError(f"{name} seems to be made for few steps; state its {options}, or write a {SETTINGS_FILE}")

    if not source.loras or source.is_distilled or _states_spacing(source, requested):
        return
    spacing = "--scheduler or --timesteps" if source.pipeline.predicts_noise else "--shift or --timesteps"
    if loras:
        _, scheduler = source.pipeline.files.parts.get("scheduler", ("", "NAME"))
        raise OptionError(
            f"{short_name(loras[0])} seems to be a few-step LoRA; give its {spacing}, or keep the teacher's timesteps "
            f"with --scheduler {scheduler}"
        )
    steps, guidance = requested.get("steps"), requested.get("guidance")
    is_unguided = guidance is not None and not uses_guidance(guidance)
    if is_unguided and steps is not None and steps <= FEW_STEPS:
        lora = short_name(source.loras[0])
        warn(f"{lora} seems to be a few-step LoRA, but gets the teacher's timesteps; give the LoRA's {spacing}")


def _states_spacing(source: ModelSource, requested: SamplingSettings) -> bool:
    """Return whether the user has chosen how the steps are spaced. A single step needs no spacing."""
    if requested.get("steps") == 1 or any(requested.pick(*LEVELS).values()):
        return True
    return bool(source.options.keys() & {"scheduler", "shift"}) or source.user_states("shift")
