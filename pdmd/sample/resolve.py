"""Decides how a model is sampled: with which sampler, steps, guidance, size and LoRAs.

The loader and the benchmark call `resolve` before any weights are loaded. Its argument `source` describes the model,
and it returns a `SamplingRecord` with the value of each setting. The record also notes each setting's origin, so that
pdmd can print "4 steps (your options)". For that purpose, what one origin states is kept as a `Layer`, which is a dict
of settings with the origin's name.

For example, a model's own pdmd.json states 50 steps and a guidance of 5, and the user adds a LoRA that pdmd has trained
for 4 steps without guidance. The LoRA's settings then win. With --steps 2 as well, the record has 2 steps from the
options, and no guidance from the LoRA.

A few terms:

- A pdmd.json is a file of settings. It lies in the model's folder, or it is the user's and names a model as its `base`.
  Its key `call` holds further arguments for the pipeline's call.
- Three dicts of settings recur, from the weakest to the strongest. `settings` come from the model's own pdmd.json.
  `overrides` come from the user's pdmd.json, and replace those. `options` are the command's options, together with
  those keys of either file that only sampling follows, such as `scheduler` and `lora`.
- A pdmd student has one or more experts, which are networks that each make some of its steps. Its `grid` lists its
  noise levels, and its `boundaries` are the levels at which one expert hands over to the next.
- If an expert is exported as a LoRA file, the file's header records how the student is sampled.
- A public student is a few-step model or LoRA that others have published, and whose official settings pdmd knows.
- `source.teacher_of` is set for a student's teacher, which --with-teacher adds. `source.alias_of` is the base, if the
  source only adds settings or LoRAs to another model.

If several origins state a setting, the first in this list wins:

1. The options, or the arguments of `load_model`.
2. The student's training, for its teacher under --with-teacher.
3. The user's pdmd.json, which names a `base`.
4. The LoRA: the header of a pdmd student's file, then "8steps" in a public LoRA's name, then its official settings.
5. The model: the pdmd.json in its own folder, then its official settings, then its family's or pipeline's defaults.

That order has these exceptions:

- LoRAs add up: the lists from all origins are merged.
- `scheduler`, `timesteps` and `prompt_suffix` in the model's own pdmd.json are `options`, so they override the LoRA's.
- `call` is one setting, so the user's replaces the model's as a whole. But an argument in it that has a setting of its
  own counts as that setting, as `num_inference_steps` counts as `steps`.
- If --with-teacher adds the base of a model with LoRAs, that base takes only the model's size, noise and prompt suffix.

Several settings determine the noise levels, so one can displace another:

- `timesteps` and `sigmas` list the levels. They therefore replace a weaker origin's steps, and rule out --shift.
- A LoRA's own levels fit only its own number of steps, so they are dropped if the user changes that number.
- The levels of a pdmd student's LoRA are also dropped if the user sets a shift or another scheduler.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from pdmd.errors import OptionError, UserError, warn
from pdmd.teachers.interface import PIPELINE
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.sources.model_source import SIZE_KEYS, ModelSource
from pdmd.teachers.sources.public_students import FASTWAN, PublicStudent, needs_few_steps, recognise_public_student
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
    merge_layers,
    short_name,
    split_keys,
)
from pdmd.teachers.sources.sampling_record import SamplingRecord, Setting, settings_in, uses_guidance
from pdmd.teachers.sources.student_header import Header, by_transformer, read_header

#: Settings by their keys in a pdmd.json.
Values = dict[str, Any]
#: For each setting, the arguments in `call` that state it too.
IN_CALL = {"steps": ("num_inference_steps", *LEVELS), "guidance": ("guidance_scale", "true_cfg_scale")}
#: A LoRA that is sampled without guidance in at most this many steps is taken for a few-step LoRA.
FEW_STEPS = 8


@dataclass(frozen=True)
class _Gathered:
    """What all the origins state about a pipeline.

    overrides  the keys of the user's pdmd.json, completed by a public student's official settings
    settings   the keys of the model's pdmd.json, with the `overrides` on top
    options    the command's options, and the keys that apply only to sampling. They take precedence over `settings`
    layers     what each origin states, with the strongest origin last
    headers    the headers of those LoRA files that pdmd wrote
    public     the public student that the model or its LoRA is; None if it is not a known public student
    """

    overrides: Values
    settings: Values
    options: Values
    layers: Sequence[Layer]
    headers: Sequence[Header]
    public: PublicStudent | None


def resolve(source: ModelSource, downloads: bool = True) -> SamplingRecord:
    """Return the record of how a model is sampled. Raises UserError if the settings do not fit the model or each other.

    No weights are loaded, but LoRA files are downloaded to read their headers, unless `downloads` is False.
    """
    _check_options(source)
    if source.student and not source.teacher_of:
        return _resolve_student(source, source.student)
    if source.kind == PIPELINE:
        return _resolve_pipeline(source, downloads)
    # Any other teacher, such as a user's module, is sampled with pdmd's Euler steps.
    options = source.options
    return _record(options | {"scheduler": EULER}, source.layers, options, dict(source.overrides))


def _resolve_student(source: ModelSource, student: StudentFile) -> SamplingRecord:
    """Return the record of a pdmd student. It is sampled as it was trained, and only its size can be changed."""
    size = Layer(Origin.OWN_FILE, source.settings).only(*SIZE_KEYS)
    layers = [size, _as_trained(student.grid, Origin.TRAINING), *source.layers]
    return _record(merge_layers(layers), layers, source.options, dict(source.overrides))


def _resolve_pipeline(source: ModelSource, downloads: bool) -> SamplingRecord:
    """Return the record of a diffusers pipeline, with or without LoRAs."""
    from pdmd.sample.foreign import choice  # loads diffusers

    gathered = _gather(source, downloads)
    options, layers, public = gathered.options, gathered.layers, gathered.public

    # Choose between pdmd's Euler steps and the pipeline's own loop.
    pipeline_type = choice.class_of(source, public)
    values = gathered.settings | options
    sampler = choice.sampler_of(source, values, public)  # a Layer, which is empty if `values` decide
    if pipeline_type and not source.teacher_of:
        choice.explain_guidance(source.name, pipeline_type, values)

    # Turn arguments in `call`, such as num_inference_steps, into settings. Their meaning depends on the pipeline.
    model = source.alias_of or source
    if pipeline_type and not model.student:
        predicts_noise = source.pipeline.predicts_noise
        values = choice.unpack_settings(pipeline_type, gathered.settings, options, predicts_noise)
        layers = [choice.unpack_layer(pipeline_type, layer, predicts_noise) for layer in layers]

    values = {**values, **sampler.values, "pipeline_class": pipeline_type}
    record = _record(values, [sampler, *layers], options, gathered.overrides)

    if "shift" in options:
        _check_shift(source, record, public)
    # pdmd knows nothing about these LoRAs, so they get the base's timesteps, which may not suit them.
    if source.loras and not (public or gathered.headers or source.teacher_of or source.is_distilled):
        _warn_of_base_schedule(source, record)
    return record


def _gather(source: ModelSource, downloads: bool) -> _Gathered:
    """Collect what the model, its LoRAs, the user's pdmd.json and the options state about a pipeline."""
    options = source.options
    overrides = dict(source.overrides)

    model_layer = _model_layer(source.alias_of or source)
    model_settings = merge_layers([model_layer])
    if _has_levels_in_users_file(source):
        model_settings = _without_steps(model_settings)

    # A LoRA's header fills in what the user has not stated. Training ignores headers, so a student's teacher does too.
    headers = [] if source.teacher_of else _read_headers(source.loras, downloads)
    header_layers = []
    if headers:
        trained = _as_trained(headers[0].grid, "the LoRA's header")
        options = _options_from_headers(source, headers, trained)
        header_layers = [trained, Layer("in the order of the LoRAs' headers", options).only("lora_strength")]

    # The same goes for a public student's official settings, unless a header has already fixed the noise levels.
    public = None
    if not source.teacher_of and "grid" not in options:
        public = _public_student(source, options)
    public_layers = public.layers if public else []
    if public:
        overrides, options = _with_official_defaults(source, options, merge_layers(public_layers))

    settings = model_settings | overrides
    if settings.get("call") and "timesteps" in _typed_options(source):  # --timesteps replaces the levels in `call`
        settings["call"] = {name: value for name, value in settings["call"].items() if name not in LEVELS}

    overrides_layer = Layer(Origin.TRAINING if source.teacher_of else Origin.YOUR_FILE, source.overrides)
    layers = [model_layer, *public_layers, *header_layers, overrides_layer, *source.layers]
    return _Gathered(overrides, settings, options, layers, headers, public)


