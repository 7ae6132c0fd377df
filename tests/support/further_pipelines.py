"""Tiny copies of further text-to-image and text-to-video pipelines, built as in stock_pipelines.py.

`python -m tests.scripts.pipeline_survey` samples and trains each of them. Not all can be teachers.
"""

import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import diffusers
import pytest
import transformers

from tests.support import stock_pipelines as tiny
from tests.support.stock_pipelines import CLIP, IMAGE, ROPE_AXES, SHORT_PROMPTS, TWO_HEADS, WIDTH, Built
from tests.support.versions import skip_before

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


def qwen2_processor() -> Any:
    for_pictures, for_clips = transformers.Qwen2VLImageProcessor(), transformers.Qwen2VLVideoProcessor()
    return transformers.Qwen2VLProcessor(for_pictures, tiny.tokenizer(), for_clips)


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
    vae = tiny.image_autoencoder(latent_channels=16, shift_factor=0.1)
    parts = tiny.dynamic_flow(), vae, encoder, tiny.tokenizer(), qwen2_processor(), net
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


def bria_fibo() -> Built:
    """Each block of its transformer reads another layer of its encoder."""
    net = diffusers.BriaFiboTransformer2DModel(
        **LIKE_FLUX | {"in_channels": 4, "joint_attention_dim": 2 * WIDTH}, text_encoder_dim=WIDTH,
        axes_dims_rope=ROPE_AXES,
    )  # fmt: skip
    encoder = tiny.language_model(transformers.SmolLM3ForCausalLM)
    encoder.resize_token_embeddings(128001, mean_resizing=False)  # an empty prompt is the token 128000
    parts = net, tiny.dynamic_flow(), tiny.wan_autoencoder(levels=5), encoder, tiny.tokenizer()
    return diffusers.BriaFiboPipeline(*parts), SHORT_IMAGE


def bria_fibo2() -> Built:
    net = diffusers.BriaFibo2Transformer2DModel(
        in_channels=4, dim=32, n_layers=2, n_refiner_layers=1, n_heads=2, cap_feat_dim=3 * WIDTH,
        injection_layer_ids=(1,), perceiver_num_layers=1, min_num_gist_tokens=4, max_num_gist_tokens=8, gist_step=4,
        gist_min_text_len=4, gist_max_text_len=16, axes_dims=ROPE_AXES, axes_lens=(16, 16, 16),
    )  # fmt: skip
    encoder = qwen3_vl(transformers.Qwen3VLForConditionalGeneration, layers=36)
    parts = net, tiny.shifted_flow(), flux2_autoencoder(), encoder, qwen3_processor()
    return diffusers.BriaFibo2Pipeline(*parts), IMAGE


def dreamlite() -> Built:
    skip_unless_installed("DreamLitePipeline")
    net = diffusers.DreamLiteUNetModel(
        sample_size=8, down_block_types=("DreamLiteCrossAttnNoSelfAttnDownBlock2D", "DreamLiteCrossAttnDownBlock2D"),
        up_block_types=("DreamLiteCrossAttnUpBlock2D", "DreamLiteUpBlock2D"), block_out_channels=(32, 64),
        cross_attention_dim=WIDTH, attention_head_dim=8, layers_per_block=1, norm_num_groups=8,
    )  # fmt: skip
    vae = diffusers.AutoencoderTiny(encoder_block_out_channels=(4,) * 4, decoder_block_out_channels=(4,) * 4)
    encoder = qwen3_vl(transformers.Qwen3VLForConditionalGeneration)
    parts = encoder, tiny.tokenizer(), qwen3_processor(), vae, net, tiny.dynamic_flow()
    return diffusers.DreamLitePipeline(*parts), SHORT_IMAGE


def dreamlite_mobile() -> Built:
    plain, settings = dreamlite()
    return diffusers.DreamLiteMobilePipeline(**plain.components), settings


