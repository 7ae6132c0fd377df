"""The teacher for unconditional U-Nets in the diffusers format, such as google/ddpm-cifar10-32.

pdmd distils flows, x_t = (1 - t) x0 + t eps, so `Ddpm` presents the U-Net as one. DDPM's sample is that x_t divided by
radius(t) = sqrt((1 - t)^2 + t^2). A `Schedule` maps each noise level t to a DDPM timestep, and the U-Net's prediction
to a velocity. There are no prompts and no autoencoder, and a student is a full copy of the U-Net.

`load`, in the second half of the file, reads the teacher from its folder. A teacher's "identity" is a dict of hashes,
which runs and results record to recognise the model later. A "grid" is the list of a sampler's noise levels.
"""

import copy
from collections.abc import Mapping, Sequence
from functools import cached_property
from inspect import signature
from itertools import pairwise
from pathlib import Path
from shlex import quote
from typing import Any

import diffusers
import numpy as np
import torch
from diffusers import DDPMScheduler, UNet2DModel
from torch import Tensor, nn

from pdmd.distributed import processes
from pdmd.errors import UserError, explained, first_line, without_logged_warnings
from pdmd.flow import euler
from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.files import parse_json
from pdmd.teachers.families.ddpm_schedule import CLIPPING_OPTIONS, Schedule, radius
from pdmd.teachers.family import refuse_conditions
from pdmd.teachers.interface import CONFIGURATION, UNCONDITIONAL, Compute, Images, Lora, Prompts, Teacher, check_device
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import WEIGHT_SUFFIXES, read_table, unet_weights, variant_of
from pdmd.teachers.spec import ModelSpec

#: The most steps that a student can have. A saved student's scheduler has other timesteps than its teacher's, so the
#: U-Net's time embedding is rewritten for them. That only works while their embeddings are linearly independent, so a
#: narrow U-Net, whose embedding has few channels, allows even fewer steps (`check_student`).
MAX_STEPS = 16
SCHEDULER = "scheduler_config.json"
#: The options of a scheduler that define its noise levels.
SCHEDULE_OPTIONS = (
    "num_train_timesteps", "beta_start", "beta_end", "beta_schedule", "trained_betas", "rescale_betas_zero_snr",
)  # fmt: skip
#: Some schedulers clip the pixels to a limit, which pdmd's steps cannot do. A value is "burnt" if it exceeds that limit
#: by the factor OUT_OF_RANGE.
OUT_OF_RANGE = 1.1
#: A teacher depends on clipping if, without it, more than this share of its values is burnt.
MAX_BURNT = 0.05
#: That share is measured on two images, which are sampled with this many steps.
CLIPPING_STEPS = 8
#: The hash of the options of google/ddpm-cifar10-32. pdmd ships samples of that model, and the identity stored with
#: them lacks this hash. So `Ddpm.identity` omits it too, or those samples would not match their model.
UNSTATED_CONFIGURATION = "2216937b285c6d65a3edcdeb4aa23fd8b00b65bb92ed65ac9adeac9c341f376b"


