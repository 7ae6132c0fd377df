"""A table of the published teachers that pdmd knows, such as Wan and Qwen-Image. The table is PUBLISHED.

Each entry has a `Blueprint`, which is the model's architecture. With it, a dry run can estimate memory and time without
any download. Each entry also has the makers' official sampling settings, which are pdmd's defaults for every model of
that architecture.

docs/models.md gives the sources of the settings, and says where pdmd differs.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from pdmd.teachers.sources.model_files import Settings

#: Advice to append to the message that a video model takes no input image. Wan2.2 TI2V-5B can start from an image, but
#: it is published with a text-to-video pipeline, so its users get that message.
TI2V_ADVICE = '; to start Wan2.2 TI2V-5B from an image, name it wan2.2-ti2v-5b-i2v, or give its pdmd.json "image": true'


@dataclass(frozen=True)
class Blueprint:
    """A pipeline's architecture: its diffusers class, its `options` from model_index.json, and each part's config.

    Missing keys have the default of their class.
    """

    pipeline: str
    options: dict[str, Any]
    transformer: dict[str, Any]
    vae: dict[str, Any]
    scheduler: dict[str, Any]
    text_encoder: dict[str, Any]

    @property
    def boundary(self) -> float | None:
        """The noise level at which its second transformer takes over from the first; None if it has only one."""
        return self.options.get("boundary_ratio")

    @property
    def signature(self) -> tuple[Any, ...]:
        """The values that tell apart models of one pipeline class, such as the many Wan models.

        They are the boundary, whether each token has its own timestep, and the number of attention heads.
        """
        heads = self.transformer.get("num_attention_heads", WAN_HEADS)
        return self.boundary, bool(self.options.get("expand_timesteps")), heads

    def same_model(self, other: Blueprint) -> bool:
        return (self.pipeline, self.signature) == (other.pipeline, other.signature)

    @property
    def experts(self) -> int:
        """The number of its transformers."""
        return 1 if self.boundary is None else 2


@dataclass(frozen=True)
class Published:
    """A published model.

    hub_id     its repository; empty if the entry is a second use of another entry's model, as TI2V-5B with an image
    settings   its official settings. If their `shift` is 0, the scheduler's shift is used
    blueprint  its architecture
    """

    hub_id: str
    settings: Settings
    blueprint: Blueprint


#: The number of attention heads in Wan2.1-14B, which is the default of the diffusers class.
WAN_HEADS = 40

#: The configurations of the text encoders. `_class_name` is the transformers class that model_index.json names.
UMT5_XXL = {
    "_class_name": "UMT5EncoderModel", "vocab_size": 256384, "d_model": 4096, "d_ff": 10240,
    "num_layers": 24, "num_heads": 64,
}  # fmt: skip
QWEN3_4B = {
    "_class_name": "Qwen3ForCausalLM", "vocab_size": 151936, "hidden_size": 2560, "intermediate_size": 9728,
    "num_hidden_layers": 36, "num_attention_heads": 32, "num_key_value_heads": 8, "tie_word_embeddings": True,
}  # fmt: skip
QWEN3_8B = QWEN3_4B | {"hidden_size": 4096, "intermediate_size": 12288, "tie_word_embeddings": False}
QWEN25_VL_7B = {
    "_class_name": "Qwen2_5_VLForConditionalGeneration",
    "text_config": {
        "vocab_size": 152064, "hidden_size": 3584, "intermediate_size": 18944, "num_hidden_layers": 28,
        "num_attention_heads": 28, "num_key_value_heads": 4,
        "rope_scaling": {"type": "default", "rope_type": "default", "mrope_section": [16, 24, 24]},
    },
    "vision_config": {"hidden_size": 1280, "intermediate_size": 3420, "out_hidden_size": 3584},
}  # fmt: skip


def _wan(pipeline: str = "WanPipeline", boundary: float | None = None, **transformer: int) -> Blueprint:
    """Return the blueprint of a Wan pipeline. By default it is Wan2.1-14B, whose sizes are also diffusers' defaults.
    `transformer` has the keys of the transformer's config that differ from that model's."""
    scheduler = {"_class_name": "UniPCMultistepScheduler", "flow_shift": 3.0, "use_flow_sigmas": True}
    net = {"_class_name": "WanTransformer3DModel", "num_layers": 40, **transformer}
    vae = {"_class_name": "AutoencoderKLWan", "z_dim": 16, "scale_factor_temporal": 4, "scale_factor_spatial": 8}
    return Blueprint(pipeline, {"boundary_ratio": boundary}, net, vae, scheduler, UMT5_XXL)


def _wan_5b(pipeline: str = "WanPipeline") -> Blueprint:
    """Return the blueprint of Wan2.2-TI2V-5B, which has another autoencoder than the other Wan models."""
    blueprint = _wan(pipeline, num_attention_heads=24, ffn_dim=14336, num_layers=30, in_channels=48, out_channels=48)
    sizes = {"z_dim": 48, "base_dim": 160, "decoder_base_dim": 256, "scale_factor_spatial": 16}
    pixels = {"in_channels": 12, "out_channels": 12, "patch_size": 2, "is_residual": True}
    # Placeholders: memory does not depend on the published values.
    normalisation = {"latents_mean": [0.0] * 48, "latents_std": [1.0] * 48}
    return replace(blueprint, options={"expand_timesteps": True}, vae=blueprint.vae | sizes | pixels | normalisation)


def _blocks(*channels: int) -> dict[str, Any]:
    """Return the options of an image autoencoder whose blocks have these numbers of channels."""
    return {
        "block_out_channels": channels,
        "down_block_types": ["DownEncoderBlock2D"] * len(channels),
        "up_block_types": ["UpDecoderBlock2D"] * len(channels),
    }


def _klein(double: int, single: int, encoder: dict[str, Any], **transformer: int) -> Blueprint:
    """Return the blueprint of a FLUX.2-klein with this many double-stream and single-stream blocks."""
    counts = {"num_layers": double, "num_single_layers": single, "guidance_embeds": False}
    net = {"_class_name": "Flux2Transformer2DModel", **counts, **transformer}
    vae = {"_class_name": "AutoencoderKLFlux2", "latent_channels": 32, "block_out_channels": [128, 256, 512, 512]}
    scheduler = {"_class_name": "FlowMatchEulerDiscreteScheduler", "use_dynamic_shifting": True}
    return Blueprint("Flux2KleinPipeline", {}, net, vae, scheduler, encoder)


#: Wan's official negative prompt: `sample_neg_prompt` in `wan/configs/shared_config.py` of Wan2.1 and Wan2.2.
WAN_NEGATIVE = (
    "色调艳丽，过曝，静态，细节模糊不清，字幕，风格，作品，画作，画面，静止，整体发灰，最差质量，低质量，"
    "JPEG压缩残留，丑陋的，残缺的，多余的手指，画得不好的手部，画得不好的脸部，畸形的，毁容的，形态畸形的肢体，"
    "手指融合，静止不动的画面，杂乱的背景，三条腿，背景人很多，倒着走"
)
#: The usual settings of a model that makes video clips, and of one that makes images. The domain "open" means that the
#: model understands any prompt.
CLIP = Settings("open", frames=81, fps=16, height=480, width=832, guidance=5.0, steps=50, negative_prompt=WAN_NEGATIVE)
IMAGE = Settings(domain="open", frames=1, fps=1, height=1024, width=1024, guidance=4.0, steps=50)
TI2V = replace(CLIP, frames=121, fps=24, height=704, width=1280, shift=5.0)
#: Wan2.1 for image to video. Its makers add "shaking camera" to the negative prompt (`wan/configs/wan_i2v_14B.py`). No
#: shift is set here, because its releases for 480P and for 720P each have their own.
WAN21_I2V = replace(CLIP, steps=40, negative_prompt=f"镜头晃动，{WAN_NEGATIVE}")

#: The time shifts of Wan's 14B models for 480 x 832 and for 720 x 1280. Other sizes get the shift of the nearer area.
SHIFT_480P, SHIFT_720P = 3.0, 5.0
PIXELS_BETWEEN = (480 * 832 + 720 * 1280) / 2

#: The published models, by the names that `--dry-run` takes.
PUBLISHED = {
    "wan2.1-1.3b": Published(
        "Wan-AI/Wan2.1-T2V-1.3B-Diffusers",
        replace(CLIP, guidance=6.0, shift=8.0),
        _wan(num_attention_heads=12, ffn_dim=8960, num_layers=30),
    ),
    "wan2.1-14b": Published(
        "Wan-AI/Wan2.1-T2V-14B-Diffusers",
        replace(CLIP, shift=SHIFT_480P),
        _wan(),
    ),
    "wan2.2-t2v-a14b": Published(
        "Wan-AI/Wan2.2-T2V-A14B-Diffusers",
        replace(CLIP, guidance=(4.0, 3.0), steps=40, shift=12.0),
        _wan(boundary=0.875),
    ),
    "wan2.2-ti2v-5b": Published("Wan-AI/Wan2.2-TI2V-5B-Diffusers", TI2V, _wan_5b()),
    "wan2.2-ti2v-5b-i2v": Published("", TI2V, _wan_5b("WanImageToVideoPipeline")),
    "wan2.2-i2v-a14b": Published(
        "Wan-AI/Wan2.2-I2V-A14B-Diffusers",
        replace(CLIP, guidance=3.5, steps=40, shift=SHIFT_480P),
        _wan("WanImageToVideoPipeline", 0.9, in_channels=36, out_channels=16),
    ),
    "qwen-image": Published(
        "Qwen/Qwen-Image",
        replace(IMAGE, negative_prompt=" "),
        Blueprint(
            "QwenImagePipeline",
            {},
            {"_class_name": "QwenImageTransformer2DModel", "num_layers": 60},
            {"_class_name": "AutoencoderKLQwenImage", "z_dim": 16, "temperal_downsample": [False, True, True]},
            {"_class_name": "FlowMatchEulerDiscreteScheduler", "use_dynamic_shifting": True}
            | {"base_shift": 0.5, "max_shift": 0.9, "base_image_seq_len": 256, "max_image_seq_len": 8192},
            QWEN25_VL_7B,
        ),
    ),
    "z-image": Published(
        "Tongyi-MAI/Z-Image",
        replace(IMAGE, guidance=5.0),
        Blueprint(
            "ZImagePipeline",
            {},
            {"_class_name": "ZImageTransformer2DModel", "n_layers": 30},
            {"_class_name": "AutoencoderKL", "latent_channels": 16, "shift_factor": 0.1159}
            | {"layers_per_block": 2, "use_quant_conv": False, "use_post_quant_conv": False}
            | _blocks(128, 256, 512, 512),
            {"_class_name": "FlowMatchEulerDiscreteScheduler", "shift": 6.0},
            QWEN3_4B,
        ),
    ),
    "flux.2-klein-base-4b": Published(
        "black-forest-labs/FLUX.2-klein-base-4B",
        IMAGE,
        _klein(5, 20, QWEN3_4B, num_attention_heads=24, joint_attention_dim=7680),
    ),
    "flux.2-klein-base-9b": Published(
        "black-forest-labs/FLUX.2-klein-base-9B",
        IMAGE,
        _klein(8, 24, QWEN3_8B, num_attention_heads=32, joint_attention_dim=12288),
    ),
}
HUB_IDS = {name: model.hub_id for name, model in PUBLISHED.items() if model.hub_id}


def build_part(config: dict[str, Any]) -> Any:
    """Build a network with random weights, or a scheduler, from its configuration in a blueprint."""
    import diffusers  # slow to import

    return getattr(diffusers, config["_class_name"]).from_config(config)


def shift_for_size(defaults: Settings, height: int, width: int) -> float:
    """Return the makers' time shift for a model with these defaults, when its samples have this size in pixels.

    Wan's makers sample some 14B models with a shift of 3 at 480P, and of 5 at 720P. In PUBLISHED, these are exactly the
    models whose default is SHIFT_480P. They get SHIFT_720P for large samples. Any other model keeps its shift.
    """
    if defaults.shift == SHIFT_480P and height * width > PIXELS_BETWEEN:
        return SHIFT_720P
    return defaults.shift


def with_overrides(defaults: Settings, overrides: Mapping[str, Any]) -> Settings:
    """Return a model's defaults, changed by the keys of a pdmd.json. Unless they state a shift, it follows the size."""
    settings = replace(defaults, **overrides)
    if "shift" in overrides:
        return settings
    return replace(settings, shift=shift_for_size(defaults, settings.height, settings.width))
