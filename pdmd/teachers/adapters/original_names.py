"""The names that layers have in the original code of Stable Diffusion's U-Net, FLUX.1 and Stable Diffusion 3, and
those of HunyuanVideo in ComfyUI.

Many LoRA files use these names instead of diffusers'. layer_names.py usually asks diffusers' converters to translate a
layer's name, but the converters for these networks cannot translate a single layer. So their names are listed here.
"""

import re
from typing import Any

#: diffusers' name of a U-Net's layer -> its name in Stable Diffusion's original code, which kohya's scripts use for
#: SDXL. The first table has the layers outside the blocks, and the second those inside a residual block.
ORIGINAL_OUTER = {
    "conv_in": "input_blocks.0.0", "conv_norm_out": "out.0", "conv_out": "out.2",
    "time_embedding.linear_1": "time_embed.0", "time_embedding.linear_2": "time_embed.2",
    "add_embedding.linear_1": "label_emb.0.0", "add_embedding.linear_2": "label_emb.0.2",
}  # fmt: skip
ORIGINAL_RESIDUAL = {
    "norm1": "in_layers.0", "conv1": "in_layers.2", "time_emb_proj": "emb_layers.1", "norm2": "out_layers.0",
    "conv2": "out_layers.3", "conv_shortcut": "skip_connection",
}  # fmt: skip
#: A layer's original name -> its names in diffusers. Most layers have one. A fused layer such as qkv has several, in
#: the order in which its weight's rows are split among them.
Layers = dict[str, tuple[str, ...]]

IMAGE_QKV = ("attn.to_q", "attn.to_k", "attn.to_v")
TEXT_QKV = ("attn.add_q_proj", "attn.add_k_proj", "attn.add_v_proj")
OUTPUT: Layers = {"final_layer.linear": ("proj_out",), "final_layer.adaLN_modulation.1": ("norm_out.linear",)}
FLUX_OUTER: Layers = OUTPUT | {
    "img_in": ("x_embedder",),
    "txt_in": ("context_embedder",),
    "time_in.in_layer": ("time_text_embed.timestep_embedder.linear_1",),
    "time_in.out_layer": ("time_text_embed.timestep_embedder.linear_2",),
    "vector_in.in_layer": ("time_text_embed.text_embedder.linear_1",),
    "vector_in.out_layer": ("time_text_embed.text_embedder.linear_2",),
    "guidance_in.in_layer": ("time_text_embed.guidance_embedder.linear_1",),
    "guidance_in.out_layer": ("time_text_embed.guidance_embedder.linear_2",),
}
FLUX_DOUBLE: Layers = {
    "img_mod.lin": ("norm1.linear",), "txt_mod.lin": ("norm1_context.linear",),
    "img_attn.qkv": IMAGE_QKV, "txt_attn.qkv": TEXT_QKV,
    "img_attn.norm.query_norm": ("attn.norm_q",), "txt_attn.norm.query_norm": ("attn.norm_added_q",),
    "img_attn.norm.key_norm": ("attn.norm_k",), "txt_attn.norm.key_norm": ("attn.norm_added_k",),
    "img_attn.proj": ("attn.to_out.0",), "txt_attn.proj": ("attn.to_add_out",),
    "img_mlp.0": ("ff.net.0.proj",), "txt_mlp.0": ("ff_context.net.0.proj",),
    "img_mlp.2": ("ff.net.2",), "txt_mlp.2": ("ff_context.net.2",),
}  # fmt: skip
FLUX_SINGLE: Layers = {
    "modulation.lin": ("norm.linear",), "linear1": (*IMAGE_QKV, "proj_mlp"), "linear2": ("proj_out",),
    "norm.query_norm": ("attn.norm_q",), "norm.key_norm": ("attn.norm_k",),
}  # fmt: skip
SD3_OUTER: Layers = OUTPUT | {
    "x_embedder.proj": ("pos_embed.proj",),
    "t_embedder.mlp.0": ("time_text_embed.timestep_embedder.linear_1",),
    "t_embedder.mlp.2": ("time_text_embed.timestep_embedder.linear_2",),
    "y_embedder.mlp.0": ("time_text_embed.text_embedder.linear_1",),
    "y_embedder.mlp.2": ("time_text_embed.text_embedder.linear_2",),
}
SD3_JOINT: Layers = {
    "x_block.adaLN_modulation.1": ("norm1.linear",), "context_block.adaLN_modulation.1": ("norm1_context.linear",),
    "x_block.attn.qkv": IMAGE_QKV, "context_block.attn.qkv": TEXT_QKV,
    "x_block.attn.ln_q": ("attn.norm_q",), "context_block.attn.ln_q": ("attn.norm_added_q",),
    "x_block.attn.ln_k": ("attn.norm_k",), "context_block.attn.ln_k": ("attn.norm_added_k",),
    "x_block.attn.proj": ("attn.to_out.0",), "context_block.attn.proj": ("attn.to_add_out",),
    "x_block.mlp.fc1": ("ff.net.0.proj",), "context_block.mlp.fc1": ("ff_context.net.0.proj",),
    "x_block.mlp.fc2": ("ff.net.2",), "context_block.mlp.fc2": ("ff_context.net.2",),
    "x_block.attn2.qkv": ("attn2.to_q", "attn2.to_k", "attn2.to_v"), "x_block.attn2.proj": ("attn2.to_out.0",),
    "x_block.attn2.ln_q": ("attn2.norm_q",), "x_block.attn2.ln_k": ("attn2.norm_k",),
}  # fmt: skip
HUNYUAN_OUTER: Layers = {name: layers for name, layers in FLUX_OUTER.items() if name not in ("img_in", "txt_in")} | {
    "img_in.proj": ("x_embedder.proj",),
    "txt_in.input_embedder": ("context_embedder.proj_in",),
    "txt_in.t_embedder.in_layer": ("context_embedder.time_text_embed.timestep_embedder.linear_1",),
    "txt_in.t_embedder.out_layer": ("context_embedder.time_text_embed.timestep_embedder.linear_2",),
    "txt_in.c_embedder.in_layer": ("context_embedder.time_text_embed.text_embedder.linear_1",),
    "txt_in.c_embedder.out_layer": ("context_embedder.time_text_embed.text_embedder.linear_2",),
}
HUNYUAN_REFINER: Layers = {
    "adaLN_modulation.1": ("norm_out.linear",), "norm1": ("norm1",), "norm2": ("norm2",),
    "self_attn.qkv": IMAGE_QKV, "self_attn.proj": ("attn.to_out.0",),
    "mlp.0": ("ff.net.0.proj",), "mlp.2": ("ff.net.2",),
}  # fmt: skip
#: For each list of blocks in a transformer: its original name, diffusers' name, and the layers of one block.
FLUX_BLOCKS = (
    ("double_blocks", "transformer_blocks", FLUX_DOUBLE),
    ("single_blocks", "single_transformer_blocks", FLUX_SINGLE),
)
SD3_BLOCKS = (("joint_blocks", "transformer_blocks", SD3_JOINT),)
HUNYUAN_BLOCKS = (
    *FLUX_BLOCKS,
    ("txt_in.individual_token_refiner.blocks", "context_embedder.token_refiner.refiner_blocks", HUNYUAN_REFINER),
)
#: diffusers' class -> its layers outside the blocks, and its lists of blocks.
TRANSFORMERS = {
    "FluxTransformer2DModel": (FLUX_OUTER, FLUX_BLOCKS),
    "ChromaTransformer2DModel": (FLUX_OUTER, FLUX_BLOCKS),
    "SD3Transformer2DModel": (SD3_OUTER, SD3_BLOCKS),
    "HunyuanVideoTransformer3DModel": (HUNYUAN_OUTER, HUNYUAN_BLOCKS),
}


