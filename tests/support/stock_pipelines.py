"""Tiny pipelines for the stock teacher: the real classes of diffusers with random weights, saved as folders.

Each builder returns a pipeline and the content of its pdmd.json. To test another pipeline, add a builder to BUILDERS.
"""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import diffusers
import numpy as np
import torch
import transformers
from tokenizers import Tokenizer, models, pre_tokenizers, processors
from torch import nn

from tests.support.versions import skip_before, skip_without

Built = tuple[Any, dict[str, Any]]

#: The first tokens have the ids that the encoders' configurations state.
MARKS = ["<pad>", "<unk>", "</s>", "<|vision_start|>", "<|vision_end|>", "<|image_pad|>", "<|video_pad|>"]
WORDS = "a an the photo red blue green fox boat bird rain night in at on blurry make it".split()
PROMPTS = ["a blue boat at night", "a green bird on the boat", "make it rain", "a red fox"]
WIDTH = 16  # of the encoders
TOKEN_IDS = {"vocab_size": len(MARKS) + len(WORDS), "pad_token_id": 0, "bos_token_id": 1, "eos_token_id": 2}
TWO_HEADS = {"num_attention_heads": 2, "attention_head_dim": 16}
ROPE_AXES = (4, 6, 6)
SD_BETAS = {"beta_start": 0.00085, "beta_end": 0.012, "beta_schedule": "scaled_linear", "steps_offset": 1}
IMAGE = {"height": 32, "width": 48, "steps": 6}
CLIP = IMAGE | {"frames": 5}
SHORT_PROMPTS = {"max_sequence_length": 12}


