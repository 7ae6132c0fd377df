"""Tiny copies of further text-to-image and text-to-video pipelines, built as in stock_pipelines.py.

`python -m tests.scripts.pipeline_survey` samples and trains each of them. Not all can be teachers.
"""

from collections.abc import Callable
from typing import Any

import diffusers
import pytest
import transformers

from tests.support import stock_pipelines as tiny
from tests.support.stock_pipelines import CLIP, IMAGE, ROPE_AXES, SHORT_PROMPTS, TWO_HEADS, WIDTH, Built

SHORT_IMAGE, SHORT_CLIP = IMAGE | {"call": SHORT_PROMPTS}, CLIP | {"call": SHORT_PROMPTS}
#: The sizes of a transformer that is built like FLUX.1's, and of one that is built like Wan's.
LIKE_FLUX = TWO_HEADS | {"num_layers": 1, "num_single_layers": 1, "in_channels": 16, "joint_attention_dim": WIDTH}
LIKE_WAN = TWO_HEADS | {"num_layers": 2, "in_channels": 4, "out_channels": 4, "text_dim": WIDTH, "ffn_dim": 32}


def skip_unless_installed(pipeline: str) -> None:
    if not hasattr(diffusers, pipeline):
        pytest.skip(f"this diffusers has no {pipeline}")


def qwen3_vl(kind: Any, layers: int = 3) -> Any:
    language = tiny.encoder_sizes(layers) | tiny.TOKEN_IDS | {"num_key_value_heads": 1, "head_dim": 8}
    language["rope_parameters"] = {"rope_type": "default", "rope_theta": 1e4, "mrope_section": [2, 1, 1]}
    vision = {"depth": 1, "hidden_size": 8, "intermediate_size": 8, "num_heads": 1, "out_hidden_size": WIDTH}
    vision |= {"num_position_embeddings": 4, "deepstack_visual_indexes": []}
    marks = {"vision_start_token_id": 3, "vision_end_token_id": 4, "image_token_id": 5, "video_token_id": 6}
    return kind(transformers.Qwen3VLConfig(text_config=language, vision_config=vision, **marks))


def qwen3_processor() -> Any:
    tokenizer = tiny.tokenizer(512)
    for_pictures = transformers.Qwen2VLImageProcessor(patch_size=16)
    for_clips = transformers.Qwen3VLVideoProcessor()
    return transformers.Qwen3VLProcessor(for_pictures, tokenizer, for_clips, chat_template=tokenizer.chat_template)


def flux2_autoencoder() -> Any:
    return tiny.image_autoencoder(diffusers.AutoencoderKLFlux2)


def flow_solver(kind: Any = diffusers.UniPCMultistepScheduler) -> Any:
    return kind(prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=3.0)


# Images


def ernie_image() -> Built:
    """By default its part `pe` rewrites each prompt, which these settings turn off."""
    skip_unless_installed("ErnieImagePipeline")
    net = diffusers.ErnieImageTransformer2DModel(
        32, 2, 1, ffn_hidden_size=24, in_channels=16, out_channels=16, text_in_dim=WIDTH, rope_axes_dim=ROPE_AXES
    )
    encoder = tiny.language_model(transformers.Ministral3Model)
    rewriter = {"pe": tiny.language_model(transformers.Ministral3ForCausalLM, 1), "pe_tokenizer": tiny.tokenizer(4)}
    parts = net, flux2_autoencoder(), encoder, tiny.tokenizer(), tiny.shifted_flow()
    return diffusers.ErnieImagePipeline(*parts, **rewriter), IMAGE | {"call": {"use_pe": False}}


def longcat_image() -> Built:
    """By default its text encoder rewrites each prompt, which these settings turn off."""
    skip_unless_installed("LongCatImagePipeline")
    sizes = LIKE_FLUX | {"in_channels": 64}  # the pipeline always draws latents of 16 channels
    net = diffusers.LongCatImageTransformer2DModel(**sizes, pooled_projection_dim=WIDTH, axes_dims_rope=ROPE_AXES)
    encoder = transformers.Qwen2_5_VLForConditionalGeneration(tiny.qwen_vl_config())
    for_pixels = transformers.Qwen2VLImageProcessor(), transformers.Qwen2VLVideoProcessor()
    processor = transformers.Qwen2VLProcessor(for_pixels[0], tiny.tokenizer(), for_pixels[1])
    vae = tiny.image_autoencoder(latent_channels=16, shift_factor=0.1)
    parts = tiny.dynamic_flow(), vae, encoder, tiny.tokenizer(), processor, net
    return diffusers.LongCatImagePipeline(*parts), IMAGE | {"call": {"enable_prompt_rewrite": False}}