def flux2_dev() -> Built:
    net = diffusers.Flux2Transformer2DModel(
        **LIKE_FLUX | {"joint_attention_dim": 3 * WIDTH}, timestep_guidance_channels=16, axes_dims_rope=(4, 4, 4, 4)
    )
    language = tiny.encoder_sizes(3) | tiny.TOKEN_IDS | {"model_type": "mistral", "num_key_value_heads": 2}
    vision = tiny.encoder_sizes(1) | {"model_type": "pixtral", "image_size": 30, "patch_size": 6}
    config = transformers.Mistral3Config(text_config=language, vision_config=vision, image_token_index=5)
    tokenizer = tiny.tokenizer()
    tokenizer.chat_template = "{{ messages[-1].content[0].text }}"
    processor = transformers.PixtralProcessor(
        transformers.PixtralImageProcessor(), tokenizer, chat_template=tokenizer.chat_template
    )
    encoder = transformers.Mistral3ForConditionalGeneration(config)
    pipeline = diffusers.Flux2Pipeline(tiny.dynamic_flow(), flux2_autoencoder(), encoder, processor, net)
    return pipeline, IMAGE | {"call": SHORT_PROMPTS | {"text_encoder_out_layers": [1, 2, 3]}}


def glm_image() -> Built:
    """A language model draws tokens for each sample, which guide its transformer."""
    language = tiny.encoder_sizes(1) | tiny.TOKEN_IDS | {"vocab_size": 32, "vision_vocab_size": 16}
    language |= {"num_key_value_heads": 2, "rope_parameters": {"rope_type": "default", "mrope_section": [2, 1, 1]}}
    vision = {"depth": 1, "hidden_size": WIDTH, "num_heads": 2, "image_size": 32, "intermediate_size": 8}
    codebook = {"embed_dim": WIDTH, "num_embeddings": 16, "latent_channels": WIDTH}
    marks = {"image_start_token_id": 3, "image_end_token_id": 4, "image_token_id": 5}
    config = transformers.GlmImageConfig(text_config=language, vision_config=vision, vq_config=codebook, **marks)
    writer = transformers.GlmImageForConditionalGeneration(config)
    writer.generation_config.eos_token_id = None  # with random weights, it would stop too early
    names = {"image_token": "<|image_pad|>", "grid_bos_token": "<sop>", "grid_eos_token": "<eop>"}
    tokenizer = transformers.PreTrainedTokenizerFast(
        tokenizer_object=tiny.tokenizer().backend_tokenizer, bos_token="<|vision_start|>", pad_token="<pad>",
        extra_special_tokens=names,
    )  # fmt: skip
    template = "{{ messages[0].content[0].text }}"
    processor = transformers.GlmImageProcessor(transformers.GlmImageImageProcessor(), tokenizer, template)
    sizes = {name: size for name, size in COGVIEW.items() if name != "sample_size"}
    net = diffusers.GlmImageTransformer2DModel(**sizes, prior_vq_quantizer_codebook_size=16)
    vae = tiny.image_autoencoder(latents_mean=[0.1] * 4, latents_std=[2.0] * 4)
    parts = tiny.tokenizer(), processor, tiny.t5(), writer, vae, net, tiny.dynamic_flow()
    return diffusers.GlmImagePipeline(*parts), SHORT_IMAGE | {"width": 32}


def hunyuan_dit() -> Built:
    net = diffusers.HunyuanDiT2DModel(
        **TWO_HEADS, sample_size=4, num_layers=2, patch_size=2, in_channels=4, hidden_size=32,
        cross_attention_dim=WIDTH, cross_attention_dim_t5=WIDTH, pooled_projection_dim=WIDTH,
    )  # fmt: skip
    encoder = transformers.BertModel(transformers.BertConfig(**tiny.encoder_sizes(), **tiny.TOKEN_IDS))
    scheduler = diffusers.DDPMScheduler(**tiny.SD_BETAS, prediction_type="v_prediction", clip_sample=False)
    parts = tiny.image_autoencoder(), encoder, tiny.tokenizer(77), net, scheduler, None, None, False
    pipeline = diffusers.HunyuanDiTPipeline(*parts, tiny.t5(), tiny.tokenizer(256))
    return pipeline, IMAGE | {"call": {"use_resolution_binning": False}}


