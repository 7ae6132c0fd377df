"""MUSIQ (Ke et al., ICCV 2021), the network that rates the quality of an image for the metric `imaging_quality`.

MUSIQ cuts an image into patches at three sizes. A small ResNet turns each patch into a token, and a transformer turns
all tokens into one score. The weights are google-research's, and were saved by flax. This file runs them with torch's
functions, and looks them up by their flax names.

We follow the video benchmark VBench 0.1.5, which differs from the authors in three details. It resizes bicubically, not
with a Gaussian filter. It uses the exact GELU, not the tanh approximation. And when it standardises a kernel, the
variance is divided by n - 1, not by n.
"""

import math
from collections.abc import Mapping
from itertools import islice
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from pdmd.media import Frames

from .estimators import NETWORK_LOCK, Network, check_images
from .weights_file import check, read, weights_errors

PREFIX = "opt/target/"  # of the network's tensors in the file; others belong to the optimiser
PATCH = 32  # pixels of a patch's side
GRID = 10  # the embeddings of position form a grid with this many cells a side, whatever the image's size
SIZES = 224, 384  # pixels of the longer side; the third size is the image's own
LONGEST = 512  # pixels: VBench first shrinks larger frames
WIDTH, HEADS, BLOCKS, HIDDEN = 384, 6, 14, 1152
BATCH = 8  # frames
#: The shapes that a file's tensors must have: first outside the transformer's blocks, then inside each block.
OUTER_SHAPES = {
    "conv_root/kernel": (7, 7, 3, 64),
    "block1/unit1/conv1/kernel": (1, 1, 64, 64),
    "block1/unit1/conv2/kernel": (3, 3, 64, 64),
    "block1/unit1/conv3/kernel": (1, 1, 64, 256),
    "block1/unit1/conv_proj/kernel": (1, 1, 64, 256),
    **{f"gn_root/{part}": (64,) for part in ("scale", "bias")},
    **{f"block1/unit1/gn{k}/{part}": (64,) for k in (1, 2) for part in ("scale", "bias")},
    **{f"block1/unit1/gn{k}/{part}": (256,) for k in ("3", "_proj") for part in ("scale", "bias")},
    "embedding/kernel": (8 * 8 * 256, WIDTH),
    "embedding/bias": (WIDTH,),
    "Transformer/cls": (1, 1, WIDTH),
    "Transformer/posembed_input/pos_embedding": (1, GRID * GRID, WIDTH),
    "Transformer/scaleembed_input/scale_embedding": (1, len(SIZES) + 1, WIDTH),
    "Transformer/encoder_norm/scale": (WIDTH,),
    "Transformer/encoder_norm/bias": (WIDTH,),
    "head/kernel": (WIDTH, 1),
    "head/bias": (1,),
}
ATTENTION, MLP = "MultiHeadDotProductAttention_1", "MlpBlock_3"
BLOCK_SHAPES = {
    **{f"LayerNorm_{k}/{part}": (WIDTH,) for k in (0, 2) for part in ("scale", "bias")},
    **{f"{ATTENTION}/{part}/kernel": (WIDTH, HEADS, WIDTH // HEADS) for part in ("query", "key", "value")},
    **{f"{ATTENTION}/{part}/bias": (HEADS, WIDTH // HEADS) for part in ("query", "key", "value")},
    f"{ATTENTION}/out/kernel": (HEADS, WIDTH // HEADS, WIDTH),
    f"{ATTENTION}/out/bias": (WIDTH,),
    f"{MLP}/Dense_0/kernel": (WIDTH, HIDDEN),
    f"{MLP}/Dense_0/bias": (HIDDEN,),
    f"{MLP}/Dense_1/kernel": (HIDDEN, WIDTH),
    f"{MLP}/Dense_1/bias": (WIDTH,),
}
SHAPES = OUTER_SHAPES | {
    f"Transformer/encoderblock_{i}/{name}": shape for i in range(BLOCKS) for name, shape in BLOCK_SHAPES.items()
}


class Musiq(Network):
    """The network behind `imaging_quality`."""

    def __init__(self, weights: Path, device: str = "cpu") -> None:
        file = read(weights, "musiq", PREFIX)
        self.path, self.digest, self.device = file.path, file.sha256, device
        with weights_errors("musiq", file.path):
            tensors = from_flax(file.tensors)
        self.tensors = {name: tensor.to(device) for name, tensor in tensors.items()}

    def label(self, height: int, width: int) -> str:
        return f"MUSIQ as in VBench 0.1.5, weights {self.digest[:8]}"

    def provenance(self) -> dict[str, Any]:
        return self.record("musiq")

    def try_on(self, frames: np.ndarray) -> None:
        self.quality(frames)

    @torch.no_grad()
    def quality(self, frames: Frames) -> float:
        """Return the mean quality of a sample's frames on VBench's scale, which is mostly between 0 and 1.

        The frames are read once, BATCH at a time. Raises ValueError if the mean is not finite.
        """
        scores = []
        remaining_frames = iter(frames)
        while batch := list(islice(remaining_frames, BATCH)):
            pixels = torch.from_numpy(check_images(np.stack(batch))).permute(0, 3, 1, 2)
            with NETWORK_LOCK:
                scores.append(self.scores(shrunk(pixels.to(self.device).float()) / 127.5 - 1))
        mean = float(torch.cat(scores).cpu().double().mean()) / 100
        if not math.isfinite(mean):
            raise ValueError(f"MUSIQ's score is {mean}")
        return mean

    def scores(self, images: Tensor) -> Tensor:
        """Run the network on images (n, 3, H, W) in [-1, 1], and return their opinion scores (n,), from 0 to 100."""
        weights = self.tensors
        all_patches, positions, size_indices = patches(images)
        x = self._linear(self._patch_features(all_patches.flatten(0, 1)), "embedding")
        x = x.unflatten(0, all_patches.shape[:2])  # (n, tokens, WIDTH)
        x = x + weights["Transformer/posembed_input/pos_embedding"][0, positions]
        x = x + weights["Transformer/scaleembed_input/scale_embedding"][0, size_indices]
        x = torch.cat([weights["Transformer/cls"].expand(len(x), 1, -1), x], dim=1)
        for i in range(BLOCKS):
            x = self._transformer_block(x, f"Transformer/encoderblock_{i}")
        cls_token = self._layer_norm(x[:, 0], "Transformer/encoder_norm")
        return self._linear(cls_token, "head")[:, 0]

    def _patch_features(self, x: Tensor) -> Tensor:
        """Return the features (n, 8 * 8 * 256) of patches (n, 3, PATCH, PATCH), from a ResNet's stem and one unit."""
        x = F.conv2d(F.pad(x, (2, 3, 2, 3)), self.tensors["conv_root/kernel"], stride=2)
        x = F.relu(self._group_norm(x, "gn_root", 1e-6))
        x = F.max_pool2d(F.pad(x, (0, 1, 0, 1)), 3, 2)

        shortcut = self._unit_layer(x, "conv_proj", "gn_proj")
        x = F.relu(self._unit_layer(x, "conv1", "gn1"))
        x = F.relu(self._unit_layer(x, "conv2", "gn2", padding=1))
        x = F.relu(self._unit_layer(x, "conv3", "gn3") + shortcut)
        return x.permute(0, 2, 3, 1).flatten(1)

    def _unit_layer(self, x: Tensor, convolution: str, norm: str, padding: int = 0) -> Tensor:
        """Apply one convolution of the residual unit, and its group norm."""
        x = F.conv2d(x, self.tensors[f"block1/unit1/{convolution}/kernel"], padding=padding)
        return self._group_norm(x, f"block1/unit1/{norm}")

    def _transformer_block(self, x: Tensor, name: str) -> Tensor:
        """Apply self-attention and then an MLP to tokens (n, t, WIDTH). `name` begins the names of their weights."""
        attention, mlp = f"{name}/{ATTENTION}", f"{name}/{MLP}"
        y = self._layer_norm(x, f"{name}/LayerNorm_0")
        q, k, v = (self._to_heads(y, f"{attention}/{part}") for part in ("query", "key", "value"))
        attended = F.scaled_dot_product_attention(q, k, v)
        out = torch.einsum("nhtd,hdc->ntc", attended, self.tensors[f"{attention}/out/kernel"])
        x = x + out + self.tensors[f"{attention}/out/bias"]

        y = self._layer_norm(x, f"{name}/LayerNorm_2")
        return x + self._linear(F.gelu(self._linear(y, f"{mlp}/Dense_0")), f"{mlp}/Dense_1")

    def _to_heads(self, x: Tensor, name: str) -> Tensor:
        """Project tokens (n, t, WIDTH) to queries, keys or values (n, HEADS, t, WIDTH / HEADS)."""
        return torch.einsum("ntc,chd->nhtd", x, self.tensors[f"{name}/kernel"]) + self.tensors[f"{name}/bias"][:, None]

    def _linear(self, x: Tensor, name: str) -> Tensor:
        return x @ self.tensors[f"{name}/kernel"] + self.tensors[f"{name}/bias"]

    def _layer_norm(self, x: Tensor, name: str) -> Tensor:
        return F.layer_norm(x, (WIDTH,), self.tensors[f"{name}/scale"], self.tensors[f"{name}/bias"], 1e-6)

    def _group_norm(self, x: Tensor, name: str, eps: float = 1e-4) -> Tensor:
        return F.group_norm(x, 32, self.tensors[f"{name}/scale"], self.tensors[f"{name}/bias"], eps)


def from_flax(tensors: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Return the network's tensors by name, from the tensors in its file. Raises ValueError if they are not MUSIQ's.

    The kernels of convolutions get torch's order of axes. They are also standardised here once, to a mean of 0 and a
    deviation of 1 for each output channel.
    """
    state = {name.removeprefix(PREFIX): t.float() for name, t in tensors.items() if name.startswith(PREFIX)}
    for name in state:
        if name.startswith(("gn_root", "block1/unit1/gn")):  # flax stores a group norm's vectors as (1, 1, 1, C)
            state[name] = state[name].flatten()
    with torch.device("meta"):
        # This compares only names and shapes, so the expected tensors need no memory.
        check(state, {name: torch.empty(shape) for name, shape in SHAPES.items()})
    convolutions = [name for name in state if "conv" in name]
    for name in convolutions:
        kernel = state[name].permute(3, 2, 0, 1)
        centred = kernel - kernel.mean((1, 2, 3), keepdim=True)
        state[name] = centred / (centred.std((1, 2, 3), keepdim=True) + 1e-5)
    return state


def shrunk(pixels: Tensor) -> Tensor:
    """Return images (n, 3, H, W), from 0 to 255, with a longer side of at most LONGEST. Resized pixels are rounded, as
    in VBench."""
    height, width = pixels.shape[2:]
    scale = LONGEST / max(height, width)
    if scale >= 1:
        return pixels
    return F.interpolate(pixels, (int(scale * height), int(scale * width)), mode="bilinear").round()


def patches(images: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    """Cut images (n, 3, H, W) into patches at all three sizes. Each patch becomes one of the transformer's t tokens.

    Returns the patches (n, t, 3, PATCH, PATCH), each patch's cell in the grid of positions (t,), and the index of the
    size that it comes from (t,).
    """
    height, width = images.shape[2:]
    own_size = max(height, width)
    by_size, positions, size_indices = [], [], []
    for size_index, longer_side in enumerate((*SIZES, own_size)):
        if longer_side == own_size:
            scaled = images
        else:
            ratio = longer_side / own_size
            scaled = F.interpolate(images, (round(height * ratio), round(width * ratio)), mode="bicubic")
        cut = _cut_into_patches(scaled)
        rows, columns = cut.shape[1:3]
        by_size.append(cut.flatten(1, 2))
        grid_rows = torch.arange(rows) * GRID // rows
        grid_columns = torch.arange(columns) * GRID // columns
        positions.append((grid_rows[:, None] * GRID + grid_columns).flatten())
        size_indices.append(torch.full((rows * columns,), size_index))
    return torch.cat(by_size, 1), torch.cat(positions), torch.cat(size_indices)


def _cut_into_patches(images: Tensor) -> Tensor:
    """Return the patches (n, rows, columns, 3, PATCH, PATCH) of images (n, 3, H, W), padded with zeros on all sides."""
    height, width = images.shape[2:]
    down, across = -height % PATCH, -width % PATCH  # the pixels that are missing from a multiple of PATCH
    padded = F.pad(images, (across // 2, across - across // 2, down // 2, down - down // 2))
    return padded.unfold(2, PATCH, PATCH).unfold(3, PATCH, PATCH).permute(0, 2, 3, 1, 4, 5)
