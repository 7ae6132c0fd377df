"""The settings of a run, `Config`, and the Plan that follows from them. `make_config` fills them in.

In the names of settings, `fake` is the critic, `fits` are its updates, and `generator` is the student.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache
from inspect import signature
from pathlib import Path
from typing import Annotated, Any, Literal

from pdmd.config.recipes import DEFAULT_METHOD
from pdmd.errors import UserError, check_choices, check_known
from pdmd.io.files import cache_folder
from pdmd.io.strict import Count, CountOr0, NotNegative, Positive, Range, Share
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
from pdmd.teachers import Compute, Guidance, faster_dtype
from pdmd.teachers.sources.lora_files import lora_paths

Training = Literal["full", "lora"]
Precision = Literal["float32", "bfloat16", "auto"]
# Larger values are typos, and would fill the memory before anybody notices.
Steps = Annotated[int, Range(1, 1000)]
Samples = Annotated[int, Range(0, 10**6)]
MOST_PROMPTS = 10**6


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
    #: or `owner/name/FILE` on the hub. Separate several files with commas. Wan2.2-A14B takes one file for both
    #: transformers, or pairs with the high-noise file first. pdmd reads [most formats](files.md#lora-files).
    teacher_lora: str = ""
    #: The scale of the LoRAs in `teacher_lora`. It multiplies each file's own alpha / rank.
    teacher_lora_strength: float = 1.0
    #: Start the student from a run, a checkpoint, a student or LoRA files, such as `runs/wan`. Several files are
    #: combined as for `--lora`. The optimiser and the critic start anew. A whole pipeline or a fully fine-tuned student
    #: needs `student=full`.
    start_from: str = ""
    #: The seed of all random numbers in training. Repeat a run with other seeds to see how much its outcome varies.
    seed: Annotated[int, Range(0, 2**62)] = 0

    # == The method ==
    # Most people change only `steps`. The other settings serve experiments with [the method](methods.md), and several
    # apply only to some methods.

    #: The number of the student's sampling steps. A student works only with the number that it was trained for. The
    #: recipes are made for four steps, and we have not measured two or eight. For a single step, use the method
    #: `dmd`, because `phased` takes a step for each phase.
    steps: Steps = 4
    #: The number of phases into which the steps are split. Each phase gets an expert. `phased` has two phases by
    #: default, and `trajectory` and `path` have one.
    phases: Steps | None = None
    #: How often a method without a critic evaluates the teacher within each of the student's steps. The default is 2
    #: for `trajectory` and 3 for `path`.
    points: Count | None = None
    #: The number of steps that the first expert takes. For example, 1 splits four steps into one and three. By default,
    #: `phased` splits the steps evenly, and five steps into three and two. A method with one network, such as `sgts`,
    #: gets a second network for the remaining steps.
    boundary: Count | None = None
    #: The shift of the student's steps. With 1 the steps are evenly spaced, and a higher value moves them towards high
    #: noise.
    shift: Positive = 5.0
    #: The noise levels of the student's steps. Leave it unset: pdmd fills it in for a teacher whose scheduler fixes the
    #: levels, such as Stable Diffusion, and refuses a list of your own.
    grid: tuple[float, ...] = ()
    #: Whether `phased` uses SGTS within a phase, which it does by default. A rollout then stops at a random step, and
    #: jumps to the end of the phase.
    sgts: bool | None = None
    #: The range of noise levels at which a phase is trained. `nested` reaches from the phase's end up to pure noise,
    #: and is the default of `phased`. `disjoint` reaches only up to the phase's start, and is the default of `tdm`.
    interval: Interval | None = None
    #: What the critic learns to predict. `exact` is Phased DMD's target, which is also correct for samples that are
    #: still noisy. `x0` is the student's estimate of the clean sample, as in `tdm`. `naive` treats a noisy sample as
    #: clean, which is biased and serves as an ablation.
    target: Target | None = None
    #: How the student's gradient is weighted. `normalised` divides each sample's gradient by the sample's distance from
    #: the teacher's prediction, as in DMD. `paper` is the weight in the Phased DMD paper.
    weight: Weight | None = None
    #: The shift of the noise levels that are drawn in training. With 1 they are uniform, and a higher value draws high
    #: noise more often. Public recipes for Wan use 5 to 8.
    t_shift: Positive = 1.0
    #: The lowest noise level at which an early phase is trained; 0 sets no limit. For example, 0.875 keeps the first
    #: phase within the range of Wan2.2-T2V-A14B's high-noise network. The limit applies only to a phase whose steps all
    #: start above it, and never to the last phase.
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
    #: The decay of the EMA of the student's weights. The finished student has the averaged weights. 0 turns the EMA
    #: off. A short run gets a lower default, so that its student keeps at most 10 % of the initial weights.
    ema: Share | None = None

    # == Networks ==
    # The student and the critic both start as the teacher. The names of the critic's settings begin with `fake`.

    #: `lora` trains a LoRA, and `full` fine-tunes all weights. Keep the LoRA for a large teacher: it was [nearly as
    #: good on a toy](../reports/paper/choices.md#how-fast-adapters-learn), and `full` needs far more memory. Only a
    #: `lora` student can be exported as LoRA files.
    student: Training = "full"
    #: The rank of the student's LoRA. Lower it only to save memory or disk space, because we have not measured what
    #: that costs in quality.
    student_rank: Count = 64
    #: The LoRA's output is scaled by alpha / rank. Leave the alpha alone when you lower the rank, because a lower alpha
    #: slows learning.
    student_alpha: Positive = 8.0
    #: For a teacher with several networks, such as Wan2.2-A14B, whether the student gets an expert for each network.
    #: That is the default for such a teacher, and pdmd sets `boundary` to the step at which the teacher switches
    #: networks. With false, a step may be trained on a network that the teacher does not use for it.
    student_experts: bool = False
    #: The same choice for the critic: `lora` or `full`.
    fake: Training = "full"
    #: The rank of the critic's LoRA.
    fake_rank: Count = 64
    #: The alpha of the critic's LoRA.
    fake_alpha: Positive = 8.0
    #: For a teacher with several networks, whether each network gets a separate critic. A single critic needs less
    #: memory, and gave a [slightly better student on a toy](../reports/paper/choices.md#one-critic-for-two-experts).
    fake_experts: bool = True

    # == Length and batch ==
    # The time of a run grows in proportion to `generator_steps` and `batch`. A large teacher already takes one
    # sample at a time, so a smaller `batch` or a higher `accumulate` saves hardly any memory there.

    #: The total number of student updates, including the warm start and all phases. Keep the default. If that is not
    #: enough, you can [resume the finished run](train.md#resume) with a higher total, which lengthens its last phase.
    generator_steps: Count = 400
    #: The number of updates in each phase before the last. The last phase gets the remaining updates. With 0, all
    #: phases get an equal share.
    early_steps: CountOr0 = 0
    #: The number of updates in each phase before the last, as a list. For example, `[100, 50]` gives the first of three
    #: phases 100 updates, and the second 50.
    phase_steps: tuple[CountOr0, ...] = ()
    #: The number of samples in each update, counted over all GPUs. pdmd does not adapt the learning rate to it.
    batch: Count = 16
    #: The number of micro-batches into which each GPU splits its share of the batch (gradient accumulation). For
    #: example, `batch=16` with `accumulate=16` processes one sample at a time.
    accumulate: Count = 1
    #: The number of GPUs that share the tokens of one sample (context parallelism). Raise it if a single sample does
    #: not fit on a GPU. It works only for Wan, and not together with `compile`.
    context: Count = 1

    # == Warm start ==
    # A warm start brings the student close to the teacher by regression, so that the critic can follow it more easily.
    # One network learns all steps, and every expert then starts as a copy of it. `phased` has a warm start by default
    # only for unconditional U-Nets, and for modules that were trained as in DDPM.
    #
    # Other trainers call this ODE initialisation. pdmd runs the teacher as it trains, so you prepare no ODE pairs. We
    # have not measured whether a large model needs a warm start, or for how long.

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
    #: on your device. Trained weights stay in float32. On a GPU, the text encoder always runs in bfloat16.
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
    #: The implementation of attention: `torch`, `cudnn` or `flash3`. The last two need bfloat16. `flash3` needs an
    #: H100, and Wan or FLUX. It downloads its code from the Hugging Face hub. With transformers before 5.25, it also
    #: needs `pip install kernels`.
    attention: Literal["torch", "cudnn", "flash3"] = "torch"
    #: Whether a run of more than an hour chooses `attention`, `compile` and `keep_attention` for speed. It keeps any
    #: value that you set. For an unmodified pipeline, or with `context` above 1, set `attention` and `compile`
    #: yourself.
    tune: bool = True
    #: Where to train: `cpu`, `cuda`, or a particular GPU such as `cuda:1`. `mps` and `xpu` are accepted too, but
    #: untested. `--device` sets this setting too.
    device: str = "cpu"

    # == Optimisers (AdamW) ==
    # The student and the critic each have an AdamW optimiser, with no weight decay and with the gradient's norm clipped
    # at 1. Begin with the default learning rates, which pdmd adapts to your teacher. They follow public recipes, and we
    # have tested them only on toys. A rate that you set is not adapted, in a new or a resumed run.

    #: The student's learning rate. [Troubleshoot a student](symptoms.md) says when to change it. If you switch the
    #: student from `lora` to `full`, the default is divided by 10. `lr_width` scales the default, to 1.8e-4 for
    #: Wan2.1-1.3B.
    lr: Positive = 1e-4
    #: The critic's learning rate. If you switch the critic from `lora` to `full`, the default is divided by 10. The
    #: opposite switch multiplies it by 10.
    fake_lr: Positive = 1e-4
    #: The width of the transformer that the default LoRA learning rates are meant for. pdmd multiplies them by
    #: sqrt(`lr_width` / your transformer's width), so a narrower model gets a higher rate. 0 turns the scaling off. If
    #: you set `lr_width` yourself, it also scales your `lr` and `fake_lr`.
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
    # The student learns to imitate the teacher with CFG, so you choose the guidance before training. By default, pdmd
    # uses the teacher's usual values.

    #: The teacher's CFG scale. 1 turns CFG off.
    guidance: NotNegative | None = None
    #: A separate CFG scale for the low-noise network of Wan2.2-A14B. If you set it, set `guidance` too.
    guidance_2: NotNegative | None = None
    #: The text that CFG steers away from.
    negative_prompt: str | None = None

    # == Data ==
    # By default, pdmd trains on built-in prompts at the teacher's usual size.

    #: The sizes to train on, each as HEIGHTxWIDTH, such as `["480x832", "832x480"]`. Each update uses one size, and the
    #: largest decides how much memory you need. The first is used for validation, and becomes the student's default.
    #: Only [the families](models.md) with dedicated code take several sizes. Wan's sides are multiples of 16,
    #: or of 32 for TI2V-5B.
    sizes: tuple[str, ...] = ()
    #: The share of the updates that each of the `sizes` gets, such as `[0.75, 0.25]`. By default the shares are equal.
    size_shares: tuple[Positive, ...] = ()
    #: The number of frames in a clip, which for Wan is 1 + 4k, such as 49 or 81. With 1, a video model is trained on
    #: images.
    frames: Annotated[int, Range(1, 10**4)] | None = None
    #: Train a video model on single images in every n-th update, so that its student can make images too. With 0, it
    #: trains only on clips.
    image_every: CountOr0 = 4
    #: The number of critic updates in an update on single images. The default is `fits`.
    image_fits: CountOr0 | None = None
    #: A [file of your prompts](files.md) to train on, such as a `.txt` file with one prompt in each line. Prompt
    #: weights such as `(red:1.2)` are read as plain text.
    prompts: str = ""
    #: For a model that edits images, the width divided by the height of the samples, such as 1.5. With 0, pdmd takes
    #: the median of your input images. An editing run trains at one size, which has the area of the pipeline's default
    #: size.
    aspect_ratio: NotNegative = 0.0
    #: The most prompts to train on. From a longer file of `prompts`, the seed chooses this many. With a file, the
    #: default is the number of prompts that the run draws, and at least 2048.
    prompt_count: Annotated[int, Range(1, MOST_PROMPTS)] = 2048
    #: The folder in which the encoded prompts are cached. The default is `~/.cache/pdmd/embeddings`. A dry run says how
    #: large it can get.
    embeddings: str = ""
    #: The number of samples in the pool, which saves running the earlier experts for every batch. 0 turns the pool off.
    pool: Samples = 512
    #: The number of updates after which the whole pool is refilled; with 0 it is never refilled. By default, each
    #: update replaces the pool's oldest batch.
    pool_refresh: CountOr0 | None = None

    # == Checkpoints and validation ==
    # [Watching a run](train.md) explains how to read the validation and choose a checkpoint.

    #: The number of updates between checkpoints. A run also saves after 30 minutes without a checkpoint.
    checkpoint_every: Count = 50
    #: The number of regular checkpoints to keep: those of `checkpoint_every`, and those at the end of a phase. Older
    #: checkpoints are deleted, but the run keeps the students of up to three of them as
    #: [snapshots](train.md#choose-a-checkpoint). To save disk space, 1 keeps no snapshots either.
    keep: Count = 2
    #: The number of updates between validations. The end of each phase is validated too, but a warm start is not, so
    #: it has no previews. 0 turns validation off.
    probe_every: CountOr0 = 30
    #: Whether a long run saves and stops if its student hardly learns in the first 10 updates of a phase. The run then
    #: prints a command with a higher `lr`.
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
    def shortest_stage(self) -> int:
        """The number of updates in the shortest stage that has any; 0 if the warm start takes all updates."""
        return min((length for length in self.stage_lengths if length), default=0)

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