def picture(seed: int, height: int = 64, width: int = 80) -> np.ndarray:
    """An image, uint8 (height, width, 3), of another size than the samples."""
    patches = np.random.default_rng(seed).integers(0, 256, (height // 8, width // 8, 3), dtype=np.uint8)
    return np.kron(patches, np.ones((8, 8, 1), dtype=np.uint8))


# Encoders


def tokenizer(length: int = 12) -> Any:
    vocabulary = {token: number for number, token in enumerate(MARKS + WORDS)}
    backend = Tokenizer(models.WordLevel(vocabulary, unk_token="<unk>"))
    backend.pre_tokenizer = pre_tokenizers.Whitespace()
    backend.post_processor = processors.TemplateProcessing(single="$A </s>", special_tokens=[("</s>", 2)])
    marks = {"pad_token": "<pad>", "unk_token": "<unk>", "eos_token": "</s>", "additional_special_tokens": MARKS[3:]}
    wrapped = transformers.PreTrainedTokenizerFast(tokenizer_object=backend, model_max_length=length, **marks)
    wrapped.chat_template = (
        "{% for turn in messages %}{{ turn.content if turn.content is string else turn.content[0].text }} {% endfor %}"
    )
    return wrapped


def encoder_sizes(layers: int = 2) -> dict[str, int]:
    return {"hidden_size": WIDTH, "intermediate_size": 24, "num_hidden_layers": layers, "num_attention_heads": 2}


def clip_text(projected: bool = False, width: int = WIDTH) -> nn.Module:
    kind = transformers.CLIPTextModelWithProjection if projected else transformers.CLIPTextModel
    sizes = encoder_sizes() | {"hidden_size": width, "projection_dim": width}
    return kind(transformers.CLIPTextConfig(**sizes, **TOKEN_IDS))


def t5(kind: Any = transformers.T5EncoderModel, width: int = WIDTH) -> nn.Module:
    sizes = {"d_model": width, "d_kv": 8, "d_ff": 24, "num_layers": 1, "num_heads": 2}
    return kind(kind.config_class(vocab_size=TOKEN_IDS["vocab_size"], **sizes))


def language_model(kind: Any, layers: int = 3) -> nn.Module:
    return kind(kind.config_class(**encoder_sizes(layers), **TOKEN_IDS, num_key_value_heads=2, head_dim=8))


def qwen_vl_config() -> Any:
    rope = {"rope_type": "default", "rope_theta": 1e4, "mrope_section": [2, 1, 1]}
    return transformers.Qwen2_5_VLConfig(
        text_config=encoder_sizes(3) | TOKEN_IDS | {"num_key_value_heads": 2, "rope_parameters": rope},
        vision_config={"depth": 1, "hidden_size": 16, "intermediate_size": 8, "num_heads": 2, "out_hidden_size": WIDTH},
        vision_start_token_id=3, vision_end_token_id=4, image_token_id=5, video_token_id=6,
    )  # fmt: skip


# Autoencoders and schedulers


def image_autoencoder(kind: Any = diffusers.AutoencoderKL, **options: Any) -> nn.Module:
    return kind(
        down_block_types=("DownEncoderBlock2D",) * 4, up_block_types=("UpDecoderBlock2D",) * 4,
        block_out_channels=(4, 4, 8, 8), layers_per_block=1, norm_num_groups=2, **{"latent_channels": 4} | options,
    )  # fmt: skip


def flux_autoencoder() -> nn.Module:
    return image_autoencoder(scaling_factor=0.4, shift_factor=0.1)


def wan_autoencoder(kind: Any = diffusers.AutoencoderKLWan, levels: int = 4, width: int = 4) -> nn.Module:
    in_time = [False] * (levels - 3) + [True, True]
    statistics = {"latents_mean": [0.2] * 4, "latents_std": [1.5] * 4}
    return kind(width, z_dim=4, dim_mult=[1] * levels, num_res_blocks=1, temperal_downsample=in_time, **statistics)


def shifted_flow(shift: float = 3.0) -> Any:
    return diffusers.FlowMatchEulerDiscreteScheduler(shift=shift)


def dynamic_flow(**options: Any) -> Any:
    return diffusers.FlowMatchEulerDiscreteScheduler(use_dynamic_shifting=True, **options)


# Pipelines that predict noise, or v


def unet(**options: Any) -> nn.Module:
    return diffusers.UNet2DConditionModel(
        block_out_channels=(8, 16), layers_per_block=1, attention_head_dim=2, norm_num_groups=2,
        down_block_types=("DownBlock2D", "CrossAttnDownBlock2D"), up_block_types=("CrossAttnUpBlock2D", "UpBlock2D"),
        **{"sample_size": 4, "cross_attention_dim": WIDTH} | options,
    )  # fmt: skip


def safety_checker() -> dict[str, Any]:
    """Stable Diffusion's safety checker, which flags every image with these weights."""
    vision = encoder_sizes(1) | {"image_size": 16, "patch_size": 8}
    config = transformers.CLIPConfig(text_config=encoder_sizes(1), vision_config=vision, projection_dim=WIDTH)
    checker = diffusers.pipelines.stable_diffusion.StableDiffusionSafetyChecker(config)
    return {"safety_checker": checker, "feature_extractor": transformers.CLIPImageProcessor(size=16, crop_size=16)}


def sd15() -> Built:
    """Its settings state no size. Its U-Net's own size is that of IMAGE."""
    scheduler = diffusers.PNDMScheduler(**SD_BETAS, skip_prk_steps=True)
    parts = image_autoencoder(), clip_text(), tokenizer(), unet(sample_size=(4, 6)), scheduler
    return diffusers.StableDiffusionPipeline(*parts, **safety_checker()), {"steps": 6}


def sd2() -> Built:
    scheduler = diffusers.DDIMScheduler(**SD_BETAS, prediction_type="v_prediction", clip_sample=False)
    parts = image_autoencoder(), clip_text(), tokenizer(), unet(use_linear_projection=True), scheduler
    return diffusers.StableDiffusionPipeline(*parts, None, None, requires_safety_checker=False), IMAGE


def sdxl() -> Built:
    """diffusers tells the two text encoders of a single file apart by their widths."""
    net = unet(
        cross_attention_dim=WIDTH + 24, use_linear_projection=True, addition_embed_type="text_time",
        addition_time_embed_dim=4, projection_class_embeddings_input_dim=6 * 4 + 24,
    )  # fmt: skip
    encoders = clip_text(), clip_text(projected=True, width=24), tokenizer(), tokenizer()
    scheduler = diffusers.EulerDiscreteScheduler(**SD_BETAS, timestep_spacing="leading")
    pipeline = diffusers.StableDiffusionXLPipeline(image_autoencoder(), *encoders, net, scheduler)
    return pipeline, IMAGE | {"call": {"original_size": [64, 96], "guidance_rescale": 0.7}}


def pixart() -> Built:
    net = diffusers.PixArtTransformer2DModel(
        **TWO_HEADS, num_layers=2, sample_size=8, out_channels=8, caption_channels=WIDTH, cross_attention_dim=32
    )
    scheduler = diffusers.DPMSolverMultistepScheduler()
    pipeline = diffusers.PixArtSigmaPipeline(tokenizer(), t5(), image_autoencoder(), net, scheduler)
    return pipeline, IMAGE | {"call": SHORT_PROMPTS | {"use_resolution_binning": False, "clean_caption": False}}


def cogvideox() -> Built:
    net = diffusers.CogVideoXTransformer3DModel(
        **TWO_HEADS, num_layers=2, in_channels=4, out_channels=4, time_embed_dim=8, text_embed_dim=WIDTH,
        sample_height=4, sample_width=6, sample_frames=9, max_text_seq_length=12, use_rotary_positional_embeddings=True,
    )  # fmt: skip
    vae = diffusers.AutoencoderKLCogVideoX(
        block_out_channels=(4, 4, 4, 4), latent_channels=4, layers_per_block=1, norm_num_groups=2
    )
    scheduler = diffusers.CogVideoXDPMScheduler(
        prediction_type="v_prediction", timestep_spacing="trailing", rescale_betas_zero_snr=True
    )
    return diffusers.CogVideoXPipeline(tokenizer(), t5(), vae, net, scheduler), {"steps": 6, "call": SHORT_PROMPTS}


# Flow models of images


def sd3() -> Built:
    net = diffusers.SD3Transformer2DModel(
        **TWO_HEADS, num_layers=2, sample_size=8, in_channels=4, out_channels=4, joint_attention_dim=2 * WIDTH,
        caption_projection_dim=32, pooled_projection_dim=2 * WIDTH,
    )  # fmt: skip
    encoders = clip_text(True), tokenizer(), clip_text(True), tokenizer(), t5(width=2 * WIDTH), tokenizer()
    pipeline = diffusers.StableDiffusion3Pipeline(net, shifted_flow(), flux_autoencoder(), *encoders)
    return pipeline, IMAGE | {"call": SHORT_PROMPTS}


def flux_components() -> tuple[Any, ...]:
    net = diffusers.FluxTransformer2DModel(
        **TWO_HEADS, num_layers=1, num_single_layers=1, in_channels=16, joint_attention_dim=WIDTH,
        pooled_projection_dim=WIDTH, axes_dims_rope=ROPE_AXES, guidance_embeds=True,
    )  # fmt: skip
    return dynamic_flow(), flux_autoencoder(), clip_text(), tokenizer(), t5(), tokenizer(), net


def flux1() -> Built:
    """As published, it has no classifier-free guidance."""
    return diffusers.FluxPipeline(*flux_components()), IMAGE | {"call": SHORT_PROMPTS}


def kontext() -> Built:
    call = SHORT_PROMPTS | {"max_area": 32 * 48, "_auto_resize": False, "true_cfg_scale": 2.0, "guidance_scale": 2.5}
    return diffusers.FluxKontextPipeline(*flux_components()), IMAGE | {"call": call}


def qwen_edit() -> Built:
    """The pipeline enlarges its image to a megapixel, so the autoencoder has to shrink it by much."""
    skip_before("transformers", "5")
    net = diffusers.QwenImageTransformer2DModel(
        **TWO_HEADS, num_layers=2, in_channels=16, out_channels=4, joint_attention_dim=WIDTH, axes_dims_rope=ROPE_AXES
    )
    images = transformers.Qwen2VLImageProcessor(min_pixels=28 * 28, max_pixels=56 * 56)
    processor = transformers.Qwen2VLProcessor(images, tokenizer(1024), transformers.Qwen2VLVideoProcessor())
    encoder = transformers.Qwen2_5_VLForConditionalGeneration(qwen_vl_config())
    vae = wan_autoencoder(diffusers.AutoencoderKLQwenImage, levels=6, width=2)
    parts = dynamic_flow(shift_terminal=0.02), vae, encoder, tokenizer(1024), processor, net
    return diffusers.QwenImageEditPipeline(*parts), {"height": 128, "width": 192, "steps": 3}


def klein_edit() -> Built:
    skip_without("Flux2KleinPipeline")
    net = diffusers.Flux2Transformer2DModel(
        **TWO_HEADS, num_layers=1, num_single_layers=1, in_channels=16, joint_attention_dim=3 * WIDTH,
        timestep_guidance_channels=16, axes_dims_rope=(4, 4, 4, 4), guidance_embeds=False,
    )  # fmt: skip
    vae, encoder = image_autoencoder(diffusers.AutoencoderKLFlux2), language_model(transformers.Qwen3ForCausalLM)
    pipeline = diffusers.Flux2KleinPipeline(dynamic_flow(), vae, encoder, tokenizer(), net)
    call = SHORT_PROMPTS | {"text_encoder_out_layers": [1, 2, 3]}
    return pipeline, {"height": 64, "width": 64, "steps": 6, "image": True, "call": call}


# Flow models of clips


def hunyuan_video() -> Built:
    net = diffusers.HunyuanVideoTransformer3DModel(
        **TWO_HEADS, num_layers=1, num_single_layers=1, num_refiner_layers=1, in_channels=4, out_channels=4,
        text_embed_dim=WIDTH, pooled_projection_dim=WIDTH, rope_axes_dim=ROPE_AXES,
    )  # fmt: skip
    vae = diffusers.AutoencoderKLHunyuanVideo(
        block_out_channels=(4, 4, 4, 4), latent_channels=4, layers_per_block=1, norm_num_groups=2
    )
    parts = language_model(transformers.LlamaModel), tokenizer(), net, vae, shifted_flow(7.0), clip_text(), tokenizer()
    call = SHORT_PROMPTS | {"prompt_template": {"template": "a photo {}", "crop_start": 2}}
    return diffusers.HunyuanVideoPipeline(*parts), CLIP | {"call": call}


def hunyuan_video15() -> Built:
    """It guides with a guider, and its call has no callback."""
    skip_before("diffusers", "0.37")
    net = diffusers.HunyuanVideo15Transformer3DModel(
        **TWO_HEADS, num_layers=1, num_refiner_layers=1, in_channels=9, out_channels=4, text_embed_dim=WIDTH,
        text_embed_2_dim=WIDTH, image_embed_dim=8, rope_axes_dim=ROPE_AXES, target_size=16, task_type="t2v",
    )  # fmt: skip
    vae = diffusers.AutoencoderKLHunyuanVideo15(
        block_out_channels=(16, 16, 16), latent_channels=4, layers_per_block=1, spatial_compression_ratio=4,
        temporal_compression_ratio=2, downsample_match_channel=False, upsample_match_channel=False,
    )  # fmt: skip
    encoder = transformers.Qwen2_5_VLTextModel(qwen_vl_config().text_config)
    guider = diffusers.ClassifierFreeGuidance(guidance_scale=6.0)
    chat = tokenizer()
    chat.chat_template = "a " * 30 + chat.chat_template  # the pipeline crops the 108 tokens of its system prompt
    parts = encoder, chat, net, vae, shifted_flow(5.0), t5(), tokenizer(), guider
    return diffusers.HunyuanVideo15Pipeline(*parts), {"height": 16, "width": 16, "frames": 3, "steps": 3}


def ltx_components() -> tuple[Any, ...]:
    net = diffusers.LTXVideoTransformer3DModel(
        **TWO_HEADS, num_layers=2, in_channels=8, out_channels=8, cross_attention_dim=32, caption_channels=WIDTH
    )
    vae = diffusers.AutoencoderKLLTXVideo(
        latent_channels=8, block_out_channels=(8,) * 4, decoder_block_out_channels=(8,) * 4,
        layers_per_block=(1,) * 5, decoder_layers_per_block=(1,) * 5,
    )  # fmt: skip
    return dynamic_flow(shift_terminal=0.1), vae, t5(), tokenizer(), net


LTX_CLIP = {"height": 64, "width": 64, "frames": 9, "steps": 6, "call": SHORT_PROMPTS}


def ltx() -> Built:
    return diffusers.LTXPipeline(*ltx_components()), LTX_CLIP


def ltx_i2v() -> Built:
    """Its scheduler never sees the first frame, which the pipeline puts back before it decodes."""
    return diffusers.LTXImageToVideoPipeline(*ltx_components()), LTX_CLIP


def wan21_i2v() -> Built:
    net = diffusers.WanTransformer3DModel(
        **TWO_HEADS, num_layers=2, in_channels=12, out_channels=4, text_dim=WIDTH, freq_dim=16, ffn_dim=32,
        image_dim=WIDTH, added_kv_proj_dim=32, rope_max_seq_len=32,
    )  # fmt: skip
    vision = transformers.CLIPVisionConfig(**encoder_sizes(), image_size=16, patch_size=8)
    scheduler = diffusers.UniPCMultistepScheduler(prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=3)
    pipeline = diffusers.WanImageToVideoPipeline(
        tokenizer(), t5(transformers.UMT5EncoderModel), wan_autoencoder(), scheduler, transformer=net,
        image_encoder=transformers.CLIPVisionModel(vision),
        image_processor=transformers.CLIPImageProcessor(size=16, crop_size=16),
    )  # fmt: skip
    return pipeline, CLIP


# Pipelines that were first built when the teacher was finished


def sana() -> Built:
    net = diffusers.SanaTransformer2DModel(
        **TWO_HEADS, num_layers=2, in_channels=4, out_channels=4, num_cross_attention_heads=2,
        cross_attention_head_dim=16, cross_attention_dim=32, caption_channels=WIDTH, sample_size=8,
    )  # fmt: skip
    blocks, scales = ("ResBlock",) * 3, ((),) * 3
    vae = diffusers.AutoencoderDC(
        latent_channels=4, encoder_block_types=blocks, decoder_block_types=blocks, encoder_qkv_multiscales=scales,
        encoder_block_out_channels=(8, 8, 8), decoder_block_out_channels=(8, 8, 8), decoder_qkv_multiscales=scales,
        encoder_layers_per_block=(1, 1, 1), decoder_layers_per_block=(1, 1, 1), scaling_factor=0.4,
    )  # fmt: skip
    scheduler = diffusers.DPMSolverMultistepScheduler(
        prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=3
    )
    pipeline = diffusers.SanaPipeline(tokenizer(), language_model(transformers.Gemma2Model), vae, net, scheduler)
    return pipeline, {"height": 32, "width": 32, "steps": 6, "call": SHORT_PROMPTS | {"use_resolution_binning": False}}


def sana_sprint() -> Built:
    """It cannot be a teacher."""
    parts = sana()[0].components
    net = diffusers.SanaTransformer2DModel.from_config(parts["transformer"].config, guidance_embeds=True)
    pipeline = diffusers.SanaSprintPipeline(**parts | {"transformer": net, "scheduler": diffusers.SCMScheduler()})
    return pipeline, {"height": 32, "width": 32, "call": SHORT_PROMPTS | {"use_resolution_binning": False}}


def auraflow() -> Built:
    skip_before("transformers", "5")  # whose plain tokenizer gives no token types, like the real one
    net = diffusers.AuraFlowTransformer2DModel(
        **TWO_HEADS, num_mmdit_layers=1, num_single_dit_layers=1, sample_size=8, joint_attention_dim=WIDTH,
        caption_projection_dim=32, pos_embed_max_size=16,
    )  # fmt: skip
    parts = tokenizer(), t5(transformers.UMT5EncoderModel), image_autoencoder(), net, shifted_flow(1.73)
    return diffusers.AuraFlowPipeline(*parts), IMAGE | {"call": SHORT_PROMPTS}


def chroma() -> Built:
    net = diffusers.ChromaTransformer2DModel(
        **TWO_HEADS, num_layers=1, num_single_layers=1, in_channels=16, joint_attention_dim=WIDTH,
        axes_dims_rope=ROPE_AXES, approximator_num_channels=16, approximator_hidden_dim=16, approximator_layers=1,
    )  # fmt: skip
    pipeline = diffusers.ChromaPipeline(shifted_flow(), flux_autoencoder(), t5(), tokenizer(), net)
    return pipeline, IMAGE | {"call": SHORT_PROMPTS}


def instruct_pix2pix() -> Built:
    """It guides with three passes, and takes no size."""
    scheduler = diffusers.EulerAncestralDiscreteScheduler(**SD_BETAS)
    parts = image_autoencoder(), clip_text(), tokenizer(), unet(in_channels=8), scheduler
    return diffusers.StableDiffusionInstructPix2PixPipeline(*parts, None, None, requires_safety_checker=False), {
        "height": 64,
        "width": 80,
        "steps": 6,
    }


def cogvideox_i2v() -> Built:
    text_to_video, settings = cogvideox()
    net = diffusers.CogVideoXTransformer3DModel.from_config(text_to_video.transformer.config, in_channels=8)
    pipeline = diffusers.CogVideoXImageToVideoPipeline(**text_to_video.components | {"transformer": net})
    return pipeline, settings | {"frames": 9}


BUILDERS: dict[str, Callable[[], Built]] = {
    builder.__name__: builder
    for builder in (
        *(sd15, sd2, sdxl, pixart, cogvideox, sd3, flux1, kontext, qwen_edit, klein_edit),
        *(hunyuan_video, hunyuan_video15, ltx, ltx_i2v, wan21_i2v),
        *(sana, auraflow, chroma, instruct_pix2pix, cogvideox_i2v),
    )
}


def enliven(pipeline: Any) -> None:
    """Draw all weights anew, so that each layer keeps the size of its input. With the libraries' own initial weights,
    many of which are zero, the output would hardly depend on the prompt and the timestep."""
    for name, part in pipeline.components.items():
        if isinstance(part, nn.Module) and name != "safety_checker":
            for key, weight in part.named_parameters():
                if weight.ndim > 1 and "gamma" not in key:
                    weight.data.normal_(std=weight[0].numel() ** -0.5)
                elif not weight.any():
                    weight.data.normal_(std=0.1)


def save(builder: Callable[[], Built], folder: Path, **settings: Any) -> Path:
    """Write a builder's pipeline into a folder, with further keys for its pdmd.json."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        pipeline, own_settings = builder()
        enliven(pipeline)
    pipeline.save_pretrained(folder)
    (folder / "pdmd.json").write_text(json.dumps(own_settings | settings))
    return folder
