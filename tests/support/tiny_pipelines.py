"""Tiny pipelines with random weights: the real classes, but they train in seconds.

A model's scheduler and prompts decide whether pdmd samples it with Euler steps or calls its pipeline. `wan` is built
like `sprites`, and takes Euler steps. Those in MODELS take the route of their published models.
"""

import json
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import diffusers
import numpy as np
import torch
import transformers
from diffusers import (
    AutoencoderKL,
    AutoencoderKLLTXVideo,
    AutoencoderKLQwenImage,
    AutoencoderKLWan,
    DDPMPipeline,
    DDPMScheduler,
    FlowMatchEulerDiscreteScheduler,
    LTXPipeline,
    LTXVideoTransformer3DModel,
    QwenImagePipeline,
    QwenImageTransformer2DModel,
    UNet2DModel,
    UniPCMultistepScheduler,
    WanImageToVideoPipeline,
    WanPipeline,
    WanTransformer3DModel,
)
from safetensors.torch import load, save_file
from transformers import (
    PreTrainedTokenizerFast,
    Qwen2_5_VLConfig,
    Qwen2_5_VLForConditionalGeneration,
    T5Config,
    T5EncoderModel,
    UMT5Config,
    UMT5EncoderModel,
)

from pdmd import sprites
from pdmd.teachers.families.images import pack
from pdmd.teachers.families.pipeline import PipelineTeacher
from tests.support.versions import skip_without


def build_tokenizer() -> PreTrainedTokenizerFast:
    """That of the built-in teachers: a token for each word of their prompts."""
    return PreTrainedTokenizerFast.from_pretrained(Path(sprites.__file__).parent / "teacher" / "tokenizer")


#: The builders' default, which the records in tests/released depend on. The fixture `tiny` uses `size_of` instead.
SIZE = {"height": 32, "width": 32}
CLIP = {"domain": "sprites", "frames": 5, "fps": 8, "steps": 6, **SIZE}
IMAGE = {"domain": "sprites", "frames": 1, "fps": 1, "steps": 6, **SIZE}

#: How a step is computed by default for the built-in teachers; for others the recipe saves memory.
EXACT = ("dtype=float32", "checkpointing=false", "accumulate=1")


def _save(folder: Path, pipeline, **settings) -> Path:
    pipeline.save_pretrained(folder)
    (folder / "pdmd.json").write_text(json.dumps(settings))
    return folder


def with_unipc(folder: Path) -> Path:
    """Give a Wan pipeline the scheduler that its published folders have."""
    scheduler = UniPCMultistepScheduler(use_flow_sigmas=True, flow_shift=3.0, prediction_type="flow_prediction")
    scheduler.save_pretrained(folder / "scheduler")
    _change_json(folder / "model_index.json", scheduler=["diffusers", type(scheduler).__name__])
    return folder


def in_bfloat16(folder: Path, *parts: str) -> Path:
    """Store these parts of a pipeline in bfloat16, or all of them if none is named."""
    for file in folder.glob("*/*.safetensors"):
        if parts and file.parent.name not in parts:
            continue
        tensors = {name: x.bfloat16() if x.is_floating_point() else x for name, x in load(file.read_bytes()).items()}
        save_file(tensors, file, {"format": "pt"})
        if file.name == "model.safetensors":  # transformers states the precision in the configuration too
            _change_json(file.with_name("config.json"), dtype="bfloat16")
    return folder


def enlarge_vocabulary(folder: Path, size: float) -> None:
    """Give a saved model of transformers unused tokens, until its weights take `size` bytes in bfloat16. That costs
    memory, but no time."""
    file, config = folder / "model.safetensors", json.loads((folder / "config.json").read_text())
    text_config, tensors = config.get("text_config", config), load(file.read_bytes())
    tables = [name for name in tensors if name.endswith(("shared.weight", "embed_tokens.weight", "lm_head.weight"))]
    width = tensors[tables[0]].shape[1]
    text_config["vocab_size"] = int(size / (2 * width * len(tables)))
    for name in tables:
        unused = text_config["vocab_size"] - len(tensors[name])
        tensors[name] = torch.nn.functional.pad(tensors[name], (0, 0, 0, unused))
    save_file(tensors, file, {"format": "pt"})
    (folder / "config.json").write_text(json.dumps(config))


