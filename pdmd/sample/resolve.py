"""Decides how a model is sampled, from its small files and the options.

The first source that states a setting wins:

1. The options, or the arguments of `load_model`.
2. The student's training, for its teacher under --with-teacher.
3. The user's pdmd.json, which names a `base`.
4. The LoRA: the header of a pdmd student's file, then "8steps" in a public LoRA's name, then its official settings.
5. The model: the pdmd.json in its own folder, then its official settings, then its family's or pipeline's defaults.

Some settings interact:

- The LoRAs of all sources are merged. Under --with-teacher, the base shares only their size, noise and prompt suffix.
- The user's `call` replaces the model's whole `call`. An argument such as `num_inference_steps` counts as its setting.
- `timesteps` and `sigmas` fix the number of steps, and rule out --shift. They replace the steps of a later source.
- A LoRA's own noise levels are dropped if the steps change, or for a pdmd student also the shift or the scheduler.
- `scheduler`, `timesteps` and `prompt_suffix` in the model's own pdmd.json override the LoRA's.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pdmd.errors import OptionError, UserError, warn
from pdmd.teachers.interface import PIPELINE
from pdmd.teachers.sources.model_source import SIZE_KEYS, ModelSource
from pdmd.teachers.sources.public_students import FASTWAN, PublicStudent, needs_few_steps, recognised
from pdmd.teachers.sources.sampling import (
    AS_STUDENT,
    EULER,
    LEVELS,
    SAMPLING_KEYS,
    SHIFT_OPTIONS,
    Layer,
    Origin,
    local_lora_file,
    lora_file,
    merged,
    short_name,
    split_keys,
)
from pdmd.teachers.sources.sampling_record import SamplingRecord, Setting, guides, settings_in
from pdmd.teachers.sources.student_header import Header, by_transformer, read_header

#: Settings by their keys in a pdmd.json.
Values = dict[str, Any]
#: The arguments in `call` that state a setting too.
IN_CALL = {"steps": ("num_inference_steps", *LEVELS), "guidance": ("guidance_scale", "true_cfg_scale")}
#: A LoRA that is sampled without guidance in at most this many steps is taken for a few-step LoRA.
FEW_STEPS = 8


def resolve(source: ModelSource, downloads: bool = True) -> SamplingRecord:
    """How a model is sampled with its options. It loads no weights, but `downloads` LoRAs to read their headers. Raises
    UserError if the settings do not fit."""
    _check_options(source)
    options, overrides = source.options, dict(source.overrides)
    if source.student and not source.teacher_of:
        size = Layer(Origin.OWN_FILE, source.settings).only(*SIZE_KEYS)
        layers = [size, _as_trained(source.student.grid, Origin.TRAINING), *source.layers]
        return _record(merged(layers), layers, options, overrides)
    if source.kind != PIPELINE:
        return _record(options | {"scheduler": EULER}, source.layers, options, overrides)

    from pdmd.sample.foreign import choice  # loads diffusers

    model = source.alias_of or source
    layers = [Layer(Origin.OWN_FILE, model.settings)]
    if model.student and model.student.lora:
        trained = _as_trained(model.student.grid, Origin.TRAINING).only("steps", "guidance")
        layers = [Layer(Origin.TRAINING, {**model.pipeline.settings, **trained.values})]
    own_settings = merged(layers)
    if _has_levels_in_users_file(source):
        own_settings = _without_steps(own_settings)

    # A LoRA's header and a public student's name fill in what the user has not stated. Training follows neither.
    headers = [] if source.teacher_of else _headers(source.loras, downloads)
    if headers:
        layers.append(_as_trained(headers[0].grid, "the LoRA's header"))
        options = _with_header(source, headers, layers[-1])
        layers.append(Layer("in the order of the LoRAs' headers", options).only("lora_strength"))
    public = None if source.teacher_of or "grid" in options else _public_student(source, options)
    if public:
        layers[1:1] = public.layers  # below the header
        overrides, options = _with_official_defaults(source, options, merged(public.layers))
    settings = own_settings | overrides
    layers += [Layer(Origin.TRAINING if source.teacher_of else Origin.YOUR_FILE, source.overrides), *source.layers]

    if settings.get("call") and "timesteps" in _typed_options(source):
        settings["call"] = {name: value for name, value in settings["call"].items() if name not in LEVELS}

    # The sampler and the meaning of the arguments in `call` depend on the pipeline.
    kind, values = choice.class_of(source, public), settings | options
    sampler = choice.sampler_of(source, values, public)
    if kind and not source.teacher_of:
        choice.explain_guidance(source.name, kind, values)
    if kind and not model.student:
        predicts_noise = source.pipeline.predicts_noise
        values = choice.unpacked(kind, settings, options, predicts_noise)
        layers = [choice.unpacked_layer(kind, layer, predicts_noise) for layer in layers]
    record = _record({**values, **sampler.values, "pipeline_class": kind}, [sampler, *layers], options, overrides)
    if "shift" in options:
        _check_shift(source, record, public)
    if source.loras and not (public or headers or source.teacher_of or source.is_distilled):
        _warn_of_base_schedule(source, record)
    return record


def _record(values: Values, layers: Sequence[Layer], options: Values, overrides: Values) -> SamplingRecord:
    scheduler = values.pop("scheduler", None)
    if isinstance(scheduler, str):
        values.setdefault("sampler", scheduler)
        scheduler = None if scheduler == EULER else {"_class_name": scheduler}
    values |= {key: values.get(key) or None for key in ("steps", "timesteps")}  # 0 and [] stand for the default
    stated: list[Setting] = []
    for layer in layers:
        stated += settings_in(layer)
    return SamplingRecord(**values, scheduler=scheduler, stated=stated, overrides=overrides, option_names=set(options))


def _headers(loras: Sequence[str], downloads: bool) -> list[Header]:
    """The headers of those LoRAs that are pdmd's students. Without `downloads`, none unless all files are here."""
    headers = []
    for name in loras:
        file = lora_file(name) if downloads else local_lora_file(name)
        if file is None:
            return []
        headers.append(read_header(file))
    return list(filter(None, headers))


