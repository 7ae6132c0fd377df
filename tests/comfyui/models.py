"""Small pipelines with random weights that ComfyUI can load.

ComfyUI detects a model's depth and some widths from its file, and takes the others from the published model. So these
pipelines have heads of 128, 16 latent channels, and so on. They are too slow for the ordinary tests.
"""

import json
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import diffusers
import torch
import transformers
from torch import Tensor, nn

from pdmd.teachers.families.images import pack, unpack
from pdmd.teachers.sources.published import PUBLISHED
from tests.support import original_layouts as layouts
from tests.support import real_size_pipelines as real_size
from tests.support import stock_pipelines as tiny
from tests.support.stock_pipelines import SD_BETAS, Built, clip_text, image_autoencoder, t5, tokenizer

ONE_HEAD = {"num_attention_heads": 1, "attention_head_dim": 128}
#: ComfyUI and diffusers agree on the width of its time embedding only from a `dim` of 1024 on.
Z_IMAGE = {"dim": 1152, "n_heads": 9, "n_kv_heads": 9, "n_layers": 1, "cap_feat_dim": tiny.WIDTH}
IMAGE = {"height": 64, "width": 96, "steps": 2}
CLIP = IMAGE | {"frames": 9}


def wan_autoencoder(kind: Any = diffusers.AutoencoderKLWan, channels: int = 16, **options: Any) -> nn.Module:
    statistics = {"latents_mean": [0.2] * channels, "latents_std": [1.5] * channels}
    return kind(4, z_dim=channels, dim_mult=[1] * 4, num_res_blocks=1, **statistics, **options)


def wan(experts: int = 1, image: bool = False, is_5b: bool = False, image_encoder: bool = False) -> Built:
    channels = 48 if is_5b else 16
    sizes = {"in_channels": 36 if image and not is_5b else channels, "out_channels": channels}
    pixels = {"in_channels": 12, "out_channels": 12, "patch_size": 2, "scale_factor_spatial": 16, "is_residual": True}
    parts = {
        "tokenizer": tokenizer(512),
        "text_encoder": t5(transformers.UMT5EncoderModel, 4096),
        "vae": wan_autoencoder(channels=channels, **pixels if is_5b else {}),
        "scheduler": tiny.shifted_flow(),
    }
    if image_encoder:
        sizes |= {"image_dim": 1280, "added_kv_proj_dim": 128}
        vision = transformers.CLIPVisionConfig(**tiny.encoder_sizes() | {"hidden_size": 1280}, image_size=64)
        parts["image_encoder"] = transformers.CLIPVisionModel(vision)
        parts["image_processor"] = transformers.CLIPImageProcessor(size=64, crop_size=64)
    for name in ("transformer", "transformer_2")[:experts]:
        parts[name] = diffusers.WanTransformer3DModel(**ONE_HEAD, num_layers=2, ffn_dim=64, **sizes)
    kind = diffusers.WanImageToVideoPipeline if image else diffusers.WanPipeline
    return kind(**parts, boundary_ratio=0.8 if experts == 2 else None, expand_timesteps=is_5b), CLIP


def qwen_image() -> Built:
    net = diffusers.QwenImageTransformer2DModel(**ONE_HEAD, num_layers=2, joint_attention_dim=tiny.WIDTH)
    encoder = transformers.Qwen2_5_VLForConditionalGeneration(tiny.qwen_vl_config())
    vae = wan_autoencoder(diffusers.AutoencoderKLQwenImage)
    return diffusers.QwenImagePipeline(tiny.dynamic_flow(), vae, encoder, tokenizer(1024), net), IMAGE


def flux_autoencoder() -> nn.Module:
    return image_autoencoder(latent_channels=16, scaling_factor=0.3611, shift_factor=0.1159)


def z_image() -> Built:
    net = diffusers.ZImageTransformer2DModel(**Z_IMAGE)
    encoder = tiny.language_model(transformers.Qwen3Model)
    return diffusers.ZImagePipeline(tiny.shifted_flow(6.0), flux_autoencoder(), encoder, tokenizer(512), net), IMAGE


def flux2_klein() -> Built:
    net = diffusers.Flux2Transformer2DModel(
        **ONE_HEAD, num_layers=1, num_single_layers=2, joint_attention_dim=3 * tiny.WIDTH, guidance_embeds=False
    )
    vae = image_autoencoder(diffusers.AutoencoderKLFlux2, latent_channels=32)
    encoder = tiny.language_model(transformers.Qwen3ForCausalLM, layers=27)
    return diffusers.Flux2KleinPipeline(tiny.dynamic_flow(), vae, encoder, tokenizer(512), net), IMAGE


def sd15_unet() -> nn.Module:
    return diffusers.UNet2DConditionModel(
        block_out_channels=(320, 320), layers_per_block=1, cross_attention_dim=768,
        down_block_types=("CrossAttnDownBlock2D", "DownBlock2D"), up_block_types=("UpBlock2D", "CrossAttnUpBlock2D"),
    )  # fmt: skip