def qwen_image_21() -> Built:
    """Its autoencoder makes RGBA."""
    skip_unless_installed("QwenImage21Pipeline")
    net = diffusers.QwenImage21Transformer2DModel(
        **TWO_HEADS, num_layers=1, in_channels=4, out_channels=4, context_in_dim=WIDTH, axes_dims_rope=ROPE_AXES
    )
    statistics = {"latents_mean": [0.1] * 4, "latents_std": [2.0] * 4}
    vae = diffusers.AutoencoderKLQwenImage21(4, 4, z_dim=4, dim_mult=[1] * 5, num_res_blocks=1, **statistics)
    encoder = qwen3_vl(transformers.Qwen3VLForConditionalGeneration)
    pipeline = diffusers.QwenImage21Pipeline(tiny.dynamic_flow(), vae, encoder, qwen3_processor(), net)
    return pipeline, {"height": 64, "width": 96, "steps": 6}


def krea_2() -> Built:
    """It counts its guidance_scale from 0."""
    skip_unless_installed("Krea2Pipeline")
    for_text = {
        "text_hidden_dim": WIDTH, "num_text_layers": 3, "text_num_attention_heads": 1, "text_num_key_value_heads": 1,
        "text_intermediate_size": 8, "num_layerwise_text_blocks": 1, "num_refiner_text_blocks": 1,
    }  # fmt: skip
    net = diffusers.Krea2Transformer2DModel(
        16, 1, **TWO_HEADS, num_key_value_heads=2, intermediate_size=24, axes_dims_rope=ROPE_AXES, **for_text
    )
    vae, encoder = tiny.wan_autoencoder(diffusers.AutoencoderKLQwenImage), qwen3_vl(transformers.Qwen3VLModel)
    tokenizer = tiny.tokenizer()
    pipeline = diffusers.Krea2Pipeline(tiny.dynamic_flow(), vae, encoder, tokenizer, net, [0, 1, 2])
    return pipeline, IMAGE | {"call": {"max_sequence_length": 32}}


def ideogram_46() -> Built:
    """Its transformer returns a token for each token of the prompt too. It reads 13 of its encoder's 36 layers."""
    skip_unless_installed("Ideogram46Pipeline")
    net = diffusers.Ideogram46Transformer2DModel(
        16, 64, 1, **TWO_HEADS, intermediate_size=24, adaln_dim=8, llm_features_dim=13 * WIDTH, mrope_section=(4, 2, 2)
    )
    encoder = qwen3_vl(transformers.Qwen3VLModel, layers=36)
    parts = tiny.shifted_flow(1.0), flux2_autoencoder(), encoder, tiny.tokenizer(32), net
    return diffusers.Ideogram46Pipeline(*parts, min_image_side=32), IMAGE


def z_image_parts(**options: Any) -> tuple[Any, ...]:
    net = diffusers.ZImageTransformer2DModel(
        in_channels=4, dim=32, n_layers=1, n_refiner_layers=1, n_heads=2, n_kv_heads=2, cap_feat_dim=WIDTH,
        axes_dims=list(ROPE_AXES), axes_lens=[600, 32, 32], **options,
    )  # fmt: skip
    encoder = tiny.language_model(transformers.Qwen3Model)
    return tiny.shifted_flow(), tiny.flux_autoencoder(), encoder, tiny.tokenizer(), net


def z_image() -> Built:
    """With a `call`, it runs as an unmodified pipeline, and not as its family."""
    skip_unless_installed("ZImagePipeline")
    return diffusers.ZImagePipeline(*z_image_parts()), SHORT_IMAGE


def z_image_omni() -> Built:
    skip_unless_installed("ZImageOmniPipeline")
    siglip = transformers.Siglip2VisionModel(transformers.Siglip2VisionConfig(**tiny.encoder_sizes(1)))
    parts = *z_image_parts(siglip_feat_dim=WIDTH), siglip, transformers.Siglip2ImageProcessor()
    return diffusers.ZImageOmniPipeline(*parts), SHORT_IMAGE


