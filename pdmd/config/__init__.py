"""Puts a run's `Config` together from recipes and the user's options.

settings.py  defines Config, which has every setting with its default and its meaning; add a new setting there
recipes/     the settings that suit each kind of teacher
run_record/  reads the settings and the teacher that a run has recorded
habits.py    hints for people who type another tool's setting, option or command

`make_config` takes each setting from the last of these layers that has it:

1. The defaults in `Config`.
2. The built-in recipe for the teacher, from recipes/.
3. The user's own recipe file, from --recipe.
4. The overrides: `--set KEY=VALUE` on the command line, or the keywords of `pdmd.distill`.

The built-in recipe adapts to the user's settings, for example with a shorter warm start and EMA for a shorter run. A
value that the user has set is never adapted. An unknown key or a wrong value is an error.

A recipe is a TOML file of settings. In their names, `fake` is the critic, `fits` are its updates, and `generator_steps`
is the number of the student's updates. The "warm start" is an optional first part of training without a critic.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, get_type_hints

from pdmd.config.habits import hint_for_setting
from pdmd.config.recipes import DEFAULT_METHOD, FOR_IMAGES, Recipe, find_recipe
from pdmd.config.settings import MOST_PROMPTS, Config
from pdmd.config.settings import Training as Training  # the manual shows it under this module's name
from pdmd.errors import UserError
from pdmd.io.files import parse_toml
from pdmd.io.strict import check, read
from pdmd.plan import METHODS
from pdmd.teachers import PIPELINE
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.lora_files import is_on_disk
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.name_checks import full_name

#: Settings that override a recipe: as KEY=VALUE, or as Python's values.
Overrides = Sequence[str] | Mapping[str, Any]
#: A LoRA adapter needs this many times the learning rate of full fine-tuning to learn as fast.
ADAPTER_RATE = 10
#: The settings that a resumed run may change although they affect what it learns. Such a change is recorded with the
#: run and with its student.
RECORDED_CHANGES = ("lr", "fake_lr", "warm_start_lr", "fits", "image_fits")
#: The other settings that pdmd's messages advise changing when a run is resumed. Suppose that the user resumes with
#: accumulate=4 in place of 2, and a cluster later restarts the job with its old recipe, which still says 2. The run
#: remembers that 2 was replaced, so that the old recipe does not undo the change.
ADVISED_CHANGES = (
    "dtype",
    "accumulate",
    "checkpointing",
    "offload",
    "keep_attention",
    "probe_every",
    "generator_steps",
)
#: All settings that a resumed run may change. Besides RECORDED_CHANGES, they say where its files are, how it is
#: computed, saved and validated, and how long it is.
ON_RESUME = (
    *RECORDED_CHANGES,
    *("teacher", "teacher_lora", "start_from", "prompts", "embeddings"),
    *("device", "dtype", "accumulate", "context", "checkpointing", "offload", "compile", "attention", "tune"),
    *("keep_attention", "checkpoint_every", "keep", "probe_every", "stop_if_stuck", "generator_steps"),
)
#: The lists that a repeated --set extends, as a repeated --lora does in sampling. An empty value clears the list.
JOINED_SETTINGS = ("teacher_lora", "sizes", "size_shares")
#: The defaults that `_adapted_to_run` and `_defaults_for` choose once, when a run begins.
CHOSEN_AT_START = ("ema", "prompt_count", "student_experts", "lr_width")
#: The settings that only a method with a critic uses. A warm start needs such a method too.
CRITIC_SETTINGS = (
    *("sgts", "interval", "warm_start", "warm_start_method", "warm_start_lr"),
    *("fits", "image_fits", "reuse_sample", "target", "weight", "t_shift", "t_floor", "fake_samples"),
    *("fake", "fake_rank", "fake_alpha", "fake_lr", "fake_lr_width", "fake_experts"),
)
#: The EMA starts as the initial weights. By default, they have at most this share in the finished student.
INITIAL_SHARE_IN_EMA = 0.1
#: Values as Python writes them, where TOML differs.
PYTHON_WORDS = {"True": True, "False": False, "None": None}


def make_config(
    method: str | None = None, teacher: str | None = None, recipe: Path | None = None, overrides: Sequence[str] = ()
) -> Config:
    """Return a run's configuration: the teacher's recipe, overridden by the file `recipe`, and then by the `key=value`
    overrides. `recipe` can also name a recipe in pdmd/config/recipes, which replaces the teacher's recipe.

    Raises UserError for an unknown key, for a value of the wrong type or range, for a missing file of prompts, and for
    a teacher whose configuration files cannot be read.
    """
    return choose(method, teacher, recipe, overrides).config


@dataclass(frozen=True)
class Choice:
    """A new run's configuration, with what a command tells the user about it.

    recipe     the recipes that the settings come from, with the resolved teacher
    stated     the names of the settings that the user has set, as options or in a recipe file
    notes      the lines that a new run and its dry run print first
    usual_ema  the recipe's decay of the EMA if the run is too short for it, and otherwise None
    """

    config: Config
    recipe: Recipe
    stated: frozenset[str]
    notes: tuple[str, ...]
    usual_ema: float | None


def choose(
    method: str | None,
    teacher: str | None,
    recipe: Path | None,
    overrides: Overrides,
    find: Callable[[str], ModelSource] = find_planned,
) -> Choice:
    """Return the configuration that `make_config` describes, with its recipe and what to tell the user about it. `find`
    resolves the teacher's name."""
    options = _options(method, teacher, overrides)
    recipes = find_recipe(recipe, options.get("teacher"), find)
    _check_default_method_has_critic(recipes, options)
    choice = combine(options, recipes, str(recipe))
    _check_steps(choice)
    return choice