def _model_layer(model: ModelSource) -> Layer:
    """Return the settings that a model brings along, which are usually those of its pdmd.json.

    A pdmd student that is a LoRA brings the settings of its base, with the steps and the guidance of its training.
    """
    if not (model.student and model.student.lora):
        return Layer(Origin.OWN_FILE, model.settings)
    trained = _as_trained(model.student.grid, Origin.TRAINING).only("steps", "guidance")
    return Layer(Origin.TRAINING, {**model.pipeline.settings, **trained.values})


def _record(values: Values, layers: Sequence[Layer], options: Values, overrides: Values) -> SamplingRecord:
    """Build the record from the final `values`, and from the `layers` that say who stated what.

    The setting `scheduler` may be a configuration or only a name, such as "LCMScheduler". A name becomes a
    configuration, and is also the default of the setting `sampler`. pdmd's own Euler steps need no configuration.

    `options` and `overrides` are already part of the `values`. The record also keeps them apart for the loader, which
    builds a teacher with the overrides, and then applies the options to it.
    """
    scheduler = values.pop("scheduler", None)
    if isinstance(scheduler, str):
        values.setdefault("sampler", scheduler)
        scheduler = None if scheduler == EULER else {"_class_name": scheduler}
    for key in "steps", "timesteps":
        values[key] = values.get(key) or None  # 0 and [] stand for the default
    stated: list[Setting] = []
    for layer in layers:
        stated += settings_in(layer)
    return SamplingRecord(**values, scheduler=scheduler, stated=stated, overrides=overrides, option_names=set(options))