def _change_json(file: Path, **keys: object) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | keys))


def wan_transformer(channels: int = 4, heads: int = 2, image_channels: int = 0, **config) -> WanTransformer3DModel:
    return WanTransformer3DModel(
        num_attention_heads=heads, attention_head_dim=12, in_channels=channels + image_channels, freq_dim=16,
        ffn_dim=32, num_layers=2, rope_max_seq_len=32, **{"out_channels": channels, "text_dim": 16, **config},
    )  # fmt: skip


def wan(
    folder: Path,
    channels: int = 4,
    boundary: float | None = None,
    heads: int = 2,
    vae_config: dict | None = None,
    **settings,
) -> Path:
    """Wan2.1; with a boundary, Wan2.2 with its two experts; with `vae_config`, Wan2.2-TI2V-5B."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        vae = AutoencoderKLWan(
            base_dim=8, z_dim=4, dim_mult=[1, 1, 1, 1], num_res_blocks=1, temperal_downsample=[False, True, True],
            latents_mean=[0.1] * 4, latents_std=[2.0] * 4, **vae_config or {},
        )  # fmt: skip
        transformer = wan_transformer(channels, heads)
        tokenizer = build_tokenizer()
        text = UMT5EncoderModel(
            UMT5Config(vocab_size=len(tokenizer), d_model=16, d_kv=8, d_ff=32, num_layers=1, num_heads=2)
        )
        second = {} if boundary is None else {"transformer_2": wan_transformer(channels), "boundary_ratio": boundary}
    scheduler = FlowMatchEulerDiscreteScheduler(shift=3.0)
    pipeline = WanPipeline(
        tokenizer, text, vae, scheduler, transformer, expand_timesteps=vae_config is not None, **second
    )
    return _save(folder, pipeline, **{**CLIP, "guidance": 3.0, **settings})


def wan_i2v(
    folder: Path, boundary: float | None = 0.8, image_channels: int = 8, config: dict | None = None, **settings
) -> Path:
    """Wan2.2-I2V with its two experts; without a boundary, one expert. The first frame takes 8 channels: 4 for a
    mask and 4 for its latent."""
    parts = WanPipeline.from_pretrained(wan(folder)).components
    with torch.random.fork_rng():
        torch.manual_seed(1)
        count = 1 if boundary is None else 2
        first, *second = (wan_transformer(image_channels=image_channels, **config or {}) for _ in range(count))
    experts = {"transformer": first, "transformer_2": second[0] if second else None, "boundary_ratio": boundary}
    pipeline = WanImageToVideoPipeline(**parts | experts)
    return _save(folder, pipeline, **{**CLIP, "guidance": [4.0, 2.0] if second else 3.0, **settings})


def wan21(folder: Path, **options) -> Path:
    """`wan` with the published scheduler."""
    return with_unipc(wan(folder, **options))


def wan_two(folder: Path, **options) -> Path:
    """Wan2.2-T2V-A14B, with its two experts."""
    return wan21(folder, **{"boundary": 0.8, "guidance": [4.0, 2.0], **options})


def wan22_i2v(folder: Path, **options) -> Path:
    """`wan_i2v` with the published scheduler."""
    return with_unipc(wan_i2v(folder, **options))


def wan_5b(folder: Path, **options) -> Path:
    pixels = {"in_channels": 12, "out_channels": 12, "patch_size": 2, "scale_factor_spatial": 16, "is_residual": True}
    return wan21(folder, vae_config=pixels, **options)


def wan_5b_i2v(folder: Path, **options) -> Path:
    """Wan2.2-TI2V-5B for clips that start from an image: the same folder, with the other pipeline's name."""
    index = wan_5b(folder, **options) / "model_index.json"
    index.write_text(index.read_text().replace("WanPipeline", "WanImageToVideoPipeline"))
    return folder


