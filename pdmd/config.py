"""The configuration of a training run: a frozen dataclass, TOML recipes, strict overrides."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from inspect import signature
from pathlib import Path
from typing import Annotated, Any, Literal

from pdmd.errors import UserError, check_choices, check_known
from pdmd.io.files import cache_folder, parse_toml
from pdmd.io.strict import Count, CountOr0, NotNegative, Positive, Range, Share, check, read
from pdmd.plan import METHODS, FakeSamples, Interval, Plan, Regression, Target, WarmStart, Weight, with_options
from pdmd.recipes import FOR_IMAGES, find_recipe
from pdmd.teachers import Compute, Guidance, faster_dtype
from pdmd.teachers.sources.names import lora_paths

Training = Literal["full", "lora"]
Precision = Literal["float32", "bfloat16", "auto"]
# More than this is a slip, and would fill the memory before it is noticed.
Steps = Annotated[int, Range(1, 1000)]
Samples = Annotated[int, Range(0, 10**6)]
#: An adapter needs this many times the learning rate of a whole network to learn as fast: docs/teachers.md.
ADAPTER_RATE = 10
#: The settings that a resumed run may change: where its files lie, how it is computed and watched, and its length.
ON_RESUME = (
    *("teacher", "teacher_lora", "start_from", "prompts", "embeddings"),
    *("device", "dtype", "accumulate", "context", "checkpointing", "offload", "compile", "attention", "tune"),
    *("keep_attention", "checkpoint_every", "keep", "probe_every", "stop_if_stuck", "generator_steps"),
)
#: Whoever sets one of these without a method means `phased`: they are about its phases or about F.
OF_PHASED = (
    *("phases", "boundary", "sgts", "interval", "early_steps", "phase_steps", "pool", "pool_refresh"),
    *("warm_start", "warm_start_method", "warm_start_lr"),
    *("fits", "image_fits", "reuse_sample", "target", "weight", "t_shift", "fake_samples"),
    *("fake", "fake_rank", "fake_alpha", "fake_lr", "fake_lr_width", "fake_experts"),
)
#: Values as Python writes them, where TOML differs.
PYTHON_WORDS = {"True": True, "False": False, "None": None}


@dataclass(frozen=True)
class Config:
    """Every setting of a run. None: the method or the teacher decides. docs/settings.md is written from the comments:
    a heading on a line of its own, and one sentence beside each field."""

    # Start here
    method: str = "phased"  # [Which there are, and each teacher's default](train.md).
    teacher: str = "sprites"  # `sprites`, `sprites-i2v`, `mixture`, a diffusers folder or a hub id.
    teacher_lora: str = ""  # A LoRA file of yours to merge into the teacher; for Wan2.2-A14B two, with a comma.
    teacher_lora_strength: float = 1.0  # The strength of that file.
    start_from: str = ""  # A student to start from, in place of the teacher: [how](train.md#go-on).
    seed: Annotated[int, Range(0, 2**62)] = 0  # Seed of all random numbers in the run.
    # The method
    steps: Steps = 4  # Sampling steps of the student; `dmd` always has one.
    phases: Steps | None = None  # Number of phases, each with its own expert (`phased` only; two by default).
    points: Count | None = None  # How often each step asks the teacher (`trajectory`: 2, `path`: 3).
    boundary: Count | None = None  # Steps in the first phase (`phased` only; split evenly by default).
    shift: Positive = 5.0  # Time shift of the sampling steps; above 1 they move towards noise.
    sgts: bool | None = None  # Stop at a random step inside a phase (`phased` only; on by default).
    interval: Interval | None = None  # Noise levels t of a phase down to s: `nested` (s, 1) or `disjoint` (s, start).
    target: Target | None = None  # What F learns to predict: `exact`, `x0`, or `naive`, which is known to fail.
    weight: Weight | None = None  # Weight of the student's gradient: `paper`, or `normalised` as in DMD.
    t_shift: Positive = 1.0  # Time shift of t over (0, 1), cut to the phase: 1 is even; recipes for Wan use 5 to 8.
    fake_samples: FakeSamples | None = None  # What F learns from: `stopped` rollouts or `finished` ones.
    fits: CountOr0 | None = None  # Updates of F before each update of the student.
    reuse_sample: bool | None = None  # The last of these learns from the student's own samples, which saves a rollout.
    ema: Share | None = None  # Decay of the student's averaged weights, which are then exported; 0 turns it off.
    # Networks
    student: Training = "full"  # `full` trains a copy of the teacher's network, `lora` trains adapters on it.
    student_rank: Count = 64  # Rank of the student's adapters.
    student_alpha: Positive = 8.0  # Alpha of the student's adapters.
    fake: Training = "full"  # The same for F.
    fake_rank: Count = 64  # Rank of F's adapters.
    fake_alpha: Positive = 8.0  # Alpha of F's adapters.
    fake_experts: bool = True  # F has an expert for each of the teacher's, as Wan2.2-A14B has two; false: only one.
    # Length and batch
    generator_steps: Count = 400  # Updates of the student in total, those of the warm start included.
    early_steps: CountOr0 = 0  # Updates in each phase but the last; 0 splits them evenly.
    phase_steps: tuple[CountOr0, ...] = ()  # The same with a number for each of these phases, such as `[0]` for none.
    batch: Count = 16  # Samples per update, over all processes.
    accumulate: Count = 1  # Compute a batch in this many parts, to save memory.
    context: Count = 1  # This many processes share the tokens of one sample.
    # Warm start
    warm_start: CountOr0 = 0  # Updates by regression before the phases of a method with F: [why](train.md#warm-start).
    warm_start_method: Regression = "path"  # The method of these updates: `path` or `trajectory`.
    warm_start_lr: Positive | None = None  # Their learning rate, which falls to zero; by default `lr`.
    # Speed and memory
    dtype: Precision = "float32"  # Precision of matrix products and frozen weights; `auto` takes the faster one.
    checkpointing: bool = False  # Recompute activations in the backward pass: less memory, more time.
    keep_attention: bool = (
        False  # With `checkpointing`, keep attention's output: [faster](teachers.md#speed), more memory.
    )
    offload: bool = False  # Keep activations in the CPU's memory until the backward pass.
    compile: bool = False  # Compile the transformer's blocks with torch.compile.
    attention: Literal["torch", "cudnn", "flash3"] = (
        "torch"  # What computes attention: [teachers.md](teachers.md#speed).
    )
    tune: bool = True  # A long run chooses `attention`, `compile` and `keep_attention`, unless you set one.
    device: str = "cpu"  # Where the networks run, in torch's names: `cpu`, `cuda`, `cuda:1`.
    # Optimisers (AdamW)
    lr: Positive = 1e-4  # Learning rate of the student. With `student=full` in place of adapters, a tenth of it.
    fake_lr: Positive = 1e-4  # Learning rate of F. An adapter's default is 10 times that of a whole F.
    lr_width: CountOr0 = 0  # Adapters' rates hold for transformers this wide; narrower ones learn faster. 0: for all.
    fake_lr_width: CountOr0 | None = None  # The same for F alone; by default `lr_width`.
    lr_decay: bool = False  # The student's rate warms up, then falls linearly to zero at the end of each phase.
    beta1: Share = 0.0  # Decay of the mean of the gradients.
    beta2: Share = 0.999  # Decay of the mean of their squares.
    # The teacher's guidance
    guidance: NotNegative | None = None  # Weight of classifier-free guidance; 1 turns it off.
    guidance_2: NotNegative | None = None  # The same for the low-noise expert of Wan2.2; needs `guidance`.
    negative_prompt: str | None = None  # What guidance steers away from.
    # Data
    image_every: CountOr0 = 4  # Train every n-th step on single frames; 0: never.
    image_fits: CountOr0 | None = None  # Updates of F in such a step, which are cheap; by default `fits`.
    prompts: str = ""  # A file of prompts: text, JSON or a table ([which](train.md#prompts)).
    prompt_count: Annotated[int, Range(1, 10**6)] = 2048  # How many prompts to use when there is no file.
    embeddings: str = ""  # Cache for prompt embeddings; by default `~/.cache/pdmd/embeddings`.
    pool: Samples = 512  # Start a later phase from the newest samples, this many; 0 computes new ones each time.
    pool_refresh: CountOr0 | None = None  # Replace them all after this many updates; 0: never. By default a batch each.
    # Checkpoints and health
    checkpoint_every: Count = 50  # Updates between two checkpoints.
    keep: Count = 2  # Number of checkpoints to keep.
    probe_every: CountOr0 = 30  # Updates between two health checks; 0: never.
    stop_if_stuck: bool = True  # A long run stops early if its student [will hardly learn](train.md#watch-a-run).

    def __post_init__(self) -> None:
        check_choices(self)

    @cache  # noqa: B019 - settings are few and small; the memory estimate asks for the plan again and again
    def plan(self) -> Plan:
        """The method's plan with this run's options. Raises UserError for what the method does not take."""
        check_known(f"no method {self.method!r}", self.method, METHODS)
        make = METHODS[self.method]
        options: dict[str, Any] = {"phases": self.phases, "boundary": self.boundary, "interval": self.interval}
        options |= {"random_stop": self.sgts, "steps": self.steps, "shift": self.shift, "points": self.points}
        options = {name: value for name, value in options.items() if value is not None}
        parameters = signature(make).parameters
        takes_all = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
        for name in [name for name in options if not (takes_all or name in parameters)]:
            del options[name]
            if name not in ("steps", "shift"):  # every run has these, also one of `dmd`
                raise UserError(f"method {self.method} takes no {'sgts' if name == 'random_stop' else name}")
        try:
            plan = make(**options)
        except ValueError as error:
            raise UserError(f"method {self.method}: {error}") from None
        if self.warm_start:
            if not plan.has_fake:
                raise UserError(f"method {self.method} is a regression already and takes no warm_start")
            plan = replace(plan, warm_start=WarmStart(self.warm_start, METHODS[self.warm_start_method]()))
        self._check_lengths(len(plan.stages))
        names = "target", "weight", "fits", "ema", "t_shift", "fake_samples", "reuse_sample"
        return with_options(plan, **{name: getattr(self, name) for name in names})

    def _check_lengths(self, stages: int) -> None:
        """Raises UserError unless the updates can be shared between the warm start and the stages."""
        left = self.generator_steps - self.warm_start
        total = f"generator_steps {self.generator_steps}"
        total += f", less warm_start {self.warm_start}," if self.warm_start else ""
        if not self.phase_steps:
            if left < stages:
                raise UserError(f"{total} are fewer than the phases, {stages}")
            if self.early_steps * (stages - 1) >= left:
                raise UserError(f"early_steps {self.early_steps} leave none of {left} for the last phase")
        elif self.early_steps:
            raise UserError("phase_steps and early_steps both set the updates of the early phases; leave one out")
        elif len(self.phase_steps) != stages - 1:
            raise UserError(
                f"phase_steps takes a number for each phase but the last, which gets the rest: {stages - 1} for method "
                f"{self.method}, not {len(self.phase_steps)}"
            )
        elif sum(self.phase_steps) > left:
            raise UserError(f"{total} are fewer than phase_steps, {sum(self.phase_steps)}")

    @property
    def stage_lengths(self) -> tuple[int, ...]:
        """The updates of each of the plan's stages. The last one has what the others and the warm start leave."""
        stages, left = len(self.plan().stages), self.generator_steps - self.warm_start
        early = self.phase_steps or (self.early_steps or left // stages,) * (stages - 1)
        return (*early, left - sum(early))

    @property
    def guidance_weights(self) -> Guidance | None:
        """The weights w that replace the teacher's own. Raises UserError for the second without the first."""
        if self.guidance_2 is None:
            return self.guidance
        if self.guidance is None:
            raise UserError("guidance_2 is the second of two weights: set guidance as well")
        return (self.guidance, self.guidance_2)

    @property
    def compute(self) -> Compute:
        dtype = faster_dtype(self.device) if self.dtype == "auto" else self.dtype
        return Compute(
            dtype, self.checkpointing, self.offload, self.compile, self.device, self.attention, self.keep_attention
        )

    def rows_at_once(self, processes: int) -> int:
        """How many samples a process computes at once in a training step, at most. `processes` share the batch."""
        return -(-self.batch * self.context // (processes * self.accumulate))

    @property
    def lora_files(self) -> list[str]:
        """The LoRA files to merge into the teacher."""
        return lora_paths(self.teacher_lora)

    @property
    def embeddings_folder(self) -> Path:
        """Where prompt embeddings are kept."""
        return Path(self.embeddings).expanduser() if self.embeddings else cache_folder("embeddings")


def make_config(
    method: str | None = None,
    teacher: str | None = None,
    recipe: Path | None = None,
    overrides: Sequence[str] = (),
) -> Config:
    """A configuration: the teacher's recipe, over it what the file `recipe` states, then the `key=value` overrides.
    `recipe` can also name a recipe in pdmd/recipes, which replaces the teacher's. Unless the user chooses a method,
    a teacher of images gets FOR_IMAGES.

    Raises UserError for an unknown key, with the nearest one, for a value of the wrong type or range, and for a file of
    prompts that does not exist.
    """
    changed = check(Config, dict(map(_parse_override, overrides)), "--set")
    teacher = changed.get("teacher") or teacher
    layers = find_recipe(recipe, teacher)
    options = {key: value for key, value in (("method", method), ("teacher", teacher)) if value is not None} | changed
    method = options.get("method") or layers.stated.get("method") or layers.base.get("method") or Config.method
    chosen = {*options, *layers.stated}
    if layers.for_images and not chosen & {"method", "phased", *OF_PHASED}:
        method = options["method"] = FOR_IMAGES
    own = for_method(layers.stated, method, str(recipe)) | options
    base = for_method(layers.base, method, layers.name)
    untuned = {"tune": False} if own.keys() & {"attention", "compile", "keep_attention"} else {}
    config = resolved(Config(**_with_lengths_for(_with_rates_for(base, own), own) | untuned | own))
    check_files(config)
    config.plan()
    return config


def _with_rates_for(recipe: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """The recipe, with learning rates that fit the user's `own` settings. A rate that the user states is used as it is,
    and leaves the other rate alone."""
    recipe = dict(recipe)
    fake = recipe.get("fake", Config.fake)
    if "fake_lr" in recipe and own.get("fake", fake) != fake:
        recipe["fake_lr"] *= 1 / ADAPTER_RATE if fake == "lora" else ADAPTER_RATE
    if "lr" in recipe and (recipe.get("student"), own.get("student")) == ("lora", "full"):
        recipe["lr"] /= ADAPTER_RATE
    if recipe.get("lr_width") and "lr_width" not in own:
        if ("lr" in own) != ("fake_lr" in own):
            recipe["fake_lr_width"] = 0 if "fake_lr" in own else recipe["lr_width"]
        if "lr" in own:
            recipe["lr_width"] = 0
    return recipe


def _with_lengths_for(recipe: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """The recipe, with a warm start that fits the user's `own` settings. It keeps its share of a shorter or longer run,
    as far as the phases leave room. A run that starts from a student needs none, and then every phase is trained.
    The recipe's boundary between the phases holds only for its own numbers of steps and phases."""
    recipe = dict(recipe)
    if "warm_start" not in recipe:
        return recipe
    total = own.get("generator_steps", recipe.get("generator_steps", Config.generator_steps))
    share = math.ceil(recipe["warm_start"] * total / recipe.get("generator_steps", Config.generator_steps))
    if own.keys() & {"early_steps", "phases"}:
        recipe.pop("phase_steps", None)
    if own.keys() & {"steps", "phases"}:
        recipe.pop("boundary", None)
    early_phases = (own.get("phases") or 2) - 1
    early = own.get("phase_steps") or recipe.get("phase_steps") or [own.get("early_steps") or 1] * early_phases
    recipe["warm_start"] = 0 if own.get("start_from") else max(0, min(share, total - sum(early) - 1))
    if not own.get("warm_start", recipe["warm_start"]):
        recipe.pop("phase_steps", None)
    return recipe


def resolved(config: Config) -> Config:
    """The configuration with the dtype that `auto` chooses on this machine, so that a resumed run keeps it."""
    return replace(config, dtype=config.compute.dtype)


def resume_changes(overrides: Sequence[str]) -> dict[str, Any]:
    """The `key=value` overrides of a resumed run. Raises UserError for a setting that is not in ON_RESUME."""
    changes = check(Config, dict(map(_parse_override, overrides)), "--set")
    if fixed := [key for key in changes if key not in ON_RESUME]:
        raise UserError(
            f"--resume takes the run's own settings, and {fixed[0]} cannot change; for other settings, start a new run "
            "with --set start_from=RUN (docs/train.md)"
        )
    return changes


def check_files(config: Config) -> None:
    """Raises UserError if the file of prompts or a LoRA file does not exist."""
    if config.prompts and not Path(config.prompts).exists():
        raise UserError(f"cannot read prompts {config.prompts}: there is no such file")
    for file in config.lora_files:
        if not file.endswith(".safetensors"):
            raise UserError(f"cannot read teacher_lora {file}: its name must end in .safetensors")
        if not Path(file).is_file():
            raise UserError(f"cannot read teacher_lora {file}: there is no such file")


def for_method(recipe: Mapping[str, Any], method: str, where: str) -> dict[str, Any]:
    """A recipe's settings. Those in a table with the method's name replace the others. Raises UserError, beginning with
    `where`, for a wrong one in any table."""
    tables = {key: value for key, value in recipe.items() if key in METHODS and isinstance(value, dict)}
    settings = check(Config, {key: value for key, value in recipe.items() if key not in tables}, where)
    return settings | {key: check(Config, table, f"{where}, [{key}]") for key, table in tables.items()}.get(method, {})


def from_dict(values: Mapping[str, Any], where: str) -> Config:
    """A configuration as a run folder keeps it; strict like a recipe."""
    return read(Config, values, where)


def _parse_override(text: str) -> tuple[str, Any]:
    """The key and the value of `key=value`. Values are written as in TOML or Python; anything else is a string."""
    key, equals, value = (part.strip() for part in text.partition("="))
    if not equals:
        raise UserError(f"--set {text!r}: expected key=value")
    is_text = key not in Config.__annotations__ or Config.__annotations__[key].startswith("str")
    try:
        parsed = parse_toml(f"v = {value}")["v"]
    except ValueError:
        parsed = value if is_text else _python_value(value)
    if not is_text and isinstance(parsed, float) and parsed.is_integer() and "e" in value.lower():
        return key, int(parsed)  # 1e3 may be a number of steps; a setting for any number takes a whole one too
    return key, parsed


def _python_value(text: str) -> Any:
    """True, False, None, or a number such as .5 or 05; else the text itself."""
    if text in PYTHON_WORDS:
        return PYTHON_WORDS[text]
    for number in int, float:
        with suppress(ValueError):
            return number(text)
    return text