def _typed_options(source: ModelSource) -> Values:
    """The options of the command, without the keys of a pdmd.json that count as options."""
    return merged([layer for layer in source.layers if layer.origin == Origin.OPTIONS])


def _has_levels_in_users_file(source: ModelSource) -> bool:
    """Whether a pdmd.json that names a base states timesteps or sigmas, which replace the steps of that base."""
    keys = merged([layer for layer in source.layers if layer.origin == Origin.YOUR_FILE])
    call = source.overrides.get("call") or {}
    return bool(keys.get("timesteps") or call.keys() & LEVELS)


def _without_steps(settings: Values) -> Values:
    settings = {key: value for key, value in settings.items() if key != "steps"}
    if call := settings.get("call"):
        settings["call"] = {name: value for name, value in call.items() if name != "num_inference_steps"}
    return settings


def _check_options(source: ModelSource) -> None:
    name, options = source.name, source.options
    of_pipelines = " or ".join(key for key in ("shift", *SAMPLING_KEYS) if key in options)
    is_student = source.student and not source.teacher_of
    if options.get("steps", 1) < 1:
        raise OptionError(f"{options['steps']} steps: sampling takes at least one")
    if is_student and of_pipelines:
        raise OptionError(f"{name} is a student, which takes no {of_pipelines}")
    if is_student and options.keys() - SIZE_KEYS:
        raise OptionError(f"{name} is a student: its steps are fixed, and it takes no guidance or negative prompt")
    if source.kind != PIPELINE and of_pipelines:
        raise OptionError(f"{name} is not a pipeline, and takes no {of_pipelines}")
    if "lora_strength" in options and not source.loras:
        raise OptionError(f"{name} has a LoRA strength, but no LoRA; name one, or leave out the strength")
    if isinstance(options.get("scheduler"), dict) and not isinstance(options["scheduler"].get("_class_name"), str):
        raise UserError('the scheduler lacks its name; write {"_class_name": "LCMScheduler"} with its options')


def _check_shift(source: ModelSource, record: SamplingRecord, public: PublicStudent | None) -> None:
    """Raises UserError if the option --shift would have no effect."""
    if source.pipeline.predicts_noise:
        raise OptionError(f"{source.name} is not a flow model, so it has no time shift; leave out --shift")
    if record.effective_shift != record.shift or (public is FASTWAN and not record.scheduler):
        raise OptionError(f"{source.name} has its own timesteps, which --shift does not change; use --timesteps")


def _warn_of_base_schedule(source: ModelSource, record: SamplingRecord) -> None:
    """Warn if an unknown LoRA seems to be made for few steps, and nobody has said at which timesteps."""
    is_unguided = record.guidance is not None and not guides(record.guidance)
    takes_few_steps = is_unguided and record.steps is not None and record.steps <= FEW_STEPS
    named_so = list(filter(needs_few_steps, source.loras))
    if not (named_so or takes_few_steps) or record.steps == 1 or record.timesteps or record.sigmas:
        return
    if source.pipeline.predicts_noise:
        is_stated, advice = bool(record.scheduler), "--scheduler or --timesteps"
    else:
        in_scheduler = (record.scheduler or {}).keys() & SHIFT_OPTIONS
        is_stated = "shift" in source.options or _states(source, "shift") or bool(in_scheduler)
        advice = "--shift or --timesteps"
    if not is_stated:
        lora = short_name((named_so or source.loras)[0])
        warn(f"{lora} seems to be a few-step LoRA, but gets the timesteps of its base; give its own {advice}")