def hunyuan_image(is_distilled: bool = False) -> Built:
    """Unless it is guidance-distilled, it has two guiders, of which one is for prompts with quoted text."""
    skip_unless_installed("HunyuanImagePipeline")
    net = diffusers.HunyuanImageTransformer2DModel(
        **TWO_HEADS, in_channels=4, out_channels=4, num_layers=1, num_single_layers=1, num_refiner_layers=1,
        text_embed_dim=WIDTH, text_embed_2_dim=WIDTH, rope_axes_dim=(8, 8), guidance_embeds=is_distilled,
    )  # fmt: skip
    vae = diffusers.AutoencoderKLHunyuanImage(3, 3, 4, (32,) * 4, 1, 8, sample_size=128, scaling_factor=0.5)
    encoder = transformers.Qwen2_5_VLForConditionalGeneration(tiny.qwen_vl_config())
    parts = tiny.shifted_flow(), vae, encoder, tiny.tokenizer(), tiny.t5(), tiny.tokenizer(), net
    if is_distilled:
        return diffusers.HunyuanImagePipeline(*parts), IMAGE | {
            "guidance": 1,
            "call": {"distilled_guidance_scale": 3.25},
        }
    guiders = [diffusers.AdaptiveProjectedMixGuidance(adaptive_projected_guidance_start_step=n) for n in (2, 3)]
    return diffusers.HunyuanImagePipeline(*parts, *guiders), IMAGE


def hunyuan_image_distilled() -> Built:
    return hunyuan_image(is_distilled=True)


def kandinsky5_parts(vae: Any) -> tuple[Any, ...]:
    net = diffusers.Kandinsky5Transformer3DModel(
        in_visual_dim=4, out_visual_dim=4, in_text_dim=WIDTH, in_text_dim2=WIDTH, time_dim=16, model_dim=32, ff_dim=32,
        num_text_blocks=1, num_visual_blocks=1, axes_dims=ROPE_AXES,
    )  # fmt: skip
    encoder = transformers.Qwen2_5_VLForConditionalGeneration(tiny.qwen_vl_config())
    return net, vae, encoder, qwen2_processor(), tiny.clip_text(), tiny.tokenizer(), tiny.shifted_flow()


def kandinsky5_image() -> Built:
    """Its pipeline takes only a few sizes, of which the smallest has about a million pixels."""
    pipeline = diffusers.Kandinsky5T2IPipeline(*kandinsky5_parts(tiny.flux_autoencoder()))
    return pipeline, {"height": 640, "width": 1408, "steps": 2}


def kolors() -> Built:
    """Its encoder and its tokenizer are classes of diffusers."""
    from diffusers.pipelines.kolors.text_encoder import ChatGLMConfig
    from sentencepiece import SentencePieceTrainer

    net = tiny.unet(
        addition_embed_type="text_time", addition_time_embed_dim=4, projection_class_embeddings_input_dim=6 * 4 + WIDTH
    )
    config = ChatGLMConfig(2, 64, WIDTH, 24, kv_channels=8, num_attention_heads=2, original_rope=True, use_cache=False)
    encoder = diffusers.pipelines.kolors.ChatGLMModel(config, empty_init=False)
    for name, weight in encoder.named_parameters():
        if "layernorm" in name:  # the class leaves these weights uninitialised
            weight.data.fill_(1)
    prefix = Path(tempfile.mkdtemp(), "tokenizer")  # the tokenizer reads this file again when it is saved
    SentencePieceTrainer.train(
        sentence_iterator=iter(tiny.PROMPTS), model_prefix=str(prefix), model_type="char", minloglevel=2
    )
    tokenizer = diffusers.pipelines.kolors.ChatGLMTokenizer(f"{prefix}.model")
    scheduler = diffusers.EulerDiscreteScheduler(**tiny.SD_BETAS, timestep_spacing="leading")
    pipeline = diffusers.KolorsPipeline(tiny.image_autoencoder(), encoder, tokenizer, net, scheduler)
    return pipeline, IMAGE | {"call": {"max_sequence_length": 32}}


def omnigen() -> Built:
    """Its transformer reads the prompt's tokens itself, and its time runs from 0 to 1."""
    net = diffusers.OmniGenTransformer2DModel(
        hidden_size=16, num_attention_heads=4, num_key_value_heads=4, intermediate_size=32, num_layers=1,
        time_step_dim=4, rope_scaling={"long_factor": [1, 2], "short_factor": [1, 2]}, vocab_size=32, pad_token_id=2,
    )  # fmt: skip
    scheduler = diffusers.FlowMatchEulerDiscreteScheduler(invert_sigmas=True, num_train_timesteps=1)
    return diffusers.OmniGenPipeline(net, scheduler, tiny.image_autoencoder(), tiny.tokenizer(64)), IMAGE