def _read_headers(loras: Sequence[str], downloads: bool) -> list[Header]:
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


def _typed_options(source: ModelSource) -> Values:
    """Return the options of the command itself. `source.options` also has some keys of the pdmd.json files."""
    return merge_layers([layer for layer in source.layers if layer.origin == Origin.OPTIONS])


def _has_levels_in_users_file(source: ModelSource) -> bool:
    """Return whether the user's pdmd.json states timesteps or sigmas, which replace the base's number of steps."""
    keys = merge_layers([layer for layer in source.layers if layer.origin == Origin.YOUR_FILE])
    call = source.overrides.get("call") or {}
    return bool(keys.get("timesteps") or call.keys() & LEVELS)


def _without_steps(settings: Values) -> Values:
    """Return a copy of the settings without a number of steps, also in their `call`."""
    settings = {key: value for key, value in settings.items() if key != "steps"}
    if call := settings.get("call"):
        settings["call"] = {name: value for name, value in call.items() if name != "num_inference_steps"}
    return settings


def _check_options(source: ModelSource) -> None:
    """Raise UserError if an option is malformed, or does not apply to this kind of model."""
    name, options = source.name, source.options
    pipeline_options = " or ".join(key for key in ("shift", *SAMPLING_KEYS) if key in options)
    is_student = source.student and not source.teacher_of
    if options.get("steps", 1) < 1:
        raise OptionError(f"{options['steps']} steps: sampling takes at least one")
    if is_student and pipeline_options:
        raise OptionError(f"{name} is a student, which takes no {pipeline_options}")
    if is_student and options.keys() - SIZE_KEYS:
        raise OptionError(f"{name} is a student: its steps are fixed, and it takes no guidance or negative prompt")
    if source.kind != PIPELINE and pipeline_options:
        raise OptionError(f"{name} is not a pipeline, and takes no {pipeline_options}")
    if "lora_strength" in options and not source.loras:
        raise OptionError(f"{name} has a LoRA strength, but no LoRA; name one, or leave out the strength")
    if isinstance(options.get("scheduler"), dict) and not isinstance(options["scheduler"].get("_class_name"), str):
        raise UserError('the scheduler lacks its name; write {"_class_name": "LCMScheduler"} with its options')


