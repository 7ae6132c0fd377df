"""Gives a transformer's tensors the names of its makers' code, which ComfyUI reads. These tables are not pdmd's."""

import re

import torch
from torch import Tensor

from tests.support.single_files import renamed

Tensors = dict[str, Tensor]

#: From diffusers' names to those of `wan/modules/model.py` in Wan-Video/Wan2.1, in this order.
WAN = {
    r"condition_embedder\.(time|text)_embedder\.linear_1": r"\1_embedding.0",
    r"condition_embedder\.(time|text)_embedder\.linear_2": r"\1_embedding.2",
    r"condition_embedder\.time_proj": "time_projection.1",
    "attn1": "self_attn", "attn2": "cross_attn", r"to_out\.0": "o", "to_([qkv])": r"\1", "norm2": "norm3",
    r"net\.0\.proj": "0", r"net\.2": "2",
    "proj_out": "head.head", "^scale_shift_table": "head.modulation", "scale_shift_table": "modulation",
}  # fmt: skip
#: The same for `src/flux2/model.py` in black-forest-labs/flux2. Layers that get one name are fused.
FLUX2 = {
    "x_embedder": "img_in", "context_embedder": "txt_in", r"time_guidance_embed\.timestep_embedder": "time_in",
    "linear_1": "in_layer", "linear_2": "out_layer", r"(stream_modulation\w*)\.linear": r"\1.lin",
    "proj_out": "final_layer.linear", r"norm_out\.linear": "final_layer.adaLN_modulation.1",
    "single_transformer_blocks": "single_blocks", "transformer_blocks": "double_blocks",
    r"attn\.to_qkv_mlp_proj": "linear1", r"attn\.to_out\.weight": "linear2.weight",
    r"(single_blocks\.\d+)\.attn": r"\1",
    r"attn\.add_[qkv]_proj": "txt_attn.qkv", r"attn\.to_add_out": "txt_attn.proj", r"attn\.norm_added": "txt_attn.norm",
    r"\.attn\.": ".img_attn.", r"to_[qkv]\.": "qkv.", r"to_out\.0": "proj",
    r"norm_q\.weight": "norm.query_norm.scale", r"norm_k\.weight": "norm.key_norm.scale",
    "ff_context": "txt_mlp", r"\.ff\.": ".img_mlp.", "linear_in": "0", "linear_out": "2",
}  # fmt: skip
#: The same for Z-Image in ComfyUI: `z_image_to_diffusers` in its `comfy/utils.py`.
Z_IMAGE = {r"all_(\w+)\.2-1": r"\1", r"to_[qkv]\.": "qkv.", r"to_out\.0": "out", "norm_([qk])": r"\1_norm"}
#: Wan2.1-I2V has further layers for its input image.
WAN_I2V = {
    r"condition_embedder\.image_embedder": "img_emb.proj", r"proj\.norm1": "proj.0", r"proj\.norm2": "proj.4",
    r"ff\.net\.0\.proj": "1", r"ff\.net\.2": "3", "add_([kv])_proj": r"\1_img", "norm_added_k": "norm_k_img",
} | WAN  # fmt: skip
#: The inverse of `convert_ltx_transformer_checkpoint_to_diffusers` in diffusers.
LTX = {"proj_in": "patchify_proj", r"^time_embed\.": "adaln_single.", "norm_([qk])": r"\1_norm"}
#: The blocks of FLUX.1 and HunyuanVideo, as `comfy/ldm/flux/layers.py` in ComfyUI names them.
FLUX_BLOCKS = {
    r"^single_transformer_blocks(\.\d+)\.(attn\.)?": r"single_blocks\1.",
    r"(single_blocks\.\d+)\.(to_[qkv]|proj_mlp)": r"\1.linear1", r"(single_blocks\.\d+)\.proj_out": r"\1.linear2",
    r"\.norm\.linear": ".modulation.lin", "^transformer_blocks": "double_blocks",
    r"norm1\.linear": "img_mod.lin", r"norm1_context\.linear": "txt_mod.lin",
    r"attn\.add_[qkv]_proj": "txt_attn.qkv", r"attn\.to_add_out": "txt_attn.proj", r"attn\.norm_added": "txt_attn.norm",
    r"\.attn\.": ".img_attn.", r"to_[qkv]\.": "qkv.", r"to_out\.0": "proj",
    r"norm_q\.weight": "norm.query_norm.scale", r"norm_k\.weight": "norm.key_norm.scale",
    "ff_context": "txt_mlp", r"\.ff\.": ".img_mlp.", r"net\.0\.proj": "0", r"net\.2": "2",
    r"^time_text_embed\.timestep_embedder": "time_in", r"^time_text_embed\.text_embedder": "vector_in",
    r"^time_text_embed\.guidance_embedder": "guidance_in", "linear_1": "in_layer", "linear_2": "out_layer",
    "^proj_out": "final_layer.linear", r"^norm_out\.linear": "final_layer.adaLN_modulation.1", "x_embedder": "img_in",
}  # fmt: skip
FLUX1 = {"context_embedder": "txt_in"} | FLUX_BLOCKS
HUNYUAN_VIDEO = {
    "context_embedder": "txt_in", r"txt_in\.proj_in": "txt_in.input_embedder",
    r"txt_in\.time_text_embed\.timestep_embedder": "txt_in.t_embedder",
    r"txt_in\.time_text_embed\.text_embedder": "txt_in.c_embedder",
    r"(refiner_blocks\.\d+)\.attn": r"\1.self_attn", r"(refiner_blocks\.\d+)\.ff": r"\1.mlp",
    r"(refiner_blocks\.\d+)\.norm_out\.linear": r"\1.adaLN_modulation.1",
    r"token_refiner\.refiner_blocks": "individual_token_refiner.blocks",
} | FLUX_BLOCKS  # fmt: skip


def in_original_layout(tensors: Tensors, rules: dict[str, str]) -> Tensors:
    """A transformer's tensors as its makers store them. Fused layers have the order queries, keys, values, MLP."""
    original = Tensors()
    for name in sorted(tensors, key=_place_in_fused_layer):
        x, new_name = tensors[name], renamed(name, rules)
        if name.startswith("norm_out.linear") and name != new_name:  # the original has the shift before the scale
            scale, shift = x.chunk(2)
            x = torch.cat([shift, scale])
        original[new_name] = torch.cat([original[new_name], x]) if new_name in original else x
    return original


def _place_in_fused_layer(name: str) -> int:
    for place, part in enumerate(("to_k|add_k", "to_v|add_v", "proj_mlp"), start=1):
        if re.search(part, name):
            return place
    return 0