def ovis_image() -> Built:
    net = diffusers.OvisImageTransformer2DModel(**LIKE_FLUX, out_channels=16, axes_dims_rope=ROPE_AXES)
    encoder = tiny.language_model(transformers.Qwen3Model)
    parts = tiny.dynamic_flow(), tiny.flux_autoencoder(), encoder, tiny.tokenizer(), net
    return diffusers.OvisImagePipeline(*parts), IMAGE


def flux2_klein_kv() -> Built:
    klein, settings = tiny.klein_edit()
    return diffusers.Flux2KleinKVPipeline(**klein.components), settings | {"image": False}


def bria() -> Built:
    """It treats a subclass of its scheduler differently."""
    skip_unless_installed("BriaPipeline")
    net = diffusers.BriaTransformer2DModel(**LIKE_FLUX, axes_dims_rope=ROPE_AXES)
    vae = tiny.image_autoencoder(shift_factor=0.0)
    return diffusers.BriaPipeline(net, tiny.dynamic_flow(), vae, tiny.t5(), tiny.tokenizer()), IMAGE | {
        "width": 64,
        "call": SHORT_PROMPTS,
    }


def nucleus() -> Built:
    net = diffusers.NucleusMoEImageTransformer2DModel(
        **TWO_HEADS, num_layers=2, in_channels=16, out_channels=4, joint_attention_dim=WIDTH, axes_dims_rope=ROPE_AXES,
        mlp_ratio=6.0, num_experts=2, moe_intermediate_dim=8, capacity_factors=[8.0, 8.0],
    )  # fmt: skip
    vae = tiny.wan_autoencoder(diffusers.AutoencoderKLQwenImage)
    encoder = qwen3_vl(transformers.Qwen3VLForConditionalGeneration, layers=8)
    return diffusers.NucleusMoEImagePipeline(net, tiny.dynamic_flow(), vae, encoder, qwen3_processor()), IMAGE


COGVIEW = TWO_HEADS | {"num_layers": 1, "in_channels": 4, "out_channels": 4, "text_embed_dim": WIDTH}
COGVIEW |= {"time_embed_dim": 8, "condition_dim": 4, "sample_size": 8}


def cogview3() -> Built:
    net = diffusers.CogView3PlusTransformer2DModel(**COGVIEW)
    scheduler = diffusers.CogVideoXDDIMScheduler(prediction_type="v_prediction", clip_sample=False)
    parts = tiny.tokenizer(), tiny.t5(), tiny.image_autoencoder(), net, scheduler
    return diffusers.CogView3PlusPipeline(*parts), SHORT_IMAGE


def cogview4() -> Built:
    net = diffusers.CogView4Transformer2DModel(**COGVIEW)
    scheduler = tiny.dynamic_flow(time_shift_type="linear", base_shift=0.25, max_shift=0.75)
    parts = tiny.tokenizer(), tiny.language_model(transformers.GlmModel), tiny.image_autoencoder(), net, scheduler
    return diffusers.CogView4Pipeline(*parts), SHORT_IMAGE


def hidream() -> Built:
    net = diffusers.HiDreamImageTransformer2DModel(
        **TWO_HEADS, patch_size=2, in_channels=4, num_layers=1, num_single_layers=1, caption_channels=[WIDTH, WIDTH],
        text_emb_dim=2 * WIDTH, axes_dims_rope=(8, 4, 4), llama_layers=[0, 1], max_resolution=(64, 64),
    )  # fmt: skip
    encoders = tiny.clip_text(True), tiny.clip_text(True), tiny.t5(), tiny.language_model(transformers.LlamaForCausalLM)
    parts = [tiny.shifted_flow(), tiny.flux_autoencoder()]
    for encoder in encoders:
        parts += [encoder, tiny.tokenizer()]
    return diffusers.HiDreamImagePipeline(*parts, net), {"steps": 4, "call": SHORT_PROMPTS}


def lumina() -> Built:
    net = diffusers.LuminaNextDiT2DModel(
        8, hidden_size=32, num_layers=1, num_attention_heads=2, num_kv_heads=2, cross_attention_dim=WIDTH
    )
    encoder = tiny.language_model(transformers.GemmaModel)
    pipeline = diffusers.LuminaPipeline(net, tiny.shifted_flow(), tiny.image_autoencoder(), encoder, tiny.tokenizer())
    return pipeline, IMAGE | {"call": SHORT_PROMPTS | {"clean_caption": False}}