def _check_shift(source: ModelSource, record: SamplingRecord, public: PublicStudent | None) -> None:
    """Raise UserError if the option --shift would have no effect."""
    if source.pipeline.predicts_noise:
        raise OptionError(f"{source.name} is not a flow model, so it has no time shift; leave out --shift")
    is_shift_overruled = record.effective_shift != record.shift  # by stated noise levels, or the scheduler's own shift
    uses_fastwan_timesteps = public is FASTWAN and not record.scheduler
    if is_shift_overruled or uses_fastwan_timesteps:
        raise OptionError(f"{source.name} has its own timesteps, which --shift does not change; use --timesteps")


def _warn_of_base_schedule(source: ModelSource, record: SamplingRecord) -> None:
    """Warn if an unknown LoRA seems to be made for few steps, but would be sampled at the timesteps of its base.

    The LoRA seems so if its name says so, or if it is sampled in few steps without guidance. There is no warning for a
    single step, nor if the user has chosen how the steps are spaced.
    """
    is_unguided = record.guidance is not None and not uses_guidance(record.guidance)
    takes_few_steps = is_unguided and record.steps is not None and record.steps <= FEW_STEPS
    few_step_names = [name for name in source.loras if needs_few_steps(name)]
    if not (few_step_names or takes_few_steps):
        return
    if record.steps == 1 or record.timesteps or record.sigmas:
        return

    if source.pipeline.predicts_noise:
        states_spacing = bool(record.scheduler)
        advice = "--scheduler or --timesteps"
    else:
        shift_in_scheduler = (record.scheduler or {}).keys() & SHIFT_OPTIONS
        states_spacing = "shift" in source.options or _user_states(source, "shift") or bool(shift_in_scheduler)
        advice = "--shift or --timesteps"
    if not states_spacing:
        lora = short_name((few_step_names or source.loras)[0])
        warn(f"{lora} seems to be a few-step LoRA, but gets the teacher's timesteps; give the LoRA's {advice}")


def _as_trained(grid: Sequence[float], origin: str) -> Layer:
    """Return the settings of a pdmd student with these noise levels: Euler steps, without guidance."""
    return Layer(origin, {"scheduler": EULER, "steps": len(grid) - 1, "guidance": 1.0, "grid": grid})


def _user_settings(source: ModelSource) -> Values:
    """Return the keys of the pdmd.json that count as the user's choice.

    With LoRAs, these are only the keys of the user's file. The settings in a base's own folder are meant for that base,
    and not for a LoRA on it.
    """
    return dict(source.overrides if source.loras else source.pipeline.settings)


def _user_states(source: ModelSource, key: str) -> bool:
    """Return whether a pdmd.json of the user's states a setting. An argument in `call` counts too, and timesteps count
    as stating the steps."""
    settings = _user_settings(source)
    in_call = any(name in (settings.get("call") or {}) for name in IN_CALL.get(key, ()))
    return key in settings or in_call or (key == "steps" and bool(source.options.get("timesteps")))


