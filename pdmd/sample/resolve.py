"""Decides which settings a model is sampled with, if the options, the pdmd.json files and the LoRAs disagree.

For example, a model's own pdmd.json states 50 steps and a guidance of 5, and the user adds a LoRA that pdmd has trained
for 4 steps without guidance. The LoRA's settings then win. With --steps 2 as well, the model takes 2 steps because of
the options, and no guidance because of the LoRA.

`resolve` makes that decision before any weights are loaded, and returns it as a `ModelSpec`. A "public" student or LoRA
is a few-step model by others that pdmd recognises, such as SDXL-Turbo. Its "official" settings are its authors'.

If several origins state a setting, the first in this list wins:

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
from typing import Any

from pdmd.errors import warn_once
from pdmd.sample.added_loras import added_loras, check_loras, report_own_loras
from pdmd.sample.expert_files import ExpertFiles, as_trained, expert_files, read_headers
from pdmd.sample.refusals import check_negative_prompt, check_options, check_unknown_student, refuse_options
from pdmd.teachers.frame_rate import frame_rate_warning
from pdmd.teachers.interface import PIPELINE, Compute
from pdmd.teachers.sources.lora_files import Loras, lora_file
from pdmd.teachers.sources.model_source import FUNCTION, SIZE_KEYS, ModelSource
from pdmd.teachers.sources.public_students import PublicStudent, recognise_public_student
from pdmd.teachers.sources.sampling import EULER, LEVELS, Origin, SamplingSettings, split_keys, stated_by
from pdmd.teachers.spec import ModelSpec

#: Settings by their keys in a pdmd.json.
Values = dict[str, Any]
#: Each origin, with the settings that it has stated.
History = list[tuple[str, Mapping[str, Any]]]


def resolve(source: ModelSource, compute: Compute | None = None, downloads: bool = True) -> ModelSpec:
    """Return the spec for sampling a model. Raises UserError if the settings do not fit the model or each other.

    `source` describes the model's files and carries the user's options. LoRA files are downloaded to read their
    headers, unless `downloads` is False.
    """
    compute = compute or Compute()
    if source.kind == FUNCTION:
        refuse_options(source.name, source.options)
        return ModelSpec(source, compute)
    check_options(source)
    if downloads:
        for name in source.loras:
            lora_file(name)
    check_loras(source)

    if source.is_sampled_as_student:
        spec = _resolve_student(source, compute)
    elif source.kind == PIPELINE:
        spec = _resolve_pipeline(source, compute, downloads)
    else:
        spec = _resolve_other_teacher(source, compute)

    check_negative_prompt(spec)
    if warning := frame_rate_warning(source):
        warn_once(warning)
    return spec


def _resolve_student(source: ModelSource, compute: Compute) -> ModelSpec:
    """Return the spec of a pdmd student. It is sampled as it was trained, but for its size and added LoRAs."""
    assert source.student
    size = stated_by(Origin.OWN_FILE, source.settings).only(*SIZE_KEYS)
    stated = size | as_trained(source.student.grid, Origin.TRAINING) | source.sampling
    added = added_loras(source, _loras_in(source.options))
    return ModelSpec.of(source, compute=compute, sampling=_decided(stated.values, stated.history), added_loras=added)


def _resolve_other_teacher(source: ModelSource, compute: Compute) -> ModelSpec:
    """Return the spec of a teacher that is no pipeline, such as a user's module. It takes pdmd's Euler steps."""
    options = source.options
    return ModelSpec.of(
        source,
        compute=compute,
        guidance=options.get("guidance"),
        negative_prompt=options.get("negative_prompt"),
        sampling=_decided(options | {"scheduler": EULER}, source.sampling.history),
    )


def _resolve_pipeline(source: ModelSource, compute: Compute, downloads: bool) -> ModelSpec:
    """Return the spec of a diffusers pipeline, with or without LoRAs."""
    from pdmd.sample.foreign import choice, unused_options  # loads diffusers

    # Whatever the user has left open is taken from the headers of a pdmd student's LoRA files, and then from a public
    # student's official settings. Training ignores both, so a student's teacher does too.
    overrides, options = dict(source.teacher_settings), source.options
    headers = [] if source.teacher_of else read_headers(source.loras, downloads)
    experts = expert_files(source, headers) if headers else None
    if experts:
        options = experts.options
    public = _public_student(source, options)
    if public:
        overrides, options = _with_official_defaults(source, options, public.sampling.values)
    in_files = _with_model_settings(source, overrides)
    values = in_files | options
    history = _history_of(source, public, experts)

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

    spec = ModelSpec(
        source,
        compute,
        overrides=overrides | source.sampling.pick("shift"),
        guidance=options.get("guidance"),
        negative_prompt=options.get("negative_prompt"),
        own_loras=own,
        added_loras=added_loras(source, added),
        boundaries=experts.boundaries if experts else (),
        copies_denoiser=bool(experts and experts.copies_denoiser),
        sampling=_decided(values | sampler.values, [*sampler.history, *history]),
        pipeline_class=pipeline_class,
    )
    unused_options.check_pipeline(spec, public)
    if not (source.teacher_of or public or experts or source.without_alias.student):
        check_unknown_student(spec)
    return spec


def _public_student(source: ModelSource, options: Values) -> PublicStudent | None:
    """Return the public student that the model or one of its LoRAs is; None if pdmd's own training has decided."""
    model = source.without_alias
    if source.teacher_of or model.student or "grid" in options:
        return None
    return recognise_public_student(model.name, model.files.class_name, options.get("lora", ()))


def _history_of(source: ModelSource, public: PublicStudent | None, experts: ExpertFiles | None) -> History:
    """Return what each origin has stated, the weakest first. It only tells the user where each value comes from."""
    stated = _settings_of(source.without_alias)
    if public:
        stated |= public.sampling
    if experts:
        stated |= experts.from_headers
    stated |= stated_by(Origin.TRAINING if source.teacher_of else Origin.YOUR_FILE, source.teacher_settings)
    return [*stated.history, *source.sampling.history]


def _with_official_defaults(source: ModelSource, options: Values, official: Values) -> tuple[Values, Values]:
    """Return the overrides and the options, with the `official` settings that the user has not replaced.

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


def _with_model_settings(source: ModelSource, overrides: Values) -> Values:
    """Return the model's own settings with the `overrides` on top, apart from displaced steps and levels."""
    settings = _settings_of(source.without_alias).values
    if _has_levels_in_users_file(source):
        settings = _without_steps(settings)
    settings |= overrides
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
