"""DINOv2 and DINOv3, which describe what a picture shows by one vector. They hardly see noise, blur or flicker.

The metrics compare these embeddings by their cosines. DINOv3 serves the Phased DMD paper's metric of diversity. The
much smaller DINOv2 serves the metrics of what samples show (their content), and the comparison of sets of images.

An embedding is the CLS token after the final norm: `pooler_output` in transformers, `global_pool="token"` in timm. The
libraries are slow to import, so they are imported when a network is needed.
"""

import re
from collections.abc import Mapping
from functools import cached_property
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from pdmd.errors import print_message
from pdmd.io.checksums import digest

from .estimators import LACK_OF_MEMORY, NETWORK_LOCK, Network, check_images
from .weights import file_of
from .weights_file import check, read, weights_errors

if TYPE_CHECKING:
    import torch

#: How results describe `preprocess`. Raise the version in this text with every change to that function.
PREPROCESSING = "prep-1: whole frame to {0}x{0}, bilinear, antialiased"
SIDE2 = 224  # pixels a side of DINOv2's input
SIDE3 = 256  # pixels a side of DINOv3's input, as in Meta's README
MEAN, STD = (0.485, 0.456, 0.406), (0.229, 0.224, 0.225)  # ImageNet's
BATCH = 8  # images
POSITIONS = "embeddings.position_embeddings"  # the shape of this tensor tells the sizes of DINOv2 apart
#: (width, number of blocks) -> size of DINOv3.
SIZES = {(384, 12): "small", (768, 12): "base", (1024, 24): "large"}
#: Start of the sha256 -> size, for the released LVD-1689M weights. Meta's file names contain it (facebookresearch/
#: dinov3, dinov3/hub/backbones.py); for the copies of timm and transformers it is on their hub pages.
RELEASED = {
    "08c60483": "small",
    "73cec8be": "base",
    "8aa4cbdd": "large",
    "2a1ec16a": "small",  # timm/vit_small_patch16_dinov3.lvd1689m
    "45172f20": "large",  # timm/vit_large_patch16_dinov3.lvd1689m
    "dcb2e451": "large",  # facebook/dinov3-vitl16-pretrain-lvd1689m
}
#: Names of DINOv3 in the other formats -> timm's, applied in this order. `to_timm` then joins queries, keys and values.
_RENAMES = (
    (r"^embeddings\.patch_embeddings\.", "patch_embed.proj."),
    (r"^embeddings\.register_tokens$|^storage_tokens$", "reg_token"),
    (r"^embeddings\.", ""),
    (r"^(model\.)?layer\.", "blocks."),
    (r"\.attention\.", ".attn."),
    (r"\.attn\.o_proj\.", ".attn.proj."),
    (r"\.mlp\.up_proj\.", ".mlp.fc1."),
    (r"\.mlp\.down_proj\.", ".mlp.fc2."),
    (r"\.layer_scale(\d)\.lambda1$|\.ls(\d)\.gamma$", lambda m: f".gamma_{m[1] or m[2]}"),
)
#: The names of tensors that are only used in training, or that timm computes itself.
_UNUSED = re.compile(r"mask_token$|^rope_embed\.periods$|\.bias_mask$")


class Dinov2(Network):
    """DINOv2 ViT-S/14 (Oquab et al., arXiv 2304.07193) through transformers, which a laptop can run."""

    def __init__(self, weights: Path, device: str = "cpu") -> None:
        self.path = file_of(weights, "dinov2")
        self.digest, self.device = digest(self.path), device

    def label(self, height: int, width: int) -> str:
        return f"DINOv2 ViT-S/14, weights {self.digest[:8]}, CLS token, {PREPROCESSING.format(SIDE2)}"

    def provenance(self) -> dict[str, Any]:
        return self.record("dinov2-small", preprocessing=PREPROCESSING.format(SIDE2))

    def load(self) -> None:
        _ = self.net  # the first use of this property loads the network

    def try_on(self, frames: np.ndarray) -> None:
        self.embed(frames)

    @cached_property
    def net(self) -> torch.nn.Module:
        """The network, loaded on first use. Raises UserError if the file does not hold DINOv2 ViT-S/14.

        It is loaded after the other networks, and stays on the CPU if they have filled the GPU.
        """
        import torch
        from transformers import Dinov2Config, Dinov2Model
        from transformers.utils import logging

        logging.disable_progress_bar()
        config = Dinov2Config(hidden_size=384, num_attention_heads=6, image_size=518)
        tensors = read(self.path, "dinov2").tensors
        with weights_errors("dinov2", self.path):
            shape = tuple(tensors[POSITIONS].shape)
            if shape != (1, 1370, 384):
                raise ValueError(f"{POSITIONS} has shape {shape}")
            net, info = Dinov2Model.from_pretrained(None, config=config, state_dict=tensors, output_loading_info=True)
            if info["missing_keys"]:
                raise ValueError(f"it has no {min(info['missing_keys'])}")
        try:
            net.to(self.device)
        except torch.OutOfMemoryError:
            print_message(f"{self.device} {LACK_OF_MEMORY} for DINOv2 beside the other networks, so it runs on the CPU")
            self.device = "cpu"
        # After a lack of memory, this second `to` brings back the weights that had already reached the GPU.
        return net.to(self.device).eval().requires_grad_(False)

    def embed(self, images: np.ndarray) -> np.ndarray:
        """Return embeddings of length 1, float32 (n, 384), for images uint8 (n, H, W, 3)."""
        import torch

        with NETWORK_LOCK, torch.no_grad():
            tokens = self.net(preprocess(images, SIDE2).to(self.device)).pooler_output.float().cpu()
            return torch.nn.functional.normalize(tokens, dim=-1).numpy()


