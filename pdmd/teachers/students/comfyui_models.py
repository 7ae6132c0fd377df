"""What pdmd knows about the models in ComfyUI: the names of their layers, their files and their nodes.

To add a model, add a row to MODELS, and a case to tests/comfyui, which runs its workflow in ComfyUI. Files are named as
in ComfyUI's templates.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from pdmd.teachers.families.pipeline import PipelineTeacher


@dataclass(frozen=True)
class LoraNames:
    """How a program names the layers in a LoRA file.

    prefix    what stands before diffusers' name of a layer
    renames   the replacements that are then made in the name, in this order
    original  a regular expression for the layers that take their name from original_names.py instead. This fuses
              queries, keys and values into one layer
    kohya     whether diffusers' converter then turns the names into those of kohya's scripts
    """

    prefix: str = "diffusion_model."
    renames: Mapping[str, str] = field(default_factory=dict)
    original: str = ""
    kohya: bool = False


@dataclass(frozen=True)
class ComfyUIModel:
    """A model in ComfyUI.

    latent         the node that creates the latent
    text           the files of the text encoders; none if they are in the base's checkpoint
    text_type      the type under which ComfyUI loads those files
    vae            the file of the autoencoder; empty if it is in the base's checkpoint
    names          the names of the layers in a LoRA file
    diffsynth      the same for DiffSynth-Studio and LightX2V; None if pdmd writes no file for them
    base_names     the replacements that give a whole transformer ComfyUI's names; None if renaming is not enough
    clip_encoders  the text encoders that ComfyUI can apply a LoRA to, under diffusers' names
    t5_length      the length to which ComfyUI pads a prompt for T5; 0 if the model ignores the padding
    guidance       whether the network takes the guidance scale as an input
    image_latent   the node that creates the latent from an input image; empty if there is none
    arguments      the arguments of the pipeline's call that the workflow follows, or that it does not need
    """

    latent: str
    text: tuple[str, ...] = ()
    text_type: str = ""
    vae: str = ""
    names: LoraNames = LoraNames()
    diffsynth: LoraNames | None = None
    base_names: Mapping[str, str] | None = None
    clip_encoders: tuple[str, ...] = ()
    t5_length: int = 0
    guidance: bool = False
    image_latent: str = ""
    arguments: tuple[str, ...] = ("max_sequence_length",)


#: The nodes for image to video. Wan's 14B models get the first frame as extra channels. The other two nodes put it into
#: the latent, in place of noise.
WAN_IMAGE, WAN_5B_LATENT, LTX_IMAGE = "WanImageToVideo", "Wan22ImageToVideoLatent", "LTXVImgToVideo"
#: The image encoder of Wan2.1-I2V.
CLIP_VISION = "clip_vision_h.safetensors"
#: The arguments with which SDXL's pipeline tells its network about the size and the cropping of an image.
SDXL_SIZES = ("original_size", "crops_coords_top_left", "target_size")

#: diffusers converts Wan and LTX-Video only from their original names, so these tables have the other direction.
WAN_LAYERS = {
    "condition_embedder.time_embedder.linear_1": "time_embedding.0",
    "condition_embedder.time_embedder.linear_2": "time_embedding.2",
    "condition_embedder.text_embedder.linear_1": "text_embedding.0",
    "condition_embedder.text_embedder.linear_2": "text_embedding.2",
    "condition_embedder.time_proj": "time_projection.1",
    "condition_embedder.image_embedder.norm1": "img_emb.proj.0",
    "condition_embedder.image_embedder.ff.net.0.proj": "img_emb.proj.1",
    "condition_embedder.image_embedder.ff.net.2": "img_emb.proj.3",
    "condition_embedder.image_embedder.norm2": "img_emb.proj.4",
    "add_k_proj": "k_img", "add_v_proj": "v_img", "norm_added_k": "norm_k_img",
    "attn1.": "self_attn.", "attn2.": "cross_attn.", "to_out.0": "o", "to_": "", "net.0.proj": "0", "net.2": "2",
    "norm2": "norm3", "proj_out": "head.head",
}  # fmt: skip
LTX_LAYERS = {"proj_in": "patchify_proj", "time_embed.": "adaln_single.", "norm_q": "q_norm", "norm_k": "k_norm"}
#: The layers of FLUX.2 that ComfyUI does not know by diffusers' names.
KLEIN_LAYERS = {
    "transformer.time_guidance_embed.timestep_embedder.linear_1": "diffusion_model.time_in.in_layer",
    "transformer.time_guidance_embed.timestep_embedder.linear_2": "diffusion_model.time_in.out_layer",
    "transformer.double_stream_modulation_img.linear": "diffusion_model.double_stream_modulation_img.lin",
    "transformer.double_stream_modulation_txt.linear": "diffusion_model.double_stream_modulation_txt.lin",
    "transformer.single_stream_modulation.linear": "diffusion_model.single_stream_modulation.lin",
}
#: ".diff_m" is LightX2V's name for the change of a scale-shift table.
WAN_NAMES = LoraNames(
    renames=WAN_LAYERS | {"model.scale_shift_table.diff": "model.head.diff_m", "scale_shift_table.diff": "diff_m"}
)

WAN = ComfyUIModel(
    latent="EmptyHunyuanLatentVideo",
    text=("umt5_xxl_fp8_e4m3fn_scaled.safetensors",),
    text_type="wan",
    vae="wan_2.1_vae.safetensors",
    names=WAN_NAMES,
    diffsynth=WAN_NAMES,
    base_names=WAN_LAYERS | {".scale_shift_table": ".modulation", "scale_shift_table": "head.modulation"},
    t5_length=512,
    image_latent=WAN_IMAGE,
)
WAN_5B = replace(WAN, latent=WAN_5B_LATENT, vae="wan2.2_vae.safetensors", image_latent=WAN_5B_LATENT)
QWEN_IMAGE = ComfyUIModel(
    latent="EmptySD3LatentImage",
    text=("qwen_2.5_vl_7b_fp8_scaled.safetensors",),
    text_type="qwen_image",
    vae="qwen_image_vae.safetensors",
    diffsynth=LoraNames(),
    base_names={},
)
Z_IMAGE = replace(QWEN_IMAGE, text=("qwen_3_4b.safetensors",), text_type="lumina2", vae="ae.safetensors")
KLEIN = ComfyUIModel(
    latent="EmptyFlux2LatentImage",
    text=("qwen_3_4b.safetensors",),
    text_type="flux2",
    vae="flux2-vae.safetensors",
    names=LoraNames("transformer.", KLEIN_LAYERS),
    diffsynth=LoraNames(),
    arguments=(),
)
KLEIN_9B = replace(KLEIN, text=("qwen_3_8b_fp8mixed.safetensors",))
STABLE_DIFFUSION = ComfyUIModel(
    latent="EmptyLatentImage",
    names=LoraNames("unet.", kohya=True),
    clip_encoders=("text_encoder", "text_encoder_2"),
    arguments=("clip_skip", *SDXL_SIZES),
)
FLUX1 = ComfyUIModel(
    latent="EmptySD3LatentImage",
    text=("clip_l.safetensors", "t5xxl_fp16.safetensors"),
    text_type="flux",
    vae="ae.safetensors",
    # Under diffusers' name, ComfyUI would not swap the scale and the shift in the last layer's bias.
    names=LoraNames("transformer.", original=r"final_layer\.adaLN.*"),
    clip_encoders=("text_encoder",),
    t5_length=256,
    guidance=True,
)
HUNYUAN_VIDEO = ComfyUIModel(
    latent="EmptyHunyuanLatentVideo",
    text=("clip_l.safetensors", "llava_llama3_fp8_scaled.safetensors"),
    text_type="hunyuan_video",
    vae="hunyuan_video_vae_bf16.safetensors",
    names=LoraNames(original=".*"),
    guidance=True,
)
LTX_VIDEO = ComfyUIModel(
    latent="EmptyLTXVLatentVideo",
    text=("t5xxl_fp16.safetensors",),
    text_type="ltxv",
    names=LoraNames(renames=LTX_LAYERS),
    image_latent=LTX_IMAGE,
    arguments=("max_sequence_length", "frame_rate", "decode_timestep", "decode_noise_scale"),
)

#: The models, by their pipeline class in diffusers.
MODELS = {
    "WanPipeline": WAN,
    "WanImageToVideoPipeline": WAN,
    "QwenImagePipeline": QWEN_IMAGE,
    "ZImagePipeline": Z_IMAGE,
    "Flux2KleinPipeline": KLEIN,
    "StableDiffusionPipeline": STABLE_DIFFUSION,
    "StableDiffusionXLPipeline": STABLE_DIFFUSION,
    "FluxPipeline": FLUX1,
    "FluxKontextPipeline": FLUX1,
    "HunyuanVideoPipeline": HUNYUAN_VIDEO,
    "LTXPipeline": LTX_VIDEO,
    "LTXImageToVideoPipeline": LTX_VIDEO,
}

#: The file for each network of a published model, by the name of its repository on the hub.
PUBLISHED_FILES = {
    "Wan2.1-T2V-1.3B-Diffusers": ["wan2.1_t2v_1.3B_fp16.safetensors"],
    "Wan2.1-T2V-14B-Diffusers": ["wan2.1_t2v_14B_fp8_scaled.safetensors"],
    "Wan2.1-I2V-14B-480P-Diffusers": ["wan2.1_i2v_480p_14B_fp16.safetensors"],
    "Wan2.2-T2V-A14B-Diffusers": [f"wan2.2_t2v_{level}_noise_14B_fp8_scaled.safetensors" for level in ("high", "low")],
    "Wan2.2-I2V-A14B-Diffusers": [f"wan2.2_i2v_{level}_noise_14B_fp8_scaled.safetensors" for level in ("high", "low")],
    "Wan2.2-TI2V-5B-Diffusers": ["wan2.2_ti2v_5B_fp16.safetensors"],
    # The templates' file is FP8 without scales, on which the LoRAs of Qwen-Image-Lightning draw a grid.
    "Qwen-Image": ["qwen_image_bf16.safetensors"],
    "Z-Image": ["z_image_bf16.safetensors"],
    "FLUX.2-klein-base-4B": ["flux-2-klein-base-4b.safetensors"],
    "FLUX.2-klein-base-9B": ["flux-2-klein-base-9b-fp8.safetensors"],
    "stable-diffusion-v1-5": ["v1-5-pruned-emaonly.safetensors"],
    "stable-diffusion-xl-base-1.0": ["sd_xl_base_1.0.safetensors"],
    "FLUX.1-dev": ["flux1-dev.safetensors"],
    "FLUX.1-schnell": ["flux1-schnell.safetensors"],
    "HunyuanVideo": ["hunyuan_video_t2v_720p_bf16.safetensors"],
    "LTX-Video": ["ltx-video-2b-v0.9.safetensors"],
}


def comfyui_model(teacher: PipelineTeacher) -> ComfyUIModel | None:
    """Return the teacher's model in ComfyUI; None if pdmd does not know it."""
    model = MODELS.get(teacher.pipeline_class.__name__)
    if model is WAN and teacher.pipeline.config.get("expand_timesteps"):
        return WAN_5B
    if model is KLEIN and teacher.pipeline.transformer.config.num_attention_heads > 24:
        return KLEIN_9B
    return model