def qwen_image(folder: Path, z_dim: int = 4, out_channels: int = 4, guidance_embeds: bool = False, **settings) -> Path:
    """Qwen-Image, with the real scheduler's settings for smaller images."""
    skip_without("QwenImagePipeline")
    with torch.random.fork_rng():
        torch.manual_seed(0)
        vae = AutoencoderKLQwenImage(
            base_dim=8, z_dim=z_dim, dim_mult=[1, 1, 1, 1], num_res_blocks=1, temperal_downsample=[False, True, True],
            latents_mean=[0.1] * z_dim, latents_std=[2.0] * z_dim,
        )  # fmt: skip
        transformer = QwenImageTransformer2DModel(
            in_channels=16, out_channels=out_channels, num_layers=2, attention_head_dim=16, num_attention_heads=2,
            joint_attention_dim=16, axes_dims_rope=(8, 4, 4), guidance_embeds=guidance_embeds,
        )  # fmt: skip
        tokenizer = build_tokenizer()
        rope = {"mrope_section": [1, 1, 2], "rope_type": "default", "type": "default"}
        text = Qwen2_5_VLForConditionalGeneration(
            Qwen2_5_VLConfig(
                text_config=dict(
                    hidden_size=16, intermediate_size=16, num_hidden_layers=1, num_attention_heads=2, rope_scaling=rope,
                    num_key_value_heads=2, vocab_size=len(tokenizer), bos_token_id=1, eos_token_id=1, pad_token_id=0,
                ),
                vision_config=dict(depth=1, hidden_size=16, intermediate_size=16, num_heads=2, out_hidden_size=16),
            )
        )  # fmt: skip
    scheduler = FlowMatchEulerDiscreteScheduler(
        use_dynamic_shifting=True, base_shift=0.5, max_shift=0.9, base_image_seq_len=2, max_image_seq_len=16,
        shift_terminal=0.02,
    )  # fmt: skip
    pipeline = QwenImagePipeline(scheduler, vae, text, tokenizer, transformer)
    return _save(folder, pipeline, **{**IMAGE, "guidance": 4.0, **settings})


def chat_tokenizer() -> PreTrainedTokenizerFast:
    """The sprites' tokenizer with a chat template, as Qwen3 has one."""
    tokenizer = build_tokenizer()
    tokenizer.chat_template = "{{ messages[0]['content'] }}"
    return tokenizer


def qwen3_config(layers: int, **config) -> transformers.Qwen3Config:
    return transformers.Qwen3Config(
        vocab_size=len(build_tokenizer()), hidden_size=16, intermediate_size=16, num_hidden_layers=layers,
        num_attention_heads=2, num_key_value_heads=1, head_dim=8, pad_token_id=0, bos_token_id=1, eos_token_id=1,
        **config,
    )  # fmt: skip


IMAGE_VAE = {
    "down_block_types": ["DownEncoderBlock2D"] * 4, "up_block_types": ["UpDecoderBlock2D"] * 4, "latent_channels": 4,
    "block_out_channels": [8] * 4, "norm_num_groups": 4,
}  # fmt: skip


def z_image(folder: Path, channels: int = 4, **settings) -> Path:
    """Z-Image, with the scheduler's settings as published."""
    skip_without("ZImagePipeline")
    with torch.random.fork_rng():
        torch.manual_seed(0)
        vae = AutoencoderKL(**IMAGE_VAE, scaling_factor=0.36, shift_factor=0.12)
        transformer = diffusers.ZImageTransformer2DModel(
            in_channels=channels, dim=32, n_layers=2, n_refiner_layers=1, n_heads=2, n_kv_heads=2, cap_feat_dim=16,
            axes_dims=[4, 6, 6], axes_lens=[64, 16, 16],
        )  # fmt: skip
        text = transformers.Qwen3Model(qwen3_config(layers=2))
    pipeline = diffusers.ZImagePipeline(
        FlowMatchEulerDiscreteScheduler(shift=6.0), vae, text, chat_tokenizer(), transformer
    )
    return _save(folder, pipeline, **{**IMAGE, "guidance": 4.0, **settings})