class Dinov3(Network):
    """DINOv3 ViT-S/16, ViT-B/16 or ViT-L/16 (Siméoni et al., arXiv 2508.10104) through timm: the encoder behind
    `dinov3_similarity`.

    Weights can be in timm's format, in transformers' (a folder from the hub) or in Meta's own. RoPE periods are in
    float32, as in timm and transformers; Meta's code rounds them to bfloat16.
    """

    def __init__(self, weights: Path, device: str = "cpu") -> None:
        file = read(weights, "dinov3")
        self.path, self.digest, self.device = file.path, file.sha256, device
        with weights_errors("dinov3", file.path):
            net, self.size = load_dinov3(to_timm(file.tensors))
        self.net = net.to(device)

    def label(self, height: int, width: int) -> str:
        training = "LVD-1689M" if self._has_released_weights() else f"weights {self.digest[:8]}"
        return f"DINOv3 ViT-{self.size[0].upper()}/16 {training}, CLS token, {PREPROCESSING.format(SIDE3)}"

    def provenance(self) -> dict[str, Any]:
        name = f"vit_{self.size}_patch16_dinov3"
        return self.record(name, timm=version("timm"), preprocessing=PREPROCESSING.format(SIDE3))

    def try_on(self, frames: np.ndarray) -> None:
        self.embed(frames)

    def _has_released_weights(self) -> bool:
        return RELEASED.get(self.digest[:8]) == self.size

    def embed(self, images: np.ndarray) -> np.ndarray:
        """Return embeddings of length 1, float32 (n, d), for images uint8 (n, H, W, 3)."""
        import torch

        with NETWORK_LOCK, torch.no_grad():
            batches = preprocess(images, SIDE3).split(BATCH)
            tokens = torch.cat([self.net(batch.to(self.device)).float().cpu() for batch in batches])
            return torch.nn.functional.normalize(tokens, dim=-1).numpy()


def preprocess(images: np.ndarray, side: int) -> torch.Tensor:
    """Resize images, uint8 (n, H, W, 3), to a square, and normalise them. Returns float32 (n, 3, side, side)."""
    import torch
    from torchvision.transforms.v2 import functional as tvf

    x = torch.from_numpy(check_images(images)).permute(0, 3, 1, 2)
    x = tvf.to_dtype(tvf.resize(x, [side, side], antialias=True), torch.float32, scale=True)
    return tvf.normalize(x, MEAN, STD)


def to_timm(tensors: Mapping[str, torch.Tensor]) -> dict[str, torch.Tensor]:
    """Convert a state dict of DINOv3 from Meta's, transformers' or timm's format to timm's, in float32.

    timm has one weight for the attention's queries, keys and values together, but separate biases for the queries and
    the values. Those biases are optional: they are zero in the released weights, and timm's files leave them out.
    """
    state: dict[str, torch.Tensor] = {}
    for name, tensor in tensors.items():
        if _UNUSED.search(name):
            continue
        for pattern, replacement in _RENAMES:
            name = re.sub(pattern, replacement, name)
        state[name] = tensor.float()
    _split_joint_biases(state)
    _join_projections(state)
    return state


def _split_joint_biases(state: dict[str, torch.Tensor]) -> None:
    """Replace each joint bias of Meta's format by the biases of queries and values.

    The bias of the keys is dropped, because Meta's file masks it out.
    """
    joint_biases = [name for name in state if name.endswith("attn.qkv.bias")]
    for name in joint_biases:
        query_bias, _, value_bias = state.pop(name).chunk(3)
        state[name.replace("qkv.bias", "q_bias")] = query_bias
        state[name.replace("qkv.bias", "v_bias")] = value_bias


def _join_projections(state: dict[str, torch.Tensor]) -> None:
    """Replace the three projections of transformers' format by one weight in each block, and rename their biases."""
    import torch

    blocks = [name.removesuffix("q_proj.weight") for name in state if name.endswith("attn.q_proj.weight")]
    for block in blocks:
        state[block + "qkv.weight"] = torch.cat([state.pop(f"{block}{part}_proj.weight") for part in "qkv"])
        for part in "qv":
            if f"{block}{part}_proj.bias" in state:
                state[f"{block}{part}_bias"] = state.pop(f"{block}{part}_proj.bias")


def load_dinov3(state: Mapping[str, torch.Tensor]) -> tuple[torch.nn.Module, str]:
    """Return the network for a state dict with timm's names, and its size, such as "large".

    Raises ValueError if the tensors are not those of a ViT-S, B or L.
    """
    import timm
    import torch

    depth = len({name.split(".")[1] for name in state if name.startswith("blocks.")})
    width = state["cls_token"].shape[-1] if "cls_token" in state else 0
    if (width, depth) not in SIZES:
        raise ValueError(f"{depth} blocks of width {width} are not a ViT-S, B or L")
    size = SIZES[width, depth]
    model_name = f"vit_{size}_patch16_dinov3"
    if "blocks.0.attn.q_bias" in state:
        model_name += "_qkvb"  # timm's variant with biases in its attention
    with torch.device("meta"):  # check the tensors against a network that takes no memory, before building the real one
        check(state, timm.create_model(model_name, num_classes=0, global_pool="token").state_dict())
    with torch.random.fork_rng(devices=[]):  # timm draws random weights, which are replaced below
        net = timm.create_model(model_name, num_classes=0, global_pool="token")
    net.load_state_dict(state)
    return net.eval().requires_grad_(False), size
