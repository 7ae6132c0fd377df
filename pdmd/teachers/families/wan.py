"""The model family of Wan's text-to-video pipelines: Wan2.1, Wan2.2-A14B and Wan2.2-TI2V-5B.

A "family" tells pdmd's training and sampling how to use one architecture: `embed` runs its text encoder, `velocity`
calls its transformer, and `guided_by` adds CFG. The base class `PipelineTeacher` does the rest. The family also says
how a student is saved, so that diffusers' own ("stock") pipeline can sample it. A student's "grid" is the list of its
noise levels.

The built-in teacher `sprites` is a tiny Wan pipeline, and runs through this code too.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from diffusers import FlowMatchEulerDiscreteScheduler, WanPipeline
from torch import Tensor, nn
from torch.nn.functional import pad

from pdmd.errors import UserError
from pdmd.flow import guide, shift_of
from pdmd.teachers.families.pipeline import PipelineTeacher, check_size
from pdmd.teachers.runtime.embeddings import Rows
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.published import PUBLISHED, Blueprint

#: The transformer takes the timestep 1000 t.
TIMESTEP_SCALE = 1000.0
#: The time shift of the schedulers in Wan's diffusers folders. TI2V-5B's folder has 5, as in the original code.
FOLDER_SHIFT = 3.0


class Wan(PipelineTeacher):
    """A Wan text-to-video teacher.

    Latents are (channels, 1 + (frames - 1) / 4, height / 8, width / 8). TI2V-5B's autoencoder divides height and width
    by 16 instead.

    With two experts, `transformer` computes the velocity at t >= boundary, and `transformer_2` below the boundary. Each
    expert has its own guidance scale.
    """

    family = "wan"
    pipeline_class = WanPipeline
    matches_pipeline = True  # its samples have been compared with the stock pipeline's
    licence = "apache-2.0"
    text_width = "text_dim"  # the key in the transformer's config for the width of the prompt embeddings
    # The layers that get LoRA adapters
    adapted_layers = r"blocks\.\d+\.(attn[12]\.to_(q|k|v|out\.0)|ffn\.net\.(0\.proj|2))"

    def __init__(self, pipeline: Any, name: str, folder: Path, settings: Settings) -> None:
        """Raises UserError if the pipeline's parts do not fit together, or do not fit the size in the settings."""
        boundary = pipeline.config.boundary_ratio
        if pipeline.transformer is None:
            raise UserError(f"{folder} has no transformer for high noise; give the whole model")
        experts = [net for net in (pipeline.transformer, pipeline.transformer_2) if net is not None]
        bounds = [] if boundary is None else [boundary]
        super().__init__(pipeline, name, folder, settings, experts, bounds)
        _check_experts(pipeline, experts, self.conditioning_channels, folder)
        # The side of a token in pixels. The height and width must be multiples of it.
        self.multiple = pipeline.vae.config.scale_factor_spatial * pipeline.transformer.config.patch_size[1]
        check_size(self)

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        # TI2V-5B can use this class although its pipeline gives each token its own timestep. These timesteps differ
        # only in a clip that starts from an image, so for text-to-video a single timestep is enough.
        return settings_of(pipeline, ("wan2.1-14b", "wan2.1-1.3b", "wan2.2-t2v-a14b", "wan2.2-ti2v-5b"))

    @property
    def conditioning_channels(self) -> int:
        """The number of channels that the transformer takes besides the noisy latent."""
        return 0

    @property
    def is_5b(self) -> bool:
        """Whether the model is built like Wan2.2-TI2V-5B.

        That model has its own autoencoder. It also takes an input image in place of the first noisy latent frame,
        whereas other models take the image as extra channels.
        """
        return bool(self.pipeline.config.expand_timesteps)

    @property
    def in_lightx2v(self) -> bool:
        return not self.is_5b

    @property
    def stock_arguments(self) -> dict[str, Any]:
        return super().stock_arguments | {"max_sequence_length": self.length}

    @property
    def shift(self) -> float:
        return self.settings.shift or scheduler_shift(self.pipeline)

    def shape(self, frames: int) -> tuple[int, ...]:
        """Return (channels, frames, height, width) of a clip's latent. Raises UserError unless `frames` is 1 + 4 k."""
        vae = self.pipeline.vae.config
        if frames < 1 or (frames - 1) % vae.scale_factor_temporal:
            raise UserError(f"frames {frames}: teacher {self.name} makes 1 + {vae.scale_factor_temporal} k frames")
        shape, config = super().shape(frames), self.pipeline.transformer.config
        positions = [side // patch for side, patch in zip(shape[1:], config.patch_size, strict=True)]
        if max(positions) > config.rope_max_seq_len:
            raise UserError(
                f"{frames} frames of {self.size[0]} x {self.size[1]} have more positions than teacher {self.name} "
                "knows; lower the height, the width or the frames"
            )
        return shape

    def tokens(self, frames: int) -> int:
        return math.prod(self.shape(frames)[1:]) // math.prod(self.pipeline.transformer.config.patch_size)

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        return self.run(net, x, TIMESTEP_SCALE * t, cond)

    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return one network's velocity with classifier-free guidance. Both branches are computed in one batch."""
        if w == 1:
            return self.velocity(net, x, t, cond)
        double_batch = [2] + [1] * (x.ndim - 1)
        both = self.velocity(net, x.repeat(*double_batch), t.repeat(2), self.with_negative_prompt(cond))
        v_cond, v_uncond = both.chunk(2)
        return guide(v_cond, v_uncond, w)

    def with_negative_prompt(self, cond: Any) -> Any:
        """Return a batch of twice the size: the conditions, followed by as many copies of the negative prompt's."""
        return torch.cat([cond, self._negative_cond.expand(len(cond), -1, -1)])

    def embed(self, prompts: list[str]) -> list[Rows]:
        """Return the embedding (length, dim) of each prompt, up to its end-of-sequence token."""
        device = self.pipeline.text_encoder.device
        padded = self.pipeline._get_t5_prompt_embeds(prompts, max_sequence_length=self.length, device=device)
        # The pipeline pads with zeros, and the encoder's output for a real token is never all zero.
        rows = []
        for embeds in padded:
            length = int(embeds.any(-1).sum())
            rows.append({"embeds": embeds[:length].float()})
        return rows

    def collate(self, rows: Sequence[Rows]) -> Tensor:
        """Stack the embeddings into a tensor (n, length, dim), padded with zeros as WanPipeline pads them."""
        return torch.stack([pad(row["embeds"], (0, 0, 0, self.length - len(row["embeds"]))) for row in rows])

    def student_parts(self, experts: Sequence[nn.Module], bounds: Sequence[float]) -> dict[str, Any]:
        """Return the components of a student's WanPipeline, which holds one expert, or two with their boundary."""
        has_two_experts = len(experts) == 2
        return {
            "transformer": experts[0],
            "transformer_2": experts[1] if has_two_experts else None,
            "boundary_ratio": bounds[0] if has_two_experts else None,
            "expand_timesteps": self.is_5b,
        }

    def scheduler(self, grid: Sequence[float]) -> Any:
        return stretched_scheduler(grid)


def settings_of(pipeline: Any, names: Sequence[str]) -> Settings:
    """Return the default settings for a Wan pipeline, such as its size and guidance, by finding out which model it is.

    `names` are the published models that it may be. They are told apart by their signature: the boundary between the
    experts, whether each token has its own timestep, and the number of attention heads.

    A pipeline that matches a model gets that model's settings. But if its scheduler has another time shift than the
    usual FOLDER_SHIFT, the scheduler's shift is respected. In the settings, a shift of 0 stands for the scheduler's.

    A pipeline that matches none, such as a tiny test model, borrows the settings of the first model that is built like
    it (`_structure`), or else of the first in `names`. It keeps its scheduler's shift, and gets no negative prompt.
    """
    heads = {"num_attention_heads": pipeline.transformer.config.num_attention_heads}
    # A `Blueprint` holds the configurations of a model's parts. Only those that give the signature are filled in.
    signature = Blueprint("", dict(pipeline.config), heads, {}, {}, {}).signature
    by_signature = {PUBLISHED[name].blueprint.signature: PUBLISHED[name].settings for name in names}
    if signature in by_signature:
        settings = by_signature[signature]
        return settings if scheduler_shift(pipeline) == FOLDER_SHIFT else replace(settings, shift=0.0)

    same_structure = [
        settings for other, settings in by_signature.items() if _structure(other) == _structure(signature)
    ]
    candidates = same_structure or list(by_signature.values())
    return replace(candidates[0], shift=0.0, negative_prompt="")


def scheduler_shift(pipeline: Any) -> float:
    """Return the time shift of a Wan pipeline's scheduler: Euler's `shift`, or UniPC's `flow_shift`."""
    config = pipeline.scheduler.config
    return float(config.get("shift") or config.get("flow_shift", 1.0))


def _structure(signature: tuple[Any, ...]) -> tuple[bool, bool]:
    """Return whether a model with this signature has two experts, and whether each token has its own timestep."""
    boundary, has_timestep_per_token, _ = signature
    return boundary is not None, has_timestep_per_token


def _check_experts(pipeline: Any, experts: Sequence[Any], conditioning_channels: int, folder: Path) -> None:
    """Raise UserError unless each transformer fits the autoencoder, and all take prompt embeddings of one width."""
    latent_channels = pipeline.vae.config.z_dim
    text_dim = pipeline.transformer.config.text_dim
    needed_in = latent_channels + conditioning_channels
    for expert in experts:
        config = expert.config
        actual_in = config.in_channels
        actual_out = config.out_channels or config.in_channels
        if actual_in != needed_in or actual_out != latent_channels:
            raise UserError(
                f"{folder}: the autoencoder has {latent_channels} latent channels, the transformer takes {actual_in} "
                f"and makes {actual_out}, not {needed_in} and {latent_channels}"
            )
        if config.text_dim != text_dim:
            raise UserError(f"{folder}: its transformers take prompts {text_dim} and {config.text_dim} wide")


def stretched_scheduler(grid: Sequence[float]) -> Any:
    """Return a scheduler that arrives at a student's noise levels when it is told only the number of steps.

    That is all that Wan's pipeline tells its scheduler. `grid` has the student's levels t_0 ... t_N, which are the
    points 1 - j / N with the time shift k. The scheduler starts from other points, so it cannot simply be given the
    shift k. It gets another shift k', and a `shift_terminal`, which makes its last step start at the grid's t_(N-1).
    k' is derived as follows:

    1. The scheduler starts from u_j = 1 - j (1 - s) / (N - 1), where s = k' / (999 + k') is the shifted 1 / 1000.
    2. It shifts these levels by k', and stretches the result linearly, so that the last level is the terminal.
    3. So 1 - t_j is proportional to (j / N) / (1 - (1 - 1 / k') r j / N), with r = N (1 - s) / (N - 1).
    4. The grid has the same form, with 1 - 1 / k in place of (1 - 1 / k') r.
    5. Equating the two gives 999 (k' - 1) = R k' (999 + k'), with R = (1 - 1 / k) (N - 1) / N. k' is the smaller root.

    Raises UserError if there is no real root, which happens only for a shift beyond any in use.
    """
    n = len(grid) - 1
    if n == 1:
        return FlowMatchEulerDiscreteScheduler(shift=1.0)
    last_timestep = TIMESTEP_SCALE - 1  # 999
    ratio = (1 - 1 / shift_of(grid)) * (n - 1) / n  # R
    discriminant = (last_timestep * (1 - ratio)) ** 2 - 4 * last_timestep * ratio
    if discriminant < 0:
        raise UserError(f"no scheduler of diffusers gives {n} steps of shift {shift_of(grid):.3g}: lower shift")
    smaller_root = 2 * last_timestep / (last_timestep * (1 - ratio) + math.sqrt(discriminant))
    return FlowMatchEulerDiscreteScheduler(shift=smaller_root, shift_terminal=grid[-2])