def combine(options: Mapping[str, Any], recipes: Recipe, file: str = "") -> Choice:
    """Return the `options` over the user's recipe `file`, over the built-in recipe.

    Unlike `choose`, this does not refuse settings that the method ignores.
    """
    options = dict(options)
    hub_id = full_name(recipes.teacher.name)
    if recipes.teacher.snapshot and hub_id != recipes.teacher.name:  # other programs do not know pdmd's short names
        options["teacher"] = hub_id
        recipes = replace(recipes, teacher=replace(recipes.teacher, name=hub_id))
    method = options.get("method", recipes.default_method)

    # `recipes.base` has the settings of the built-in recipe, and `recipes.stated` those of the user's file.
    user_settings = for_method(recipes.stated, method, file) | options
    settings = _defaults_for(recipes, method, user_settings) | user_settings | {"method": method}
    config = resolved(Config(**settings))
    check_files(config)  # before the plan, which loads torch
    if "t_shift" not in settings:  # the method's own value then applies, and not the default in Config
        config = replace(config, t_shift=config.method_plan().t_shift)
    adapted = _adapted_to_run(config, recipes.teacher, user_settings)
    usual_ema = config.plan().ema if adapted.ema != config.ema else None

    notes = []
    if recipes.for_images and "method" not in user_settings:
        notes.append(f"the method is {method}, the default for image teachers")
    if usual_ema:
        notes.append(f"the run is short, so its EMA has a decay of {adapted.ema:g} instead of {usual_ema:g}")
    if caveat := _caveat_on_weight(config, recipes, user_settings):
        notes.append(caveat)
    return Choice(adapted, recipes, frozenset(user_settings), tuple(notes), usual_ema)


def _adapted_to_run(config: Config, teacher: ModelSource, user_settings: Mapping[str, Any]) -> Config:
    """Return the configuration with the defaults that depend on the run's length and on its teacher's networks."""
    defaults: dict[str, Any] = {}
    if config.plan().ema > longest_ema(config):
        defaults["ema"] = longest_ema(config)
    if config.prompts:
        defaults["prompt_count"] = prompts_needed(config)
    if has_several_networks(teacher):
        defaults["student_experts"] = True
    return replace(config, **{key: value for key, value in defaults.items() if key not in user_settings})


def longest_ema(config: Config) -> float:
    """Return the highest decay that leaves the initial weights no more than INITIAL_SHARE_IN_EMA, in three decimals.

    After n updates their share is decay ** n, so the shortest stage decides. After a warm start any decay will do,
    since the EMA then starts from a student.
    """
    if config.warm_start:
        return 1.0
    return math.floor(1000 * INITIAL_SHARE_IN_EMA ** (1 / config.shortest_stage)) / 1000


def prompts_needed(config: Config) -> int:
    """Return how many prompts of a file are worth encoding: a batch for each update of the student and of the critic.

    A short run still gets as many as there are built-in prompts, since it may be extended.
    """
    critic_updates = max(config.plan().fits, config.image_fits or 0)
    draws = config.generator_steps * (1 + critic_updates) * config.batch
    return min(max(draws, Config.prompt_count), MOST_PROMPTS)