def sd15(**schedule: Any) -> Built:
    scheduler = diffusers.EulerDiscreteScheduler(**SD_BETAS, **schedule)
    parts = image_autoencoder(), clip_text(width=768), tokenizer(77), sd15_unet(), scheduler
    return diffusers.StableDiffusionPipeline(*parts, None, None, requires_safety_checker=False), IMAGE


def sd15_whole() -> Built:
    """With the published sizes of the text encoder and the autoencoder, so that ComfyUI needs no stand-ins."""
    clip_tokenizer = transformers.CLIPTokenizer.from_pretrained(Path(os.environ["PDMD_COMFYUI"], "comfy/sd1_tokenizer"))
    clip_tokenizer.model_max_length = 77
    sizes = {"hidden_size": 768, "intermediate_size": 3072, "num_attention_heads": 12}
    encoder = transformers.CLIPTextModel(transformers.CLIPTextConfig(**sizes))
    parts = real_size.image_autoencoder(), encoder, clip_tokenizer, sd15_unet(), diffusers.PNDMScheduler(**SD_BETAS)
    pipeline = diffusers.StableDiffusionPipeline(*parts, None, None, requires_safety_checker=False)
    return pipeline, IMAGE | {"call": {"clip_skip": 1}}


def sdxl(**call: Any) -> Built:
    """It has the depths of Segmind Vega, the smallest U-Net that ComfyUI runs as SDXL."""
    net = diffusers.UNet2DConditionModel(
        block_out_channels=(320,) * 3, attention_head_dim=5, transformer_layers_per_block=(1, 1, 2),
        down_block_types=("DownBlock2D", "CrossAttnDownBlock2D", "CrossAttnDownBlock2D"),
        up_block_types=("CrossAttnUpBlock2D", "CrossAttnUpBlock2D", "UpBlock2D"),
        cross_attention_dim=2048, use_linear_projection=True, addition_embed_type="text_time",
        addition_time_embed_dim=256, projection_class_embeddings_input_dim=2816, sample_size=8,
    )  # fmt: skip
    encoders = clip_text(width=768), clip_text(projected=True, width=1280), tokenizer(77), tokenizer(77)
    scheduler = diffusers.EulerDiscreteScheduler(**SD_BETAS)
    return diffusers.StableDiffusionXLPipeline(image_autoencoder(), *encoders, net, scheduler), IMAGE | {"call": call}


def flux1() -> Built:
    net = diffusers.FluxTransformer2DModel(
        **ONE_HEAD, num_layers=1, num_single_layers=2, joint_attention_dim=tiny.WIDTH, guidance_embeds=True
    )
    encoders = clip_text(width=768), tokenizer(77), t5(), tokenizer(512)
    pipeline = diffusers.FluxPipeline(tiny.dynamic_flow(), flux_autoencoder(), *encoders, net)
    return pipeline, IMAGE | {"call": {"guidance_scale": 2.5}}


def hunyuan_video() -> Built:
    net = diffusers.HunyuanVideoTransformer3DModel(
        **ONE_HEAD, num_layers=1, num_single_layers=2, text_embed_dim=tiny.WIDTH
    )
    vae = diffusers.AutoencoderKLHunyuanVideo(block_out_channels=(4,) * 4, layers_per_block=1, norm_num_groups=2)
    llama = tiny.language_model(transformers.LlamaModel)
    parts = llama, tokenizer(512), net, vae, tiny.shifted_flow(7.0), clip_text(width=768), tokenizer(77)
    return diffusers.HunyuanVideoPipeline(*parts), CLIP | {"call": {"guidance_scale": 4.0}}


def ltx(kind: Any = diffusers.LTXPipeline) -> Built:
    net = diffusers.LTXVideoTransformer3DModel(attention_head_dim=16, cross_attention_dim=512, num_layers=2)
    vae = diffusers.AutoencoderKLLTXVideo(
        block_out_channels=(8,) * 4, decoder_block_out_channels=(8,) * 4,
        layers_per_block=(1,) * 5, decoder_layers_per_block=(1,) * 5,
    )  # fmt: skip
    pipeline = kind(tiny.dynamic_flow(), vae, t5(width=4096), tokenizer(128), net)
    return pipeline, CLIP | {"frames": 17, "call": {"frame_rate": 12}}


def published_net(name: str) -> Callable[[], nn.Module]:
    config = PUBLISHED[name].blueprint.transformer
    return partial(getattr(diffusers, config["_class_name"]).from_config, config)