def original_layers(transformer: Any) -> Layers:
    """Return diffusers' layers for each original name that a transformer may have; empty unless it is in TRANSFORMERS.

    For FLUX.1, "double_blocks.0.img_attn.proj" maps to ("transformer_blocks.0.attn.to_out.0",).
    """
    outer_layers, block_lists = TRANSFORMERS.get(type(transformer).__name__, ({}, ()))
    layers = dict(outer_layers)
    for original_list, diffusers_list, block_layers in block_lists:
        for index in range(len(transformer.get_submodule(diffusers_list))):
            for original, targets in block_layers.items():
                full_targets = tuple(f"{diffusers_list}.{index}.{target}" for target in targets)
                layers[f"{original_list}.{index}.{original}"] = full_targets
    return layers


def original_name(unet: Any, name: str) -> str:
    """Return the name that a parameter of diffusers' U-Net has in Stable Diffusion's original code.

    diffusers groups blocks by their level of resolution, whereas the original numbers the blocks of all levels in one
    sequence. Each original block is a list: a residual block, then any attention, then any upsampler. In SD 1.5,
    "down_blocks.1.attentions.0.proj_in.weight" becomes "input_blocks.4.1.proj_in.weight".
    """
    layer, _, part = name.rpartition(".")
    in_block = re.fullmatch(r"(down_blocks|mid_block|up_blocks)\.(?:(\d+)\.)?(\w+)\.(\d+)\.(.+)", layer)
    if not in_block:
        return f"{ORIGINAL_OUTER.get(layer, layer)}.{part}"
    side = in_block[1]
    level = int(in_block[2] or 0)  # the middle block has none
    kind = in_block[3]  # resnets, attentions, downsamplers or upsamplers
    index = int(in_block[4])
    sublayer = in_block[5]

    if kind == "resnets":
        sublayer = ORIGINAL_RESIDUAL.get(sublayer, sublayer)
    place_in_block = 1 if kind == "attentions" else 0
    if side == "mid_block":
        return f"middle_block.{2 * index + place_in_block}.{sublayer}.{part}"
    # A level has as many blocks on the way down, counting its downsampler, as it has residual blocks on the way up.
    blocks_per_level = len(unet.up_blocks[0].resnets)
    if kind == "downsamplers":  # a block of its own, which ends the level
        return f"input_blocks.{(level + 1) * blocks_per_level}.0.op.{part}"
    if kind == "upsamplers":  # the end of the level's last block
        place_in_block = 2 if hasattr(unet.up_blocks[level], "attentions") else 1
        return f"output_blocks.{(level + 1) * blocks_per_level - 1}.{place_in_block}.{sublayer}.{part}"
    block = level * blocks_per_level + index
    if side == "down_blocks":  # input block 0 is conv_in
        return f"input_blocks.{1 + block}.{place_in_block}.{sublayer}.{part}"
    return f"output_blocks.{block}.{place_in_block}.{sublayer}.{part}"