def _as_trained(grid: Sequence[float], origin: str) -> Layer:
    return Layer(origin, {"scheduler": EULER, "steps": len(grid) - 1, "guidance": 1.0, "grid": grid})


def _user_settings(source: ModelSource) -> Values:
    """The settings in a base's own folder are for that base, and not for a LoRA on it."""
    return dict(source.overrides if source.loras else source.pipeline.settings)


def _states(source: ModelSource, key: str) -> bool:
    """Whether a pdmd.json of the user's states a setting, also through `call` or `timesteps`."""
    settings = _user_settings(source)
    in_call = any(name in (settings.get("call") or {}) for name in IN_CALL.get(key, ()))
    return key in settings or in_call or (key == "steps" and bool(source.options.get("timesteps")))


def _with_header(source: ModelSource, headers: Sequence[Header], trained: Layer) -> Values:
    """The options for a pdmd student's LoRA files, with its `grid` if that applies. Warns of other samples."""
    options = {key: value for key, value in trained.values.items() if not _states(source, key)} | source.options
    options["scheduler"] = source.options.get("scheduler") or (None if options.get("timesteps") else EULER)
    options["lora"], options["lora_strength"] = by_transformer(source, source.loras, options.get("lora_strength", 1.0))

    values, steps = {**source.overrides, **options}, trained.values["steps"]
    takes_its_levels = values.get("scheduler") == EULER and not values.get("shift")
    covered_steps = sorted(step for header in headers for step in header.steps_of_this_expert)
    transformers = {header.base_transformer for header in headers}
    has_all_steps = covered_steps == list(range(steps))
    is_whole = has_all_steps and len(transformers) == len(headers)
    if has_all_steps and values["scheduler"] == EULER and not is_whole and _can_copy_denoiser(source, headers):
        warn(f"{source.name}: each expert gets its own copy of the transformer; to save that memory, {AS_STUDENT}")
        options |= {"copies_denoiser": True, "boundaries": headers[0].boundaries}
        is_whole = True
    if not is_whole:
        problem = "these LoRA files are not one student's experts with its Euler steps"
        warn(f"{source.name}: {problem}, so a transformer gets the sum of its files at every step; {AS_STUDENT}")
    elif not takes_its_levels or values.get("steps") != steps or guides(values.get("guidance", 1.0)):
        warn(f"{source.name}: its LoRA is a student of {steps} Euler steps without guidance, but is sampled otherwise")
    if not takes_its_levels:
        del options["grid"]
    elif is_whole:
        options["boundaries"] = headers[0].boundaries
    return options


def _can_copy_denoiser(source: ModelSource, headers: Sequence[Header]) -> bool:
    """Whether the LoRAs are only a student's experts, and change only the model's single denoiser."""
    from pdmd.teachers.fine_tune import changes_encoders  # loads diffusers

    has_one_denoiser = not (source.alias_of or source).student and "transformer_2" not in source.pipeline.files.parts
    are_only_experts = len(source.loras) == len(headers) == len(headers[0].boundaries) + 1
    return has_one_denoiser and are_only_experts and not any(changes_encoders(lora_file(name)) for name in source.loras)


def _public_student(source: ModelSource, options: Values) -> PublicStudent | None:
    """Warns if an unknown model's name says that it needs few steps, and nobody says how many."""
    model = source.alias_of or source
    if model.student:
        return None
    public = recognised(model.name, model.files.class_name, options.get("lora", ()))
    is_fast = source.is_distilled or any(map(needs_few_steps, source.loras))
    if is_fast and not (public or "steps" in options or _states(source, "steps")):
        warn(f"{source.name} seems to be made for few steps, but none are stated; give its --steps and --guidance")
    return public


def _with_official_defaults(source: ModelSource, options: Values, official: Values) -> tuple[Values, Values]:
    """The overrides and the options, with the `official` settings that the user has not replaced."""
    stated = _user_settings(source)
    call, steps = stated.get("call") or {}, options.get("steps") or stated.get("steps")
    defaults = {key: value for key, value in official.items() if not _states(source, key)}
    if "call" in official:
        defaults["call"] = official["call"] | call
    if (steps and steps != official.get("steps")) or call.keys() & LEVELS:
        defaults.pop("timesteps", None)
    settings, sampling = split_keys(defaults)
    return {**source.overrides, **settings}, sampling | options