def lumina2() -> Built:
    net = diffusers.Lumina2Transformer2DModel(
        8, in_channels=4, hidden_size=32, num_layers=1, num_refiner_layers=1, num_attention_heads=2, num_kv_heads=2,
        multiple_of=16, axes_dim_rope=ROPE_AXES, cap_feat_dim=WIDTH,
    )  # fmt: skip
    encoder = tiny.language_model(transformers.Gemma2Model)
    parts = net, tiny.shifted_flow(), tiny.flux_autoencoder(), encoder, tiny.tokenizer()
    return diffusers.Lumina2Pipeline(*parts), SHORT_IMAGE


def pixart_alpha() -> Built:
    sigma, settings = tiny.pixart()
    return diffusers.PixArtAlphaPipeline(**sigma.components), settings


def latent_consistency() -> Built:
    net, scheduler = tiny.unet(time_cond_proj_dim=8), diffusers.LCMScheduler(**tiny.SD_BETAS)
    parts = tiny.image_autoencoder(), tiny.clip_text(), tiny.tokenizer(), net, scheduler, None, None
    return diffusers.LatentConsistencyModelPipeline(*parts, requires_safety_checker=False), IMAGE


# Clips


def umt5() -> Any:
    return tiny.t5(transformers.UMT5EncoderModel)


def skyreels_v2() -> Built:
    net = diffusers.SkyReelsV2Transformer3DModel(**LIKE_WAN)
    return diffusers.SkyReelsV2Pipeline(
        tiny.tokenizer(), umt5(), net, tiny.wan_autoencoder(), flow_solver()
    ), SHORT_CLIP


def skyreels_v2_forcing() -> Built:
    plain, settings = skyreels_v2()
    return diffusers.SkyReelsV2DiffusionForcingPipeline(**plain.components), settings


def wan_vace() -> Built:
    net = diffusers.WanVACETransformer3DModel(**LIKE_WAN, vace_layers=[0], vace_in_channels=72)
    return diffusers.WanVACEPipeline(tiny.tokenizer(), umt5(), tiny.wan_autoencoder(), flow_solver(), net), SHORT_CLIP


def anyflow() -> Built:
    net, scheduler = diffusers.AnyFlowTransformer3DModel(**LIKE_WAN), diffusers.FlowMapEulerDiscreteScheduler()
    return diffusers.AnyFlowPipeline(tiny.tokenizer(), umt5(), net, tiny.wan_autoencoder(), scheduler), SHORT_CLIP


def sana_video() -> Built:
    net = diffusers.SanaVideoTransformer3DModel(
        4, 4, **TWO_HEADS, num_layers=1, num_cross_attention_heads=2, cross_attention_head_dim=16,
        cross_attention_dim=32, caption_channels=WIDTH,
    )  # fmt: skip
    encoder = tiny.language_model(transformers.Gemma2Model)
    scheduler = flow_solver(diffusers.DPMSolverMultistepScheduler)
    pipeline = diffusers.SanaVideoPipeline(tiny.tokenizer(), encoder, tiny.wan_autoencoder(), net, scheduler)
    return pipeline, CLIP | {"width": 64, "call": SHORT_PROMPTS | {"use_resolution_binning": False}}


def latte() -> Built:
    net = diffusers.LatteTransformer3DModel(
        **TWO_HEADS, in_channels=4, out_channels=8, cross_attention_dim=32, sample_size=4, patch_size=2,
        norm_type="ada_norm_single", num_embeds_ada_norm=1000, caption_channels=WIDTH, video_length=5,
    )  # fmt: skip
    parts = tiny.tokenizer(), tiny.t5(), tiny.image_autoencoder(), net, diffusers.DDIMScheduler(clip_sample=False)
    return diffusers.LattePipeline(*parts), CLIP | {"width": 32, "call": {"clean_caption": False}}


BUILDERS: dict[str, Callable[[], Built]] = {
    builder.__name__: builder
    for builder in (
        *(ernie_image, longcat_image, qwen_image_21, krea_2, ideogram_46, z_image, z_image_omni, ovis_image),
        *(flux2_klein_kv, bria, nucleus, cogview3, cogview4, hidream, lumina, lumina2, pixart_alpha),
        *(latent_consistency, tiny.sana_sprint),
        *(skyreels_v2, skyreels_v2_forcing, wan_vace, anyflow, sana_video, latte),
    )
}