def has_several_networks(teacher: ModelSource) -> bool:
    """Return whether a teacher switches networks between noise levels, as Wan2.2-A14B does."""
    if teacher.kind != PIPELINE:
        return False
    model = teacher.pipeline
    has_two_transformers = model.planned.experts > 1 if model.planned else "transformer_2" in model.files.parts
    return has_two_transformers or bool(teacher.student and teacher.student.bounds)


def _check_steps(choice: Choice) -> None:
    """Raise UserError if the user has set `steps` and the method ignores it, as `dmd` does."""
    config = choice.config
    steps = len(config.plan().experts)  # `experts` names the network of each sampling step
    if "steps" in choice.stated and config.steps != steps:
        raise UserError(
            f"method {config.method} has {steps} sampling step(s), not steps={config.steps}; leave out steps, or for "
            f"DMD with {config.steps} steps, use --method few-step"
        )


def _check_default_method_has_critic(recipes: Recipe, options: Mapping[str, Any]) -> None:
    """Raise UserError if the user has set up a critic for an image teacher, whose default method has none."""
    user_settings = {**recipes.stated, **options}
    if not recipes.for_images or "method" in user_settings:
        return
    if keys := [key for key in CRITIC_SETTINGS if key in user_settings]:
        raise UserError(
            f"{FOR_IMAGES}, the default method for image teachers, has no critic and would not use {', '.join(keys)}; "
            f"leave that out, or add --method {DEFAULT_METHOD}"
        )