def flux2_klein(folder: Path, channels: int = 16, **settings) -> Path:
    """FLUX.2-klein: the prompt's embedding is taken from layers 9, 18 and 27."""
    skip_without("Flux2KleinPipeline")
    with torch.random.fork_rng():
        torch.manual_seed(0)
        vae = diffusers.AutoencoderKLFlux2(**IMAGE_VAE)
        vae.bn.running_mean.normal_()
        vae.bn.running_var.uniform_(1, 4)
        transformer = diffusers.Flux2Transformer2DModel(
            in_channels=channels, num_layers=1, num_single_layers=2, attention_head_dim=16, num_attention_heads=2,
            joint_attention_dim=48, timestep_guidance_channels=16, axes_dims_rope=(4, 4, 4, 4), guidance_embeds=False,
        )  # fmt: skip
        text = transformers.Qwen3ForCausalLM(qwen3_config(layers=27))
    scheduler = FlowMatchEulerDiscreteScheduler(use_dynamic_shifting=True)
    pipeline = diffusers.Flux2KleinPipeline(scheduler, vae, text, chat_tokenizer(), transformer)
    return _save(folder, pipeline, **{**IMAGE, "guidance": 4.0, **settings})


def ltx(folder: Path) -> Path:
    """LTX-Video, the example in docs/extend.md."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        vae = AutoencoderKLLTXVideo(
            latent_channels=8, block_out_channels=[8] * 4, decoder_block_out_channels=[8] * 4,
            layers_per_block=[1] * 5, decoder_layers_per_block=[1] * 5,
        )  # fmt: skip
        transformer = LTXVideoTransformer3DModel(
            in_channels=8, out_channels=8, num_attention_heads=2, attention_head_dim=8, cross_attention_dim=16,
            num_layers=1, caption_channels=16,
        )  # fmt: skip
        tokenizer = build_tokenizer()
        text = T5EncoderModel(
            T5Config(vocab_size=len(tokenizer), d_model=16, d_kv=8, d_ff=16, num_layers=1, num_heads=2)
        )
    pipeline = LTXPipeline(FlowMatchEulerDiscreteScheduler(shift=3.0), vae, text, tokenizer, transformer)
    return _save(folder, pipeline, **CLIP | {"frames": 9, "height": 64, "width": 96, "guidance": 3.0})


#: The families under test, by name.
FAMILIES = {
    "wan2.1": wan21, "wan2.2": wan_two, "qwen-image": qwen_image, "z-image": z_image,
    "flux2-klein": partial(flux2_klein, domain="open"),
}  # fmt: skip
#: With their relatives.
MODELS = FAMILIES | {"wan2.2-5b": wan_5b, "wan2.2-5b-i2v": wan_5b_i2v, "wan2.2-i2v": wan22_i2v}


def size_of(name: str) -> dict[str, int]:
    """The size of one of the MODELS in the fixture `tiny`. It is not square, so that a test fails if height and width
    are mixed up. A token of TI2V-5B is 32 pixels wide."""
    return {"height": 32, "width": 64 if "5b" in name else 48}


def stock_noise(teacher: PipelineTeacher, x: torch.Tensor) -> torch.Tensor:
    """Noise as the stock pipeline takes it."""
    if teacher.family == "flux2-klein":
        return pack(x).transpose(1, 2).unflatten(2, (x.shape[3] // 2, x.shape[4] // 2))
    return {"qwen-image": pack, "z-image": lambda x: x[:, :, 0]}.get(teacher.family, torch.clone)(x)


def stock_latents(teacher: PipelineTeacher, x: torch.Tensor) -> torch.Tensor:
    """Latents as the stock pipeline returns them."""
    return teacher.denormalised(x) if teacher.family == "flux2-klein" else stock_noise(teacher, x)


def images(texts: Sequence[str]) -> list[np.ndarray]:
    """A first frame for each prompt, which only image-to-video teachers look at. They have to resize it."""
    return [np.random.default_rng(len(text)).integers(0, 256, (40, 60, 3), np.uint8) for text in texts]


def unconditional(
    folder: Path,
    prediction: str = "epsilon",
    schedule: str = "linear",
    channels: int = 3,
    size: int | tuple[int, int] = 8,
    zero_snr: bool = False,
) -> Path:
    """An unconditional U-Net, saved as diffusers' training example saves one."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        unet = UNet2DModel(
            sample_size=size,
            in_channels=channels,
            out_channels=channels,
            block_out_channels=(32,),
            layers_per_block=1,
            down_block_types=("DownBlock2D",),
            up_block_types=("UpBlock2D",),
            norm_num_groups=8,
        )
    scheduler = DDPMScheduler(prediction_type=prediction, beta_schedule=schedule, rescale_betas_zero_snr=zero_snr)
    DDPMPipeline(unet, scheduler).save_pretrained(folder)
    return folder