class Ddpm(Teacher):
    """A U-Net with its noise schedule. Latents are the pixels, (n, channels, H, W) in [-1, 1]."""

    kind = domain = UNCONDITIONAL
    frames = 1
    fps = 1
    guidance = 1.0
    steps = 50  # as diffusers' DDIMPipeline
    shift = 1.0

    def __init__(self, unet: Any, schedule: Schedule, source: ModelSource, compute: Compute) -> None:
        self.unet = unet.eval().requires_grad_(False)
        self.schedule = schedule
        self.compute = compute
        self.source = source
        self.name = Path(source.spec).name
        self.folder = source.folder
        self.pin = source.pin
        self.device = torch.device(compute.device)

    def on_device(self, unet: Any) -> Any:
        """Prepare a U-Net and move it to the device. In bfloat16, convolutions are faster in channels-last layout."""
        if self.compute.checkpointing:
            unet.enable_gradient_checkpointing()
        if self.compute.dtype == "bfloat16" and processes.world_size() == 1:  # FSDP shards only contiguous weights
            unet.to(memory_format=torch.channels_last)
        if self.compute.compile:
            unet.compile()
        return unet.to(self.device)

    def frozen(self, unet: Any) -> Any:
        """Prepare any U-Net that is not trained: cast it to the run's precision, and move it to the device."""
        return self.on_device(nn.Module.to(unet, getattr(torch, self.compute.dtype)))

    @cached_property
    def _frozen(self) -> Any:
        """The teacher's own `frozen` U-Net. It is a copy, because students start from `unet` in float32."""
        return self.frozen(copy.deepcopy(self.unet))

    def shape(self, frames: int) -> tuple[int, ...]:
        if frames != 1:
            raise UserError(f"{self.name} makes single images, not {frames} frames")
        return (self.unet.config.in_channels, *image_size(self.unet.config))

    def timesteps_at(self, t: Tensor) -> Tensor:
        return self.schedule.timesteps(t)

    def from_noise(self, z: Tensor, t: float) -> Tensor:
        """Convert standard normal noise, which is DDPM's first sample, to the flow's units at noise level t."""
        return radius(t) * z

    def student_grid(self, wanted: Sequence[float]) -> tuple[float, ...]:
        return self.schedule.student_grid(wanted)

    def differences(self, is_strict: bool = False) -> list[str]:
        """Return warnings about where pdmd's sampling differs from that of the diffusers pipeline.

        There is at most one: the pipeline's scheduler clips the pixels, and the teacher's images depend on that.
        """
        config = scheduler_config(self.folder)
        scheduler_class = getattr(diffusers, config.get("_class_name", "DDPMScheduler"))
        supported_options = signature(scheduler_class).parameters
        clipping = [option for option in CLIPPING_OPTIONS if config.get(option) and option in supported_options]
        if not clipping:
            return []
        limit = 1.0 if "thresholding" in clipping else min(1.0, config.get("clip_sample_range", 1.0))
        burnt = self._burnt_share(limit)
        if burnt <= MAX_BURNT:
            return []
        return [
            f"the scheduler of {self.name} has {clipping[-1]}, which pdmd's steps and a student cannot follow, and "
            f"without it {burnt:.0%} of the teacher's values are burnt; train the teacher for longer"
        ]

    def _burnt_share(self, limit: float) -> float:
        """Sample two images without clipping, and return the share of their values that lie well beyond the limit."""
        x = torch.randn(2, *self.shape(1), generator=torch.Generator().manual_seed(0)).to(self.device)
        for t, s in pairwise(self.grid(CLIPPING_STEPS)):
            x = euler(x, self.guided(x, x.new_full((len(x),), t), None), t, s)
        return float((x.abs() > OUT_OF_RANGE * limit).float().mean())

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        """Raise UserError for a student with LoRA, with too many steps, or with noise levels that cannot be used."""
        if lora:
            raise UserError(f"teacher {self.name} is a U-Net and takes no LoRA: leave student and fake at full")
        max_steps = min(MAX_STEPS, self.unet.config.block_out_channels[0] // 4)
        if len(grid) - 1 > max_steps:
            raise UserError(f"a student of {self.name} can have at most {max_steps} steps, not {len(grid) - 1}")
        self.schedule.check_grid(grid, self.name)

    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        return self.on_device(copy.deepcopy(self.unet).requires_grad_(True))

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        levels = t.float().view(-1, 1, 1, 1)
        with torch.autocast(self.device.type, torch.bfloat16, enabled=self.compute.dtype == "bfloat16"):
            output = net(x / radius(levels), self.schedule.timesteps(t), return_dict=False)[0]
        return self.schedule.velocity(output.float().contiguous(), x, levels)

    @torch.no_grad()
    def guided(self, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return the teacher's own velocity. There are no prompts, so there is no guidance."""
        return self.velocity(self._frozen, x, t, cond)

    def encode(self, prompts: Sequence[str], images: Images = None) -> Tensor:
        return torch.zeros(len(prompts), 1)

    def decode(self, x: Tensor) -> np.ndarray:
        pixels = (x.detach().float().cpu() / 2 + 0.5).clamp(0, 1).mul(255).round().byte()
        return pixels.expand(-1, 3, -1, -1).permute(0, 2, 3, 1)[:, None].contiguous().numpy()

    def training_prompts(self, n: int, seed: int, image: bool) -> Prompts:
        return Prompts([""])

    def identity(self) -> dict[str, Any]:
        """Return hashes of the U-Net's weights and of its options."""
        identity = {"kind": "teacher", "family": "ddpm", "path": str(self.folder), "sha256": self._sha256}
        if self._configuration != UNSTATED_CONFIGURATION:
            identity[CONFIGURATION] = self._configuration
        return identity

    @cached_property
    def _configuration(self) -> str:
        """A hash of the options of the U-Net and of its schedule.

        Options that have their default value are left out, because a newer diffusers has more options.
        """
        schedule = {key: value for key, value in scheduler_config(self.folder).items() if key in SCHEDULE_OPTIONS}
        options = [_changed_options(UNet2DModel, self.unet.config), _changed_options(DDPMScheduler, schedule)]
        return json_sha256(options, sort_keys=True)

    @cached_property
    def _sha256(self) -> str:
        weights = [file for file in self.source.files.unet_weights if file.endswith(WEIGHT_SUFFIXES)]
        return self.sha256_of([self.folder / file for file in weights])

    def sha256_of(self, files: Sequence[Path]) -> str:
        """Return one hash over these files and the schedule.

        The schedule's noise levels are rounded, because their last digits differ between CPUs.
        """
        weights = [cached_sha256(file) for file in files]
        return json_sha256([weights, self.schedule.prediction, self.schedule.levels[::100].round(3).tolist()])


def _changed_options(configured_class: Any, config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options in a configuration that differ from the defaults of its class."""
    changed = {}
    for name, parameter in signature(configured_class).parameters.items():
        if json_sha256(config.get(name, parameter.default)) != json_sha256(parameter.default):  # lists equal tuples
            changed[name] = config[name]
    return changed


# Loading the teacher from its folder


def load(spec: ModelSpec) -> Ddpm:
    """Load the teacher from a folder or from the hub. Raises UserError if it cannot be loaded, or is a student."""
    refuse_conditions(spec)
    source = spec.source
    with torch.device("meta"):  # check the configuration before the weights are downloaded
        config = random_unet(_unet_folder(source, spec.compute)).config
    schedule = read_schedule(source.folder, max(image_size(config)))
    unet = read_unet(part_folder(source.downloaded().folder, "unet"))
    return Ddpm(unet, schedule, source, spec.compute)


def blank(source: ModelSource, compute: Compute) -> Ddpm:
    """Return a teacher of the same size with random weights, to measure time and memory."""
    unet = random_unet(_unet_folder(source, compute))
    return Ddpm(unet, read_schedule(source.folder, max(image_size(unet.config))), source, compute)


def _unet_folder(source: ModelSource, compute: Compute) -> Path:
    """Return the folder of a teacher's U-Net. Raises UserError for a student, or if it cannot run as `compute` says."""
    if source.without_alias.student:
        raise UserError(
            f"{source.name} is a student and only works at its own steps; to train it further, name its teacher and "
            f"add --set {quote(f'start_from={source.name}')}"
        )
    check_compute(source.name, compute)
    return part_folder(source.folder, "unet")


def image_size(config: Any) -> tuple[int, int]:
    size = config.sample_size
    return (size, size) if isinstance(size, int) else (size[0], size[1])


def part_folder(folder: Path, part: str) -> Path:
    """Return the folder of a pipeline's "unet" or "scheduler", which is usually the subfolder of that name.

    Early pipelines, such as google/ddpm-cifar10-32, have no subfolders. A folder without model_index.json may be a
    checkpoint of diffusers' training script, and then the U-Net's EMA is used.
    """
    if part == "unet" and (folder / "unet_ema").is_dir() and not (folder / "model_index.json").exists():
        return folder / "unet_ema"
    return folder / part if (folder / part).is_dir() else folder


def check_compute(name: str, compute: Compute) -> None:
    """Raise UserError if the device is not available, or if offload or attention is set. Both need a transformer."""
    check_device(compute.device)
    if compute.offload or compute.attention != Compute.attention:
        raise UserError(f"{name} is a U-Net: leave out offload and attention")


def check_unet(config: Any, where: object) -> None:
    """Raise UserError unless the U-Net makes grey or RGB images of a stated size from noise and a timestep alone."""
    multiple = 2 ** (len(config.block_out_channels) - 1)
    if config.sample_size is None:
        problem = "states no sample_size; add the side of its images to its config.json"
    elif config.in_channels not in (1, 3) or config.out_channels != config.in_channels:
        problem = f"takes {config.in_channels} channels and returns {config.out_channels}; pdmd needs 1 or 3 for both"
    elif any(side % multiple for side in image_size(config)):
        problem = f"cannot halve its sample_size {config.sample_size}; set a multiple of {multiple} in its config.json"
    elif config.num_class_embeds or config.class_embed_type:
        problem = "takes class labels; pdmd distils U-Nets without conditions"
    elif config.time_embedding_type != "positional":
        problem = f"has a {config.time_embedding_type} time embedding; pdmd needs a positional one"
    else:
        return
    raise UserError(f"the U-Net of {where} {problem}")


def random_unet(folder: Path) -> Any:
    """Build the U-Net that a folder describes, with random weights. Raises UserError unless pdmd can distil it."""
    config = read_table(folder / "config.json")
    name = str(config.get("_class_name", UNet2DModel.__name__))
    if name != UNet2DModel.__name__:
        problem = "takes conditions, such as text" if "Condition" in name else "is no U-Net of images"
        raise UserError(f"the {name} in {folder} {problem}; without prompts, pdmd distils only a UNet2DModel")
    with explained(f"cannot build the U-Net in {folder}"), without_logged_warnings(), torch.random.fork_rng(devices=()):
        unet = UNet2DModel.from_config(config)
        check_unet(unet.config, folder)
    return unet


def read_unet(folder: Path) -> Any:
    """Load the U-Net in a folder, in float32. Raises UserError if its files are missing or damaged."""
    files = unet_weights(file.name for file in folder.glob("*"))
    if not files:
        raise UserError(f"{folder} has no weights of a U-Net (diffusion_pytorch_model.safetensors)")
    with explained(f"cannot load the U-Net in {folder}"):
        options = {"variant": variant_of(files[0]), "use_safetensors": ".safetensors" in files[0]}
        unet, loading_info = UNet2DModel.from_pretrained(folder, **options, output_loading_info=True)
        if loading_info["missing_keys"]:
            raise ValueError(f"it has no {min(loading_info['missing_keys'])}")
    return unet.eval().requires_grad_(False)


def scheduler_file(folder: Path) -> Path:
    """Return the path of a pipeline's scheduler_config.json.

    diffusers' training script writes no such file into its checkpoints. So for a folder without model_index.json, the
    folders one and two levels up are searched too. Raises UserError if that search finds nothing.
    """
    parents = [] if (folder / "model_index.json").exists() else folder.absolute().parents[:2]
    candidates = [part_folder(place, "scheduler") / SCHEDULER for place in (folder, *parents)]
    for file in candidates:
        if file.is_file():
            return file
    if parents:
        raise UserError(f"{folder} holds a U-Net without its scheduler; save that there with its save_pretrained")
    return candidates[0]  # the caller reports that it cannot be read


def scheduler_config(folder: Path) -> dict[str, Any]:
    return dict(parse_json(scheduler_file(folder).read_bytes(), allow_infinity=True))


def read_schedule(folder: Path, side: int | None) -> Schedule:
    """Return the noise schedule of the pipeline in a folder. Raises UserError if it cannot be read.

    `side` is the longer side of a teacher's images, which limits the noise level up to which its U-Net is evaluated. It
    is None for a student, which needs no such limit.
    """
    path = scheduler_file(folder)
    try:
        return Schedule.read(scheduler_config(folder), side)
    except (OSError, ValueError, TypeError, RuntimeError, ImportError, UserError) as error:
        raise UserError(f"cannot read {path}: {first_line(error)}") from error