def klein_latent(x: Tensor) -> Tensor:
    """ComfyUI has each patch of 2 x 2 in the channels."""
    n, channels, height, width = x.shape
    return unpack(x.flatten(2).transpose(1, 2), (n, channels // 4, 1, 2 * height, 2 * width))


@dataclass(frozen=True)
class Model:
    """A model to run in ComfyUI.

    architecture  its key in layers.json
    build         makes the small pipeline
    published     makes the published denoiser, which is called on the meta device
    layout        the rules that give the denoiser its original names; None for Stable Diffusion's U-Net
    latent_shape  the shape of a latent in ComfyUI
    as_in_pdmd    converts such a latent to pdmd's shape
    sizes         the sizes to tell ComfyUI, if it cannot detect those of the small denoiser
    stand_ins     the parts that ComfyUI does not run
    """

    architecture: str
    build: Callable[[], Built]
    published: Callable[[], nn.Module]
    layout: dict[str, str] | None
    latent_shape: tuple[int, ...]
    as_in_pdmd: Callable[[Tensor], Tensor] = torch.clone
    sizes: dict[str, int] = field(default_factory=dict)
    stand_ins: tuple[str, ...] = ("text encoder", "autoencoder")


VIDEO, LTX_VIDEO, WAN_5B = (16, 3, 8, 12), (128, 3, 2, 3), (48, 3, 4, 6)


def sd15_model(build: Callable[[], Built], **options: Any) -> Model:
    return Model("sd15", build, lambda: real_size.sd15().unet, None, (4, 8, 12), **options)


def sdxl_model(**call: Any) -> Model:
    return Model("sdxl", partial(sdxl, **call), lambda: real_size.sdxl().unet, None, (4, 8, 12))


MODELS = {
    "wan2.1": Model("wan", wan, published_net("wan2.1-1.3b"), layouts.WAN, VIDEO, stand_ins=("text encoder",)),
    "wan2.2": Model("wan", partial(wan, 2), published_net("wan2.2-t2v-a14b"), layouts.WAN, VIDEO),
    "wan2.2-i2v": Model("wan", partial(wan, 2, image=True), published_net("wan2.2-i2v-a14b"), layouts.WAN, VIDEO),
    "wan2.2-5b": Model("wan", partial(wan, is_5b=True), published_net("wan2.2-ti2v-5b"), layouts.WAN, WAN_5B),
    "wan2.2-5b-i2v": Model(
        "wan", partial(wan, image=True, is_5b=True), published_net("wan2.2-ti2v-5b"), layouts.WAN, WAN_5B
    ),
    "wan2.1-i2v": Model(
        "wan21_i2v", partial(wan, image=True, image_encoder=True), lambda: real_size.wan21_i2v().transformer,
        layouts.WAN_I2V, VIDEO,
    ),
    "qwen-image": Model(
        "qwen-image", qwen_image, published_net("qwen-image"), {}, (16, 1, 8, 12),
        sizes={"num_layers": 2, "num_attention_heads": 1, "joint_attention_dim": tiny.WIDTH},
    ),
    "z-image": Model(
        "z-image", z_image, published_net("z-image"), layouts.Z_IMAGE, (16, 8, 12), lambda x: x[:, :, None],
        sizes=Z_IMAGE,
    ),
    "flux2-klein": Model(
        "flux2-klein", flux2_klein, published_net("flux.2-klein-base-4b"), layouts.FLUX2, (128, 4, 6), klein_latent
    ),
    "sd15": sd15_model(sd15),
    "sd15-v-zero-snr": sd15_model(partial(sd15, prediction_type="v_prediction", rescale_betas_zero_snr=True)),
    "sd15-whole": sd15_model(sd15_whole, stand_ins=()),
    "sdxl": sdxl_model(),
    "sdxl-cropped": sdxl_model(original_size=[512, 768], crops_coords_top_left=[16, 32]),
    "flux1": Model(
        "flux1", flux1, lambda: real_size.flux1().transformer, layouts.FLUX1, (16, 8, 12),
        lambda x: pack(x[:, :, None]),
    ),
    "hunyuan-video": Model(
        "hunyuan_video", hunyuan_video, diffusers.HunyuanVideoTransformer3DModel, layouts.HUNYUAN_VIDEO, VIDEO
    ),
    "ltx": Model(
        "ltx", ltx, diffusers.LTXVideoTransformer3DModel, layouts.LTX, LTX_VIDEO, lambda x: x.flatten(2).transpose(1, 2)
    ),
    "ltx-i2v": Model(
        "ltx", partial(ltx, diffusers.LTXImageToVideoPipeline), diffusers.LTXVideoTransformer3DModel, layouts.LTX,
        LTX_VIDEO, lambda x: x[:, :, 1:],
    ),
}  # fmt: skip


def save(model: Model, folder: Path) -> Any:
    """Write the model's small pipeline into a folder, and return the pipeline."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        pipeline, settings = model.build()
        tiny.enliven(pipeline)
    if isinstance(pipeline.vae, diffusers.AutoencoderKLLTXVideo):
        # LTX-Video's pipeline draws the first frame's latent, and ComfyUI takes the mean. So remove the variance.
        pipeline.vae.encoder.conv_out.conv.bias.data[-1] = -100
    pipeline.save_pretrained(folder)
    (folder / "pdmd.json").write_text(json.dumps(settings))
    return pipeline