def prx() -> Built:
    skip_unless_installed("PRXPipeline")
    net = diffusers.PRXTransformer2DModel(4, 2, WIDTH, 32, mlp_ratio=2.0, num_heads=2, depth=1, axes_dim=[8, 8])
    sizes = tiny.encoder_sizes() | tiny.TOKEN_IDS | {"num_key_value_heads": 1, "head_dim": 8}
    config = transformers.T5GemmaConfig(encoder=sizes)
    encoder = diffusers.pipelines.prx.T5GemmaEncoder(config.encoder)
    encoder.config = config  # this class loads only from the whole configuration
    pipeline = diffusers.PRXPipeline(net, tiny.shifted_flow(), encoder, tiny.tokenizer(), tiny.flux_autoencoder())
    pipeline.register_to_config(text_encoder=("prx", "T5GemmaEncoder"))
    return pipeline, IMAGE | {"call": {"use_resolution_binning": False}}


def stable_unclip() -> Built:
    """A second diffusion model, its prior, draws an image's embedding for each sample."""
    prior = diffusers.PriorTransformer(**TWO_HEADS, embedding_dim=WIDTH, num_layers=1, num_embeddings=12)
    prior_scheduler = diffusers.DDPMScheduler(variance_type="fixed_small_log", prediction_type="sample")
    normalizer = diffusers.pipelines.stable_diffusion.StableUnCLIPImageNormalizer(WIDTH)
    parts = tiny.tokenizer(), tiny.clip_text(True), prior, prior_scheduler, normalizer, diffusers.DDPMScheduler()
    net = tiny.unet(class_embed_type="projection", projection_class_embeddings_input_dim=2 * WIDTH)
    scheduler = diffusers.DDIMScheduler(**tiny.SD_BETAS, prediction_type="v_prediction", clip_sample=False)
    pipeline = diffusers.StableUnCLIPPipeline(
        *parts, tiny.tokenizer(), tiny.clip_text(), net, scheduler, tiny.image_autoencoder()
    )
    return pipeline, IMAGE | {"call": {"prior_num_inference_steps": 2}}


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


def allegro() -> Built:
    """Its autoencoder works only in tiles, which have 24 frames."""
    net = diffusers.AllegroTransformer3DModel(
        num_attention_heads=2, attention_head_dim=12, num_layers=1, cross_attention_dim=24, caption_channels=WIDTH,
        sample_height=16, sample_width=16, sample_frames=6,
    )  # fmt: skip
    vae = diffusers.AutoencoderKLAllegro(
        block_out_channels=(2, 2, 2, 2), layers_per_block=1, norm_num_groups=2, sample_size=128
    )
    parts = tiny.tokenizer(), tiny.t5(), vae, net, diffusers.EulerAncestralDiscreteScheduler()
    settings = {"height": 128, "width": 128, "frames": 24, "steps": 3, "call": SHORT_PROMPTS | {"clean_caption": False}}
    return diffusers.AllegroPipeline(*parts), settings


def animatediff() -> Built:
    adapter = diffusers.MotionAdapter((8, 16), 1, motion_num_attention_heads=2, motion_norm_num_groups=2)
    scheduler = diffusers.DDIMScheduler(**tiny.SD_BETAS, clip_sample=False)
    parts = tiny.image_autoencoder(), tiny.clip_text(), tiny.tokenizer(), tiny.unet(), adapter, scheduler
    return diffusers.AnimateDiffPipeline(*parts), CLIP


def cosmos3() -> Built:
    """Its transformer reads the prompt's tokens itself."""
    skip_unless_installed("Cosmos3OmniPipeline")
    net = diffusers.Cosmos3OmniTransformer(
        head_dim=6, hidden_size=12, intermediate_size=12, latent_channel=4, latent_patch_size=1, patch_latent_dim=4,
        num_attention_heads=2, num_hidden_layers=1, num_key_value_heads=1, rope_axes_dim=[1, 1, 1], vocab_size=32,
    )  # fmt: skip
    parts = net, tiny.tokenizer(512), tiny.wan_autoencoder(), flow_solver()
    return diffusers.Cosmos3OmniPipeline(*parts, enable_safety_checker=False), CLIP