def _defaults_for(recipe: Recipe, method: str, user_settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the built-in recipe's settings for a method, adapted to the user's settings."""
    defaults = for_method(recipe.base, method, recipe.name)
    defaults = _with_learning_rates_for(defaults, user_settings)
    defaults = _with_warm_start_for(defaults, user_settings)
    defaults = recipe.with_accumulate_for(defaults, user_settings)
    # `boundary` counts the steps of the first phase. It holds only for the recipe's own steps and phases.
    if user_settings.keys() & {"steps", "phases"}:
        defaults.pop("boundary", None)
    if "sizes" in user_settings:  # likewise, a recipe's shares hold only for its own sizes
        defaults.pop("size_shares", None)
    return defaults


def _caveat_on_weight(config: Config, recipe: Recipe, user_settings: Mapping[str, Any]) -> str:
    """Return a line that says that a recipe for the paper's experiments does not use the paper's gradient weight.

    It is "" if the user has chosen the weight, or if the method has no critic and therefore uses no weight.
    """
    if not recipe.is_of_paper or "weight" in user_settings or config.weight == "paper" or not config.plan().has_fake:
        return ""
    return (
        f"{recipe.name} uses DMD's {config.weight} gradient weight, which is not the paper's; for the paper's "
        "weight, add --set weight=paper"
    )


def _options(method: str | None, teacher: str | None, overrides: Overrides) -> dict[str, Any]:
    """Return the checked settings that the command line or the call of `pdmd.distill` gives."""
    named = {key: value for key, value in (("method", method), ("teacher", teacher)) if value is not None}
    if isinstance(overrides, Mapping):
        return named | _checked_settings(overrides, "pdmd.distill")
    parsed: dict[str, Any] = {}
    for key, value in map(parse_override, overrides):
        is_repeated_list = key in JOINED_SETTINGS and key in parsed and value not in ("", [])
        parsed[key] = _joined(parsed[key], value) if is_repeated_list else value
    return named | _checked_settings(parsed, "--set")


def _joined(first: Any, second: Any) -> Any:
    """Return two values of a setting as one list. File names are a text with commas."""
    if isinstance(first, str) and isinstance(second, str):
        return f"{first},{second}" if first else second
    items = []
    for value in first, second:
        items += value if isinstance(value, list) else [value]
    return items


def _checked_settings(settings: Mapping[str, Any], where: str) -> dict[str, Any]:
    """Return settings, each converted to its type. Raises UserError, beginning with `where`, for a wrong setting."""
    for key in settings:
        if key not in Config.__dataclass_fields__:
            raise UserError(f"{where}: unknown key {key!r}; {hint_for_setting(key, Config.__dataclass_fields__)}")
    return check(Config, settings, where)


def _with_learning_rates_for(defaults: Mapping[str, Any], user_settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults with learning rates that suit the user's settings. A learning rate that the user sets is
    used unchanged, and does not affect the other network's learning rate."""
    defaults = dict(defaults)

    # LoRA needs a higher rate than full fine-tuning. So if the user switches the critic from one to the other, its
    # default rate is scaled by ADAPTER_RATE. The student's rate is only ever lowered, for a switch from LoRA to full.
    critic_training = defaults.get("fake", Config.fake)
    if "fake_lr" in defaults and user_settings.get("fake", critic_training) != critic_training:
        defaults["fake_lr"] *= 1 / ADAPTER_RATE if critic_training == "lora" else ADAPTER_RATE
    if "lr" in defaults and defaults.get("student") == "lora" and user_settings.get("student") == "full":
        defaults["lr"] /= ADAPTER_RATE

    return defaults | without_scaling(user_settings, defaults)


def without_scaling(user_settings: Collection[str], settings: Mapping[str, Any]) -> dict[str, int]:
    """Return the widths with which a learning rate that the user has set is used as it is, and the other rate stays.

    `lr_width` in the `settings` scales both rates by the transformer's width, unless the critic has its own
    `fake_lr_width`. A width of 0 turns the scaling off. If the user has set a width too, it is meant to apply.
    """
    if "lr_width" in user_settings:
        return {}
    student_width = settings.get("lr_width") or 0
    critic_width = student_width if settings.get("fake_lr_width") is None else settings["fake_lr_width"]
    widths = {}
    if "lr" in user_settings and student_width:
        widths = {"lr_width": 0, "fake_lr_width": critic_width}
    if "fake_lr" in user_settings and critic_width:
        widths["fake_lr_width"] = 0
    return {key: width for key, width in widths.items() if key not in user_settings}


def _with_warm_start_for(defaults: Mapping[str, Any], user_settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults with a warm start that suits the user's settings.

    The warm start keeps its fraction of the run: 100 of 400 updates become 50 if the user asks for 200. It is cut
    further if the phases would otherwise get too few updates. A run that starts from an earlier student gets none.

    The default `phase_steps`, the updates of the early phases, assume the recipe's phases and its warm start. So they
    are dropped if the user sets `early_steps` or `phases`, or if there is no warm start.
    """
    defaults = dict(defaults)
    if "warm_start" not in defaults:
        return defaults
    if user_settings.keys() & {"early_steps", "phases"}:
        defaults.pop("phase_steps", None)

    if user_settings.get("start_from"):
        defaults["warm_start"] = 0
    else:
        default_total = defaults.get("generator_steps", Config.generator_steps)
        total = user_settings.get("generator_steps", default_total)
        scaled_length = math.ceil(defaults["warm_start"] * total / default_total)
        room = total - _updates_of_early_phases(defaults, user_settings) - 1  # the last phase needs an update too
        defaults["warm_start"] = max(0, min(scaled_length, room))

    has_warm_start = bool(user_settings.get("warm_start", defaults["warm_start"]))
    if not has_warm_start:
        defaults.pop("phase_steps", None)
    return defaults


def _updates_of_early_phases(defaults: Mapping[str, Any], user_settings: Mapping[str, Any]) -> int:
    """Return how many updates the phases before the last need at least, together."""
    phase_steps = user_settings.get("phase_steps") or defaults.get("phase_steps")
    if phase_steps:
        return sum(phase_steps)
    phases: int = user_settings.get("phases") or 2
    updates_per_phase: int = user_settings.get("early_steps") or 1
    return updates_per_phase * (phases - 1)


def resolved(config: Config) -> Config:
    """Return the configuration with the dtype that `auto` chooses on this machine, so that a resumed run keeps it."""
    return replace(config, dtype=config.compute.dtype)


@dataclass(frozen=True)
class Stated:
    """The settings that a command gives explicitly, without any defaults. A resumed run compares them with its own.

    `options` come from the command line. `recipe` has the settings of the recipe that the command names, and is None if
    it names no recipe.
    """

    options: dict[str, Any]
    recipe: dict[str, Any] | None = None

    @property
    def settings(self) -> dict[str, Any]:
        return (self.recipe or {}) | self.options


def stated_settings(
    method: str | None,
    teacher: str | None,
    recipe: Path | None,
    overrides: Overrides,
    find: Callable[[str], ModelSource] = find_planned,
    stored_method: str | None = None,
) -> Stated:
    """Return the settings that a command gives explicitly. The arguments are those of `choose`.

    `stored_method` is the method of the run that the command resumes, and replaces the default method.

    Raises UserError for an unknown key, and for a value of the wrong type or range.
    """
    options = _options(method, teacher, overrides)
    if "teacher" in options:
        options["teacher"] = full_name(options["teacher"])
    if recipe is None:
        return Stated(options)
    recipes = find_recipe(recipe, options.get("teacher"), find)
    named_recipe = recipes.stated or recipes.base  # the user's file, or else the built-in recipe
    run_method = {"method": stored_method} if stored_method and "method" not in named_recipe else {}
    choice = combine(run_method | options, recipes, str(recipe))
    written = for_method(named_recipe, choice.config.method, str(recipe))
    if not recipes.stated:
        written = {key: value for key, value in written.items() if key not in CHOSEN_AT_START}
    settings = {key: getattr(choice.config, key) for key in written}
    if "teacher" in settings:
        settings["teacher"] = full_name(settings["teacher"])
    if written.get("dtype") == "auto":  # the run keeps its dtype, whatever `auto` would choose on this machine
        settings["dtype"] = "auto"
    return Stated(options, settings)


def check_files(config: Config) -> None:
    """Raise UserError if the file of prompts or a LoRA file does not exist."""
    if config.prompts and not Path(config.prompts).exists():
        raise UserError(f"cannot read prompts {config.prompts}: there is no such file")
    for file in config.lora_files:
        if not file.endswith(".safetensors"):
            raise UserError(f"cannot read teacher_lora {file}: its name must end in .safetensors")
        if is_on_disk(file) and not Path(file).is_file():
            raise UserError(f"cannot read teacher_lora {file}: there is no such file")


def for_method(recipe: Mapping[str, Any], method: str, where: str) -> dict[str, Any]:
    """Return a recipe's settings for a method. A table with the method's name, such as [phased], overrides the general
    settings. Raises UserError, beginning with `where`, for a wrong setting in any table."""
    tables = {key: value for key, value in recipe.items() if key in METHODS and isinstance(value, dict)}
    settings = _checked_settings({key: value for key, value in recipe.items() if key not in tables}, where)
    by_method = {key: _checked_settings(table, f"{where}, [{key}]") for key, table in tables.items()}
    return settings | by_method.get(method, {})


def from_dict(values: Mapping[str, Any], where: str) -> Config:
    """Return a run's stored configuration. Raises UserError, beginning with `where`, for a wrong key or value."""
    return read(Config, values, where)


def parse_override(text: str) -> tuple[str, Any]:
    """Return the key and the value of `key=value`. A value is read as TOML, or else as Python, or else as a string.

    For example, "lr=1e-4" gives ("lr", 0.0001), "sgts=False" gives ("sgts", False), and "phase_steps=10,20" gives
    ("phase_steps", [10, 20]).
    """
    key, equals, value = (part.strip() for part in text.partition("="))
    if not equals:
        raise UserError(f"--set {text!r}: expected key=value")
    default = getattr(Config, key, None)
    is_list = default == ()  # every setting that is a list is empty by default
    if value == "None" and (is_list or default == ""):  # a script may pass None for an empty list or an empty text
        return key, [] if is_list else ""
    if is_list and value and not value.startswith(("[", "(")):  # a list needs no brackets
        value = f"[{value}]"
    try:
        return key, parse_toml(f"v = {value}")["v"]
    except ValueError:
        # A text setting needs no quotes. The value of an unknown key stays text too, since the key is refused later.
        is_text = get_type_hints(Config).get(key, str) in (str, str | None)
        return key, value if is_text else _python_value(value)


def _python_value(text: str) -> Any:
    """Return the value of text that Python accepts and TOML does not: True, False, None, a number such as .5 or 05, or
    a list or tuple of these. Any other text is returned unchanged."""
    if text[:1] + text[-1:] in ("()", "[]"):
        items = [item.strip() for item in text[1:-1].split(",")]
        return [_python_value(item) for item in items if item]
    if text in PYTHON_WORDS:
        return PYTHON_WORDS[text]
    for number_type in int, float:
        with suppress(ValueError):
            return number_type(text)
    return text
