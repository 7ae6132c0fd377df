"""The settings of a training run (`Config`), and how they are put together from recipes and the user's options.

`make_config` takes each setting from the last of these layers that has it:

1. The defaults in `Config`.
2. The built-in recipe for the teacher. A recipe is a TOML file of settings, and pdmd/recipes has the built-in ones.
3. The user's own recipe file, from --recipe.
4. The overrides: `--set KEY=VALUE` on the command line, or the keywords of `pdmd.distill`.

The code calls layer 2 `defaults`, layer 4 `options`, and layers 3 and 4 together `user`. The built-in recipe adapts to
the user's settings, for example with a shorter warm start for a shorter run. An unknown key or a wrong value is an
error. `Config.plan` turns the settings into the Plan (plan.py) that the trainer follows.

In the names of settings, `fake` is the critic, `fits` are its updates, and `generator` is the student. A phase is a run
of consecutive sampling steps that has its own network. A stage is a phase, or several phases that are trained together.
The warm start is training by regression on the teacher, before a method with a critic begins.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from inspect import signature
from pathlib import Path
from typing import Annotated, Any, Literal

from pdmd.errors import UserError, check_choices, check_known
from pdmd.habits import hint_for_setting
from pdmd.io.files import cache_folder, parse_toml
from pdmd.io.strict import Count, CountOr0, NotNegative, Positive, Range, Share, check, read
from pdmd.plan import (
    METHODS,
    PAPER_NAMES,
    FakeSamples,
    Interval,
    Plan,
    Regression,
    Target,
    WarmStart,
    Weight,
    on_grid,
    with_floor,
    with_options,
    with_two_networks,
)
from pdmd.recipes import DEFAULT_METHOD, Recipe, find_recipe
from pdmd.teachers import Compute, Guidance, faster_dtype
from pdmd.teachers.sources.model_source import ModelSource, find_planned
from pdmd.teachers.sources.name_checks import full_name
from pdmd.teachers.sources.sampling import is_on_disk, lora_paths

Training = Literal["full", "lora"]
Precision = Literal["float32", "bfloat16", "auto"]
#: Settings that override a recipe: as KEY=VALUE, or as Python's values.
Overrides = Sequence[str] | Mapping[str, Any]
# Larger values are typos, and would fill the memory before anybody notices.
Steps = Annotated[int, Range(1, 1000)]
Samples = Annotated[int, Range(0, 10**6)]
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
#: Values as Python writes them, where TOML differs.
PYTHON_WORDS = {"True": True, "False": False, "None": None}


@dataclass(frozen=True)
class Config:
    """Every setting of a run. None means that the method or the teacher decides.

    docs/settings.md is generated from the comments below. Each section has a heading between `==` and an introduction,
    and each field has its description above it, after `#:`.
    """

    # == Start here ==
    # These settings say what is distilled, and how. `--teacher` and `--method` set the first two.

    #: The training method: `phased`, `sgts`, `few-step`, `stepwise`, `dmd`, `tdm`, `trajectory` or `path`. The [list of
    #: methods](methods.md) describes each.
    method: str = DEFAULT_METHOD
    #: The model to distil: a diffusers pipeline as a folder or a hub id, or a checkpoint file of SD 1.5 or SDXL. The
    #: built-in teachers are `sprites`, `sprites-i2v`, `pans` and `mixture`.
    teacher: str = "sprites"
    #: A LoRA to merge into the teacher before training, so that you distil your fine-tune. Give a `.safetensors` file,
    #: or `owner/name/FILE` on the hub. Separate several files with commas. Wan2.2-A14B takes a file for each of its two
    #: transformers, with the high-noise file first.
    teacher_lora: str = ""
    #: The scale of the LoRAs in `teacher_lora`. For example, 0.5 applies half of their effect.
    teacher_lora_strength: float = 1.0
    #: Start the student from earlier weights instead of the teacher's weights. Give a run, a checkpoint or a student,
    #: such as `runs/wan`. The optimiser and the critic start anew.
    start_from: str = ""
    #: The seed of all random numbers in training. Repeat a run with other seeds to see how much its outcome varies.
    seed: Annotated[int, Range(0, 2**62)] = 0

    # == The method ==
    # These settings shape the student's steps and the loss. Most people change only `steps`. The other settings serve
    # experiments with the method, and several apply only to some methods.

    #: The number of steps in which the student makes a sample. The method `dmd` always has one step.
    steps: Steps = 4
    #: The number of phases into which the steps are split. Each phase gets an expert. `phased` has two phases by
    #: default, and `trajectory` and `path` have one.
    phases: Steps | None = None
    #: How often a method without a critic evaluates the teacher within each of the student's steps. The default is 2
    #: for `trajectory` and 3 for `path`.
    points: Count | None = None
    #: The number of steps that the first expert takes. For example, 1 splits four steps into one and three. By default,
    #: `phased` splits the steps evenly. A method with one network, such as `sgts`, gets a second network for the
    #: remaining steps.
    boundary: Count | None = None
    #: The time shift of the student's steps. With 1 the steps are evenly spaced, and a higher value moves them towards
    #: high noise.
    shift: Positive = 5.0
    #: The noise levels of the student's steps. Leave it unset: pdmd fills it in for a teacher whose scheduler fixes the
    #: levels, such as Stable Diffusion.
    grid: tuple[float, ...] = ()
    #: Whether `phased` uses stochastic gradient truncation (SGTS) within a phase, which it does by default. A rollout
    #: then stops at a random step, and jumps to the end of the phase.
    sgts: bool | None = None
    #: The range of t at which a phase is trained. `nested` reaches from the phase's end up to pure noise, and is the
    #: default of `phased`. `disjoint` reaches only up to the phase's start, and is the default of `tdm`.
    interval: Interval | None = None
    #: What the critic learns to predict. `exact` is Phased DMD's target, which is also correct for samples that are
    #: still noisy. `x0` is the student's estimate of the clean sample, as in `tdm`. `naive` treats a noisy sample as
    #: clean, which is biased and serves as an ablation.
    target: Target | None = None
    #: How the student's gradient is weighted. `normalised` divides each sample's gradient by the sample's distance from
    #: the teacher's prediction, as in DMD. `paper` is the weight in the Phased DMD paper.
    weight: Weight | None = None
    #: The time shift of the noise levels t that are drawn in training. With 1 they are uniform, and a higher value
    #: draws high noise more often. Public recipes for Wan use 5 to 8.
    t_shift: Positive = 1.0
    #: The lowest noise level t at which an early phase is trained; 0 sets no limit. For example, with 0.875 the first
    #: of two phases is trained only from t = 0.875 up, which on Wan2.2 is the range of the high-noise network. The last
    #: phase is never limited, and neither is a phase with a step that starts at or below this value.
    t_floor: Share = 0.0
    #: Which of the student's rollouts the critic learns from. `stopped` rollouts end at a random step, as in the
    #: student's updates with SGTS. `finished` rollouts take all steps, as in sampling. The default is `stopped`.
    fake_samples: FakeSamples | None = None
    #: The number of critic updates for each student update. More updates help the critic to keep up with the student,
    #: and take more time.
    fits: CountOr0 | None = None
    #: Whether the last critic update reuses the samples of the student's update, as in the published DMD2. That saves
    #: one rollout for each update. It is off by default.
    reuse_sample: bool | None = None
    #: The decay of the exponential moving average (EMA) of the student's weights. The finished student has the averaged
    #: weights. 0 turns the average off.
    ema: Share | None = None

    # == Networks ==
    # The student and the critic both start as the teacher. Each can be trained fully or as a LoRA, which needs less
    # memory. `--student` and `--fake` are short for the settings of the same names.

    #: How the student is trained: `full` fine-tunes all weights, and `lora` trains a LoRA. Only a `lora` student can be
    #: exported as LoRA files.
    student: Training = "full"
    #: The rank of the student's LoRA.
    student_rank: Count = 64
    #: The alpha of the student's LoRA. The LoRA's output is scaled by alpha / rank.
    student_alpha: Positive = 8.0
    #: For a teacher with several networks, such as Wan2.2-A14B, whether the student gets an expert for each network.
    #: pdmd then sets `boundary` to the step at which the teacher switches networks. The default run of `phased`
    #: switches there already, and does not need this setting.
    student_experts: bool = False
    #: How the critic is trained: `full` fine-tunes all weights, and `lora` trains a LoRA.
    fake: Training = "full"
    #: The rank of the critic's LoRA.
    fake_rank: Count = 64
    #: The alpha of the critic's LoRA.
    fake_alpha: Positive = 8.0
    #: For a teacher with several networks, whether each network gets a separate critic. A single critic needs less
    #: memory.
    fake_experts: bool = True

    # == Length and batch ==
    # The time of a run grows with `generator_steps` and `batch`. A large teacher already takes one sample at a
    # time, so a smaller `batch` or a higher `accumulate` saves hardly any memory there.

    #: The length of the run, as the total number of student updates. It includes the warm start and all phases.
    generator_steps: Count = 400
    #: The number of updates in each phase before the last. The last phase gets the remaining updates. With 0, all
    #: phases get an equal share.
    early_steps: CountOr0 = 0
    #: The number of updates in each phase before the last, as a list. For example, `[100, 50]` gives the first of three
    #: phases 100 updates, and the second 50.
    phase_steps: tuple[CountOr0, ...] = ()
    #: The number of samples in each update, counted over all GPUs.
    batch: Count = 16
    #: The number of micro-batches into which each GPU splits its share of the batch (gradient accumulation). For
    #: example, `batch=16` with `accumulate=16` processes one sample at a time.
    accumulate: Count = 1
    #: The number of GPUs that share the tokens of one sample (context parallelism). Raise it if a single sample does
    #: not fit on a GPU.
    context: Count = 1

    # == Warm start ==
    # A warm start trains the student by regression on the teacher, before a method with a critic begins. The student
    # then starts close to the teacher, so the critic can follow it more easily.

    #: The number of updates in the warm start; 0 means no warm start. They count towards `generator_steps`.
    warm_start: CountOr0 = 0
    #: The method of the warm start: `path` or `trajectory`.
    warm_start_method: Regression = "path"
    #: The learning rate of the warm start, which decays to zero. The default is `lr`.
    warm_start_lr: Positive | None = None

    # == Speed and memory ==
    # These settings change how the networks are computed, and you can change them when you resume a run. To see their
    # effect on a large teacher's memory before you train, add `--dry-run`.

    #: The precision of matrix products and frozen weights: `float32`, `bfloat16`, or `auto` for the faster of the two
    #: on your device. Trained weights stay in float32.
    dtype: Precision = "float32"
    #: Whether to recompute activations in the backward pass (gradient checkpointing). That saves memory and costs time.
    checkpointing: bool = False
    #: Whether `checkpointing` keeps the output of attention instead of recomputing it. That is faster, and needs more
    #: memory.
    keep_attention: bool = False
    #: Whether to move activations to the host's memory until the backward pass. That saves GPU memory and costs time.
    offload: bool = False
    #: Whether to compile the transformer's blocks with `torch.compile`.
    compile: bool = False
    #: The implementation of attention: `torch`, `cudnn` or `flash3`. `flash3` downloads its code from the Hugging Face
    #: hub.
    attention: Literal["torch", "cudnn", "flash3"] = "torch"
    #: Whether a run of more than an hour chooses `attention`, `compile` and `keep_attention` for speed. Setting any of
    #: these three yourself turns `tune` off.
    tune: bool = True
    #: Where to train: `cpu`, `cuda`, or a particular GPU such as `cuda:1`. `mps` and `xpu` are accepted too, but
    #: untested. `--device` sets this setting too.
    device: str = "cpu"

    # == Optimisers (AdamW) ==
    # The student and the critic each have an AdamW optimiser. Begin with the default learning rates, which pdmd
    # adapts to your teacher as the table describes. If you give a new run a rate, pdmd uses exactly that rate.

    #: The student's learning rate. If you switch the student from `lora` to `full`, the default is divided by 10.
    lr: Positive = 1e-4
    #: The critic's learning rate. If you switch the critic from `lora` to `full`, the default is divided by 10. The
    #: opposite switch multiplies it by 10.
    fake_lr: Positive = 1e-4
    #: The width of the transformer that the LoRA learning rates are meant for. pdmd multiplies the rates by
    #: sqrt(`lr_width` / your transformer's width), so a narrower model gets a higher rate. 0 turns the scaling off.
    lr_width: CountOr0 = 0
    #: The same width for the critic's learning rate alone. The default is `lr_width`.
    fake_lr_width: CountOr0 | None = None
    #: Whether the student's learning rate warms up and then decays linearly to zero, in each phase. Otherwise the rate
    #: is constant.
    lr_decay: bool = False
    #: AdamW's first beta, the decay of its average of the gradients.
    beta1: Share = 0.0
    #: AdamW's second beta, the decay of its average of the squared gradients.
    beta2: Share = 0.999

    # == The teacher's CFG ==
    # The student learns to imitate the teacher with classifier-free guidance (CFG), and then needs no CFG itself. So
    # you choose the guidance before training. By default, pdmd uses the teacher's usual values.

    #: The teacher's CFG scale. 1 turns CFG off.
    guidance: NotNegative | None = None
    #: A separate CFG scale for the low-noise network of Wan2.2-A14B. If you set it, set `guidance` too.
    guidance_2: NotNegative | None = None
    #: The text that CFG steers away from.
    negative_prompt: str | None = None

    # == Data ==
    # Distillation needs prompts, but no target images or clips. By default, pdmd trains on built-in prompts at the
    # teacher's usual size.

    #: The sizes to train on, each as HEIGHTxWIDTH, such as `["480x832", "832x480"]`. Each update uses one size, and the
    #: first size becomes the student's default.
    sizes: tuple[str, ...] = ()
    #: The share of the updates that each of the `sizes` gets, such as `[0.75, 0.25]`. By default the shares are equal.
    size_shares: tuple[Positive, ...] = ()
    #: The length of the clips in training, in frames. With 1, a video model is trained on images. The default is the
    #: teacher's length.
    frames: Annotated[int, Range(1, 10**4)] | None = None
    #: Train a video model on single images in every n-th update, so that its student can make images too. With 0, it
    #: trains only on clips.
    image_every: CountOr0 = 4
    #: The number of critic updates in an update on single images. The default is `fits`.
    image_fits: CountOr0 | None = None
    #: A file of your prompts to train on. Give a `.txt` file with one prompt in each line, a `.jsonl` or `.json` file,
    #: or a table such as a `.csv` file. [Distil a diffusers model](train.md) has examples.
    prompts: str = ""
    #: For a model that edits images, the width divided by the height of the samples, such as 1.5. With 0, pdmd takes
    #: the median of your input images.
    aspect_ratio: NotNegative = 0.0
    #: The number of built-in prompts to train on if you give no `prompts`.
    prompt_count: Annotated[int, Range(1, 10**6)] = 2048
    #: The folder in which the encoded prompts are cached. The default is `~/.cache/pdmd/embeddings`.
    embeddings: str = ""
    #: The size of the pool, a cache of samples that the earlier phases have partly denoised. A later phase starts from
    #: these samples, which saves running the earlier experts for every batch. 0 turns the pool off.
    pool: Samples = 512
    #: The number of updates after which the whole pool is refilled; with 0 it is never refilled. By default, each
    #: update replaces the pool's oldest batch.
    pool_refresh: CountOr0 | None = None

    # == Checkpoints and validation ==
    # A run saves checkpoints, from which you can resume or sample. It also validates the student: it samples a few
    # prompts, and warns if the samples clearly differ from the teacher's. [Watching a run](monitor.md) explains both.

    #: The number of updates between checkpoints. A run also saves after 30 minutes without a checkpoint.
    checkpoint_every: Count = 50
    #: The number of regular checkpoints to keep: those of `checkpoint_every`, and those at the end of a phase. Older
    #: checkpoints are deleted, so raise it if you want to choose among them later.
    keep: Count = 2
    #: The number of updates between validations. 0 turns validation off.
    probe_every: CountOr0 = 30
    #: Whether a long run saves and stops if its student hardly learns in the first 10 updates. The run then prints a
    #: command with a higher `lr`.
    stop_if_stuck: bool = True

    def __post_init__(self) -> None:
        check_choices(self)

    @cache  # noqa: B019 - settings are few and small; the memory estimate needs the plan many times
    def plan(self) -> Plan:
        """Return the plan that the trainer follows: `method_plan`, with the settings for the critic, the loss and the
        EMA. Raises UserError for a setting that the method does not take."""
        names = "target", "weight", "fits", "ema", "t_shift", "fake_samples", "reuse_sample"
        return with_options(self.method_plan(), **{name: getattr(self, name) for name in names})

    def method_plan(self) -> Plan:
        """Return the plan with this run's steps, phases and warm start, and otherwise the method's own values."""
        if self.method not in METHODS and self.method in PAPER_NAMES:
            raise UserError(f"no method {self.method!r}: in Phased DMD that is --method {PAPER_NAMES[self.method]}")
        check_known(f"no method {self.method!r}", self.method, METHODS)
        make_plan = METHODS[self.method]
        arguments, network_boundary = self._arguments_for(make_plan)
        try:
            plan = make_plan(**arguments)
            if network_boundary:
                plan = with_two_networks(plan, network_boundary)
            if len(self.grid) not in (0, len(plan.grid)):
                raise ValueError(f"grid needs {len(plan.grid)} noise levels; leave it out")
            if self.grid:
                plan = on_grid(plan, self.grid)
            if self.t_floor:
                plan = with_floor(plan, self.t_floor)
        except ValueError as error:
            raise UserError(f"method {self.method}: {error}") from error
        plan = self._with_warm_start(plan)
        self._check_lengths(len(plan.stages))
        return plan

    def _arguments_for(self, make_plan: Callable[..., Plan]) -> tuple[dict[str, Any], int | None]:
        """Return the keyword arguments for a method's function, and the boundary between two networks, if any.

        The setting `boundary`, say 1, has two meanings:

        - For a method that splits its steps into phases, such as `phased`, the first phase ends after step 1. The
          boundary is then among the keyword arguments, and the second value is None.
        - Any other method, such as `sgts`, keeps its phases, but a second network takes over after step 1. The
          boundary is then the second value, for `with_two_networks`.

        Raises UserError for a setting that the function does not take.
        """
        settings = {
            "phases": self.phases,
            "boundary": self.boundary,
            "interval": self.interval,
            "random_stop": self.sgts,
            "steps": self.steps,
            "shift": self.shift,
            "points": self.points,
        }
        arguments: dict[str, Any] = {name: value for name, value in settings.items() if value is not None}
        parameters = signature(make_plan).parameters
        takes_all = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
        splits_phases = (takes_all or "boundary" in parameters) and self.phases != 1
        network_boundary = None if splits_phases else arguments.pop("boundary", None)
        unsupported = [] if takes_all else [name for name in arguments if name not in parameters]
        for name in unsupported:
            if name not in ("steps", "shift"):  # these always have a value, so the user may not have set them
                setting = "sgts" if name == "random_stop" else name
                raise UserError(f"method {self.method} takes no {setting}")
            del arguments[name]
        return arguments, network_boundary

    def _with_warm_start(self, plan: Plan) -> Plan:
        """Return the plan with the warm start that the settings ask for, in place of any that the method has. The
        settings decide, because a warm start counts towards `generator_steps`."""
        if not self.warm_start:
            return replace(plan, warm_start=None)
        if not plan.has_fake:
            raise UserError(f"method {self.method} is a regression already and takes no warm_start")
        regression_plan = METHODS[self.warm_start_method]()
        return replace(plan, warm_start=WarmStart(self.warm_start, regression_plan))

    def _check_lengths(self, stages: int) -> None:
        """Raise UserError unless the updates can be divided among the warm start and this many stages."""
        remaining = self.generator_steps - self.warm_start
        total = f"generator_steps {self.generator_steps}"
        if self.warm_start:
            total += f", less warm_start {self.warm_start},"
        if not self.phase_steps:
            if remaining < stages:
                raise UserError(f"{total} are fewer than the phases, {stages}")
            if self.early_steps * (stages - 1) >= remaining:
                raise UserError(f"early_steps {self.early_steps} leave none of {remaining} for the last phase")
        elif self.early_steps:
            raise UserError("phase_steps and early_steps both set the updates of the early phases; leave one out")
        elif len(self.phase_steps) != stages - 1:
            raise UserError(
                f"phase_steps takes a number for each phase but the last, which gets the rest: {stages - 1} for method "
                f"{self.method}, not {len(self.phase_steps)}"
            )
        elif sum(self.phase_steps) > remaining:
            raise UserError(f"{total} are fewer than phase_steps, {sum(self.phase_steps)}")

    @property
    def stage_lengths(self) -> tuple[int, ...]:
        """The number of updates in each of the plan's stages. The last stage gets all remaining updates."""
        stages = len(self.plan().stages)
        remaining = self.generator_steps - self.warm_start
        if self.phase_steps:
            early_lengths = self.phase_steps
        else:
            length = self.early_steps or remaining // stages
            early_lengths = (length,) * (stages - 1)
        return (*early_lengths, remaining - sum(early_lengths))

    @property
    def guidance_weights(self) -> Guidance | None:
        """The guidance weights that replace the teacher's own. Raises UserError for `guidance_2` without `guidance`."""
        if self.guidance_2 is None:
            return self.guidance
        if self.guidance is None:
            raise UserError("guidance_2 is the second of two weights: set guidance as well")
        return (self.guidance, self.guidance_2)

    @property
    def compute(self) -> Compute:
        """How the networks are run: their device, precision and ways of saving memory. A dtype `auto` is resolved."""
        dtype = faster_dtype(self.device) if self.dtype == "auto" else self.dtype
        return Compute(
            dtype, self.checkpointing, self.offload, self.compile, self.device, self.attention, self.keep_attention
        )

    def rows_at_once(self, processes: int) -> int:
        """Return the size of the largest micro-batch on a rank, if this many `processes` share the batch."""
        rows = self.batch * self.context  # each sample is on `context` ranks
        micro_batches = processes * self.accumulate
        return -(-rows // micro_batches)  # rounded up

    @property
    def lora_files(self) -> list[str]:
        """The LoRA files to merge into the teacher."""
        return lora_paths(self.teacher_lora)

    @property
    def embeddings_folder(self) -> Path:
        """Where prompt embeddings are cached."""
        return Path(self.embeddings).expanduser() if self.embeddings else cache_folder("embeddings")


def make_config(
    method: str | None = None, teacher: str | None = None, recipe: Path | None = None, overrides: Sequence[str] = ()
) -> Config:
    """Return a run's configuration: the teacher's recipe, overridden by the file `recipe`, and then by the `key=value`
    overrides. `recipe` can also name a recipe in pdmd/recipes, which replaces the teacher's recipe.

    Raises UserError for an unknown key, for a value of the wrong type or range, for a missing file of prompts, and for
    a teacher whose configuration files cannot be read.
    """
    return choose(method, teacher, recipe, overrides).config


@dataclass(frozen=True)
class Choice:
    """A new run's configuration, with what a command tells the user about it.

    recipe   the recipes that the settings come from, with the resolved teacher
    reason   which method was chosen, and why; "" if the user named the method, or if the teacher has only one default
    warning  names a setting of the user's that has no effect; "" if there is none
    """

    config: Config
    recipe: Recipe
    reason: str
    warning: str = ""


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
    # `recipes.base` has the settings of the built-in recipe, and `recipes.stated` those of the user's file.
    recipes = find_recipe(recipe, options.get("teacher"), find, options)
    hub_id = full_name(recipes.teacher.name)
    if recipes.teacher.snapshot and hub_id != recipes.teacher.name:  # other programs do not know pdmd's short names
        options["teacher"] = hub_id
        recipes = replace(recipes, teacher=replace(recipes.teacher, name=hub_id))
    reason = ""
    if "method" not in options:
        options["method"], reason = recipes.default_method(options)

    user = for_method(recipes.stated, options["method"], str(recipe)) | options
    defaults = _defaults_for(recipes, options["method"], user)
    settings = defaults | user
    config = resolved(Config(**settings))
    check_files(config)
    if "t_shift" not in settings:  # the method's own value then applies, and not the default in Config
        config = replace(config, t_shift=config.method_plan().t_shift)
    return Choice(config, recipes, reason, _warning_of_ignored_steps(config, user))


def _defaults_for(recipe: Recipe, method: str, user: Mapping[str, Any]) -> dict[str, Any]:
    """Return the built-in recipe's settings for a method, adapted to the user's settings."""
    defaults = for_method(recipe.base, method, recipe.name)
    defaults = _with_learning_rates_for(defaults, user)
    defaults = _with_warm_start_for(defaults, user)
    defaults = recipe.with_accumulate_for(defaults, user)
    if user.keys() & {"steps", "phases"}:  # a recipe's boundary holds only for its own numbers of steps and phases
        defaults.pop("boundary", None)
    if "sizes" in user:  # likewise, a recipe's shares hold only for its own sizes
        defaults.pop("size_shares", None)
    if user.keys() & {"attention", "compile", "keep_attention"}:  # `tune` would choose these three itself
        defaults["tune"] = False
    return defaults


def _warning_of_ignored_steps(config: Config, user: Mapping[str, Any]) -> str:
    """Return a warning if the `user` has set `steps` and the method ignores it, as `dmd` does. Otherwise return ""."""
    steps = len(config.plan().experts)  # `experts` names the network of each sampling step
    if "steps" not in user or user["steps"] == steps:
        return ""
    return (
        f"method {config.method} ignores steps={config.steps} and has {steps}; for DMD with {config.steps} steps, "
        "use --method few-step"
    )


def _options(method: str | None, teacher: str | None, overrides: Overrides) -> dict[str, Any]:
    """Return the checked settings that the command line or the call of `pdmd.distill` gives."""
    named = {key: value for key, value in (("method", method), ("teacher", teacher)) if value is not None}
    if isinstance(overrides, Mapping):
        return named | _checked_settings(overrides, "pdmd.distill")
    parsed = dict(parse_override(text) for text in overrides)
    return named | _checked_settings(parsed, "--set")


def _checked_settings(settings: Mapping[str, Any], where: str) -> dict[str, Any]:
    """Return settings, each converted to its type. Raises UserError, beginning with `where`, for a wrong setting."""
    for key in settings:
        if key not in Config.__dataclass_fields__:
            raise UserError(f"{where}: unknown key {key!r}; {hint_for_setting(key, Config.__dataclass_fields__)}")
    return check(Config, settings, where)


def _with_learning_rates_for(defaults: Mapping[str, Any], user: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults with learning rates that suit the `user`'s settings. A learning rate that the user sets is
    used unchanged, and does not affect the other network's learning rate."""
    defaults = dict(defaults)

    # LoRA needs a higher rate than full fine-tuning. So if the user switches the critic from one to the other, its
    # default rate is scaled by ADAPTER_RATE. The student's rate is only ever lowered, for a switch from LoRA to full.
    critic_training = defaults.get("fake", Config.fake)
    if "fake_lr" in defaults and user.get("fake", critic_training) != critic_training:
        defaults["fake_lr"] *= 1 / ADAPTER_RATE if critic_training == "lora" else ADAPTER_RATE
    if "lr" in defaults and defaults.get("student") == "lora" and user.get("student") == "full":
        defaults["lr"] /= ADAPTER_RATE

    # `lr_width` scales both learning rates by the transformer's width, unless the critic has its own `fake_lr_width`.
    # A rate that the user has set must not be scaled, so its width becomes 0, which turns the scaling off.
    if defaults.get("lr_width") and "lr_width" not in user:
        if "lr" in user and "fake_lr" in user:
            defaults["lr_width"] = 0
        elif "lr" in user:  # only the critic's rate is still scaled
            defaults["fake_lr_width"] = defaults["lr_width"]
            defaults["lr_width"] = 0
        elif "fake_lr" in user:  # only the student's rate is still scaled
            defaults["fake_lr_width"] = 0
    return defaults


def _with_warm_start_for(defaults: Mapping[str, Any], user: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults with a warm start that suits the `user`'s settings.

    The warm start keeps its fraction of the run: 100 of 400 updates become 50 if the user asks for 200. It is cut
    further if the phases would otherwise get too few updates. A run that starts from an earlier student gets none.

    The default `phase_steps`, the updates of the early phases, assume the recipe's phases and its warm start. So they
    are dropped if the user sets `early_steps` or `phases`, or if there is no warm start.
    """
    defaults = dict(defaults)
    if "warm_start" not in defaults:
        return defaults
    if user.keys() & {"early_steps", "phases"}:
        defaults.pop("phase_steps", None)

    if user.get("start_from"):
        defaults["warm_start"] = 0
    else:
        default_total = defaults.get("generator_steps", Config.generator_steps)
        total = user.get("generator_steps", default_total)
        scaled_length = math.ceil(defaults["warm_start"] * total / default_total)
        room = total - _updates_of_early_phases(defaults, user) - 1  # the last phase needs an update too
        defaults["warm_start"] = max(0, min(scaled_length, room))

    has_warm_start = bool(user.get("warm_start", defaults["warm_start"]))
    if not has_warm_start:
        defaults.pop("phase_steps", None)
    return defaults


def _updates_of_early_phases(defaults: Mapping[str, Any], user: Mapping[str, Any]) -> int:
    """Return how many updates the phases before the last need at least, together."""
    phase_steps = user.get("phase_steps") or defaults.get("phase_steps")
    if phase_steps:
        return sum(phase_steps)
    phases: int = user.get("phases") or 2
    updates_per_phase: int = user.get("early_steps") or 1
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


def stated_settings(
    method: str | None,
    teacher: str | None,
    recipe: Path | None,
    overrides: Overrides,
    find: Callable[[str], ModelSource] = find_planned,
) -> Stated:
    """Return the settings that a command gives explicitly. The arguments are those of `choose`.

    Raises UserError for an unknown key, and for a value of the wrong type or range.
    """
    options = _options(method, teacher, overrides)
    if "teacher" in options:
        options["teacher"] = full_name(options["teacher"])
    if recipe is None:
        return Stated(options)
    choice = choose(method, teacher, recipe, overrides, find)
    named_recipe = choice.recipe.stated or choice.recipe.base  # the user's file, or else the built-in recipe
    written = for_method(named_recipe, choice.config.method, str(recipe))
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
        is_text = key not in Config.__annotations__ or Config.__annotations__[key].startswith("str")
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