def easyanimate() -> Built:
    """In diffusers, it fails without a negative prompt."""
    skip_before("transformers", "4.57")  # its Qwen2-VL has no configuration for the text alone
    net = diffusers.EasyAnimateTransformer3DModel(
        **TWO_HEADS, in_channels=4, out_channels=4, time_embed_dim=8, text_embed_dim=WIDTH, num_layers=1, patch_size=2
    )
    vae = diffusers.AutoencoderKLMagvit(
        block_out_channels=(4, 4, 4, 4), latent_channels=4, layers_per_block=1, norm_num_groups=2
    )
    language = tiny.qwen_vl_config().text_config.to_dict() | {"model_type": "qwen2_vl_text"}
    vision = {"depth": 1, "embed_dim": 8, "hidden_size": WIDTH, "num_heads": 1}
    encoder = transformers.Qwen2VLForConditionalGeneration(
        transformers.Qwen2VLConfig(text_config=language, vision_config=vision)
    )
    return diffusers.EasyAnimatePipeline(vae, encoder, tiny.tokenizer(), net, tiny.shifted_flow()), CLIP | {
        "negative_prompt": "blurry"
    }


def helios() -> Built:
    """It has an Euler scheduler, because diffusers 0.44 cannot make its own under the tested numpy."""
    net = diffusers.HeliosTransformer3DModel(**LIKE_WAN, rope_dim=ROPE_AXES)
    pipeline = diffusers.HeliosPipeline(tiny.tokenizer(), umt5(), tiny.wan_autoencoder(), tiny.dynamic_flow(), net)
    return pipeline, {"height": 64, "width": 64, "frames": 33, "steps": 2, "call": SHORT_PROMPTS}


def kandinsky5() -> Built:
    vae = diffusers.AutoencoderKLHunyuanVideo(
        block_out_channels=(4, 4, 4, 4), latent_channels=4, layers_per_block=1, norm_num_groups=2
    )
    return diffusers.Kandinsky5T2VPipeline(*kandinsky5_parts(vae)), CLIP


def motif_video() -> Built:
    skip_unless_installed("MotifVideoPipeline")
    net = diffusers.MotifVideoTransformer3DModel(
        **TWO_HEADS, in_channels=9, out_channels=4, num_layers=1, num_single_layers=1, text_embed_dim=WIDTH,
        rope_axes_dim=ROPE_AXES,
    )  # fmt: skip
    language = tiny.encoder_sizes(1) | tiny.TOKEN_IDS | {"num_key_value_heads": 2, "head_dim": 8, "dropout_rate": 0.0}
    vision = tiny.encoder_sizes(1) | {"image_size": 16, "patch_size": 8}
    config = transformers.T5Gemma2EncoderConfig(text_config=language, vision_config=vision, mm_tokens_per_image=4)
    parts = tiny.shifted_flow(), tiny.wan_autoencoder(), transformers.T5Gemma2Encoder(config), tiny.tokenizer(), net
    return diffusers.MotifVideoPipeline(*parts, diffusers.AdaptiveProjectedGuidance()), SHORT_CLIP


BUILDERS: dict[str, Callable[[], Built]] = {
    builder.__name__: builder
    for builder in (
        *(ernie_image, longcat_image, qwen_image_21, krea_2, ideogram_46, z_image, z_image_omni, ovis_image),
        *(flux2_klein_kv, bria, nucleus, cogview3, cogview4, hidream, lumina, lumina2, pixart_alpha),
        *(latent_consistency, tiny.sana_sprint, bria_fibo, bria_fibo2, dreamlite, dreamlite_mobile, flux2_dev),
        glm_image,
        *(hunyuan_dit, hunyuan_image, hunyuan_image_distilled, kandinsky5_image, kolors, omnigen, prx, stable_unclip),
        *(skyreels_v2, skyreels_v2_forcing, wan_vace, anyflow, sana_video, latte),
        *(allegro, animatediff, cosmos3, easyanimate, helios, kandinsky5, motif_video),
    )
}
