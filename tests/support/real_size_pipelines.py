"""Folders of pipelines at their published sizes, with configurations but without weights.

Where a network is built without arguments, diffusers' defaults are the published model's. The tokenizers are tiny.
"""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import diffusers
import torch
import transformers
from accelerate import init_empty_weights

from tests.support.stock_pipelines import SD_BETAS, TOKEN_IDS, dynamic_flow, shifted_flow, tokenizer


def clip_text(width: int = 768, layers: int = 12, projected: bool = False) -> Any:
    kind = transformers.CLIPTextModelWithProjection if projected else transformers.CLIPTextModel
    sizes = {"hidden_size": width, "intermediate_size": 4 * width, "num_attention_heads": width // 64}
    return kind(transformers.CLIPTextConfig(**sizes, num_hidden_layers=layers, projection_dim=width, **TOKEN_IDS))


def t5_xxl(kind: Any = transformers.T5EncoderModel) -> Any:
    return kind(
        kind.config_class(d_model=4096, d_ff=10240, num_layers=24, num_heads=64, feed_forward_proj="gated-gelu")
    )


def image_autoencoder(**options: Any) -> Any:
    return diffusers.AutoencoderKL(
        down_block_types=("DownEncoderBlock2D",) * 4, up_block_types=("UpDecoderBlock2D",) * 4,
        block_out_channels=(128, 256, 512, 512), layers_per_block=2, **options,
    )  # fmt: skip


def sd15() -> Any:
    unet = diffusers.UNet2DConditionModel(sample_size=64, cross_attention_dim=768)
    parts = image_autoencoder(), clip_text(), tokenizer(77), unet, diffusers.PNDMScheduler(**SD_BETAS)
    return diffusers.StableDiffusionPipeline(*parts, None, None, requires_safety_checker=False)


def sdxl() -> Any:
    unet = diffusers.UNet2DConditionModel(
        sample_size=128, block_out_channels=(320, 640, 1280), attention_head_dim=(5, 10, 20),
        down_block_types=("DownBlock2D", "CrossAttnDownBlock2D", "CrossAttnDownBlock2D"),
        up_block_types=("CrossAttnUpBlock2D", "CrossAttnUpBlock2D", "UpBlock2D"),
        transformer_layers_per_block=(1, 2, 10), cross_attention_dim=2048, use_linear_projection=True,
        addition_embed_type="text_time", addition_time_embed_dim=256, projection_class_embeddings_input_dim=2816,
    )  # fmt: skip
    encoders = clip_text(), clip_text(1280, 32, projected=True), tokenizer(77), tokenizer(77)
    scheduler = diffusers.EulerDiscreteScheduler(**SD_BETAS)
    return diffusers.StableDiffusionXLPipeline(image_autoencoder(), *encoders, unet, scheduler)


def flux1(kind: Any = diffusers.FluxPipeline) -> Any:
    vae, net = image_autoencoder(latent_channels=16, shift_factor=0.1159), diffusers.FluxTransformer2DModel
    return kind(dynamic_flow(), vae, clip_text(), tokenizer(77), t5_xxl(), tokenizer(512), net(guidance_embeds=True))


def kontext() -> Any:
    return flux1(diffusers.FluxKontextPipeline)


def ltx() -> Any:
    vae, net = diffusers.AutoencoderKLLTXVideo(), diffusers.LTXVideoTransformer3DModel()
    return diffusers.LTXPipeline(dynamic_flow(), vae, t5_xxl(), tokenizer(128), net)


def cogvideox() -> Any:
    """CogVideoX-2b."""
    vae, net = diffusers.AutoencoderKLCogVideoX(), diffusers.CogVideoXTransformer3DModel()
    scheduler = diffusers.CogVideoXDDIMScheduler(
        prediction_type="v_prediction", timestep_spacing="trailing", rescale_betas_zero_snr=True
    )
    return diffusers.CogVideoXPipeline(tokenizer(226), t5_xxl(), vae, net, scheduler)


def hunyuan_video() -> Any:
    """Its text encoder has the sizes of Llama 3 8B."""
    sizes = {"vocab_size": 128_320, "intermediate_size": 14_336, "num_key_value_heads": 8}
    llama = transformers.LlamaModel(transformers.LlamaConfig(**sizes))
    net, vae = diffusers.HunyuanVideoTransformer3DModel(), diffusers.AutoencoderKLHunyuanVideo()
    return diffusers.HunyuanVideoPipeline(
        llama, tokenizer(512), net, vae, shifted_flow(7.0), clip_text(), tokenizer(77)
    )


def wan21(net: Any = None) -> Any:
    """Wan2.1-14B, whose sizes the Wan family computes by formulas."""
    parts = tokenizer(512), t5_xxl(transformers.UMT5EncoderModel), diffusers.AutoencoderKLWan(), shifted_flow()
    return diffusers.WanPipeline(*parts, net or diffusers.WanTransformer3DModel())


def wan21_i2v() -> Any:
    net = diffusers.WanTransformer3DModel(in_channels=36, image_dim=1280, added_kv_proj_dim=5120)
    sizes = {"hidden_size": 1280, "intermediate_size": 5120, "num_hidden_layers": 32, "num_attention_heads": 16}
    vision = transformers.CLIPVisionModel(transformers.CLIPVisionConfig(**sizes, patch_size=14))
    parts = wan21(net).components | {"image_encoder": vision, "image_processor": transformers.CLIPImageProcessor()}
    return diffusers.WanImageToVideoPipeline(**parts)


BUILDERS = {builder.__name__: builder for builder in (sd15, sdxl, flux1, kontext, ltx, wan21_i2v)}


def save(builder: Callable[[], Any], folder: Path) -> Path:
    """Write the small files of a builder's pipeline into a folder. Its pdmd.json leaves it to the stock teacher."""
    with init_empty_weights():
        pipeline = builder()
    pipeline.save_config(folder)
    for name, part in pipeline.components.items():
        if isinstance(part, diffusers.ModelMixin):
            part.save_config(folder / name)
        elif part is not None:
            (part.config if isinstance(part, torch.nn.Module) else part).save_pretrained(folder / name)
    (folder / "pdmd.json").write_text(json.dumps({"call": {}}))
    return folder