def _options_from_headers(source: ModelSource, headers: Sequence[Header], trained: Layer) -> Values:
    """Return the options for sampling LoRA files that pdmd wrote, whose `headers` say how they were `trained`.

    Usually the files are all the experts of one student, and the user has changed nothing. The options then have the
    student's `grid` and `boundaries`, so that each expert makes its own steps. In any other case, a warning says that
    the model is not sampled as the student was trained.
    """
    options = _trained_options(source, trained)
    values = {**source.overrides, **options}
    steps = trained.values["steps"]
    takes_euler_steps = values["scheduler"] == EULER
    keeps_grid = takes_euler_steps and not values.get("shift")

    # A LoRA is merged into a transformer's weights. So the experts can take turns only if none is missing, and each has
    # a transformer of its own. Two experts of a model with one transformer need a copy of it, or they would be summed.
    has_all_experts = _cover_all_steps(headers, steps)
    share_transformer = len({header.base_transformer for header in headers}) < len(headers)
    experts_take_turns = has_all_experts and not share_transformer
    if has_all_experts and share_transformer and takes_euler_steps and _can_copy_denoiser(source, headers):
        warn(f"{source.name}: each expert gets its own copy of the transformer; to save that memory, {AS_STUDENT}")
        options |= {"copies_denoiser": True, "boundaries": headers[0].boundaries}
        experts_take_turns = True

    if not experts_take_turns:
        problem = "these LoRA files are not one student's experts with its Euler steps"
        warn(f"{source.name}: {problem}, so a transformer gets the sum of its files at every step; {AS_STUDENT}")
    elif not keeps_grid or values.get("steps") != steps or uses_guidance(values.get("guidance", 1.0)):
        warn(f"{source.name}: its LoRA is a student of {steps} Euler steps without guidance, but is sampled otherwise")

    if not keeps_grid:
        del options["grid"]
    elif experts_take_turns:
        options["boundaries"] = headers[0].boundaries
    return options


def _trained_options(source: ModelSource, trained: Layer) -> Values:
    """Return the user's options, completed by the settings that a LoRA was `trained` with. The LoRA files and their
    strengths are put in the order in which the transformers take them."""
    defaults = {key: value for key, value in trained.values.items() if not _user_states(source, key)}
    options = defaults | source.options
    if not source.options.get("scheduler"):
        # The default is pdmd's Euler steps. They cannot follow stated timesteps, which need the pipeline's scheduler.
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

    The model must have a single denoiser, and must not be a student itself. The LoRAs must be just the experts of one
    student, and must leave the text encoders alone.
    """
    from pdmd.teachers.fine_tune import changes_encoders  # loads diffusers

    has_one_denoiser = not (source.alias_of or source).student and "transformer_2" not in source.pipeline.files.parts
    are_only_experts = len(source.loras) == len(headers) == len(headers[0].boundaries) + 1
    return has_one_denoiser and are_only_experts and not any(changes_encoders(lora_file(name)) for name in source.loras)


def _public_student(source: ModelSource, options: Values) -> PublicStudent | None:
    """Return the public student that the model or one of its LoRAs is, or None if pdmd knows none of them.

    Warns if an unknown model seems to be made for few steps, and nobody says how many.
    """
    model = source.alias_of or source
    if model.student:
        return None
    public = recognise_public_student(model.name, model.files.class_name, options.get("lora", ()))
    seems_distilled = source.is_distilled or any(map(needs_few_steps, source.loras))
    if seems_distilled and not (public or "steps" in options or _user_states(source, "steps")):
        warn(f"{source.name} seems to be made for few steps, but none are stated; give its --steps and --guidance")
    return public


def _with_official_defaults(source: ModelSource, options: Values, official: Values) -> tuple[Values, Values]:
    """Return the overrides and the options, completed by the `official` settings that the user has not replaced.

    The official timesteps are dropped if the user has chosen another number of steps, or other noise levels.
    """
    user_settings = _user_settings(source)
    user_call = user_settings.get("call") or {}
    user_steps = options.get("steps") or user_settings.get("steps")

    defaults = {key: value for key, value in official.items() if not _user_states(source, key)}
    if "call" in official:
        defaults["call"] = official["call"] | user_call
    changes_steps = user_steps and user_steps != official.get("steps")
    if changes_steps or user_call.keys() & LEVELS:
        defaults.pop("timesteps", None)

    default_overrides, default_options = split_keys(defaults)
    return {**source.overrides, **default_overrides}, default_options | options
