"""RAFT-large (Teed and Deng, ECCV 2020) as VBench runs it, on torchvision's network.

VBench's `raft-things.pth` and torchvision's `raft_large` with C_T_V1 weights are the same network and the same
training; both files are accepted. Input is in [-1, 1], padded by replication to a multiple of 8; 20 iterations.

Four savings change the result only by rounding:
- Each frame passes each encoder once, however many pairs it belongs to.
- Several pairs run together.
- The context is the same in every iteration, so the recurrent units' part of it is computed once (`Gru`).
- The mask head runs only after the last iteration.

It stays in float32. In bfloat16, the flow of a pixel would be off by 1 % (random weights, 20 iterations).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torchvision.models.optical_flow import Raft_Large_Weights, raft_large
from torchvision.models.optical_flow._utils import make_coords_grid, upsample_flow
from torchvision.models.optical_flow.raft import ConvGRU

from pdmd.errors import UserError

from ..metrics.common.inputs import PairFlow
from .estimators import NETWORK_LOCK, Network, upscale, upscale_factor, upscale_label
from .weights import SOURCES
from .weights_file import WeightsFile, check, read, weights_errors

ITERATIONS = 20
CONTEXT = 128  # channels of the context encoder's output beside the hidden state's
BATCH_BYTES = 2**30  # target for the pairs that run together; a single pair may need more
GPU_BATCH_FACTOR = 4  # a GPU is fast only with larger batches
CELL_BYTES = 40_000  # of activations per pair and 8 x 8 cell, without the correlation volumes; measured
CUDNN_BATCH = 2**16  # cuDNN's grid_sample refuses a batch of this size (pytorch/pytorch#88380)
RAFT_THINGS_SHA256 = "fcfa4125d6418f4de95d84aec20a3c5f4e205101715a79f193243c186ac9a7e1"

#: RAFT's own module names -> torchvision's, applied in this order.
_RENAMES = (
    (r"^module\.", ""),
    (r"^fnet\.", "feature_encoder."),
    (r"^cnet\.", "context_encoder."),
    (r"(encoder\.layer\d\.\d)\.(conv|norm)([12])\.", lambda m: f"{m[1]}.convnormrelu{m[3]}.{int(m[2] == 'norm')}."),
    (r"encoder\.conv1\.", "encoder.convnormrelu.0."),
    (r"encoder\.norm1\.", "encoder.convnormrelu.1."),
    (r"encoder\.conv2\.", "encoder.conv."),
    (r"^update_block\.encoder\.conv\.", "update_block.motion_encoder.conv.0."),
    (r"^update_block\.encoder\.convc(\d)\.", r"update_block.motion_encoder.convcorr\1.0."),
    (r"^update_block\.encoder\.convf(\d)\.", r"update_block.motion_encoder.convflow\1.0."),
    (r"^update_block\.gru\.conv([zrq])([12])\.", r"update_block.recurrent_block.convgru\2.conv\1."),
    (r"^update_block\.mask\.0\.", "mask_predictor.convrelu.0."),
    (r"^update_block\.mask\.2\.", "mask_predictor.conv."),
)


def from_raft_names(state: Mapping[str, torch.Tensor]) -> dict[str, torch.Tensor]:
    """Rename a state dict from princeton-vl/RAFT's names to torchvision's.

    RAFT stores the norm of a residual shortcut twice (norm3 and downsample.1); only the second is used.
    """
    renamed = {}
    for name, tensor in state.items():
        if ".norm3." in name:
            continue
        for pattern, replacement in _RENAMES:
            name = re.sub(pattern, replacement, name)
        renamed[name] = tensor
    return renamed


def load_weights(path: Path) -> tuple[WeightsFile, str]:
    """The weights with torchvision's names, and the name of their training: "C_T_V1" or "unrecognised".

    Fills in the batch counters that old files lack. Raises UserError if the file is not RAFT-large, is damaged, or is
    known to be from another training.
    """
    weights = read(path, "raft")
    known = {re.sub(r".*-([0-9a-f]{8})\.pth$", r"\1", w.url): w.name for w in Raft_Large_Weights}
    training = "C_T_V1" if weights.sha256 == RAFT_THINGS_SHA256 else known.get(weights.sha256[:8], "unrecognised")
    if training not in ("C_T_V1", "unrecognised"):
        advice = f"use {SOURCES['raft'].accepted}"
        raise UserError(f"RAFT-large weights: {weights.path} is from another training ({training}); {advice}")
    tensors = weights.tensors
    if any(name.removeprefix("module.").startswith("fnet.") for name in tensors):
        tensors = from_raft_names(tensors)
    with torch.device("meta"):
        expected = raft_large(weights=None).state_dict()
    counters = {n: torch.zeros((), dtype=torch.int64) for n in expected if n.endswith("num_batches_tracked")}
    tensors = counters | tensors
    with weights_errors("raft", weights.path):
        check(tensors, expected)
    return replace(weights, tensors={name: t.to(expected[name].dtype) for name, t in tensors.items()}), training


@dataclass(frozen=True)
class Gru:
    """The weights of torchvision's ConvGRU, split by input. `context` and `bias` belong to the context, for all three
    gates; `zr` and `q` to hidden state and motion features, for the gates z and r, and for q."""

    context: torch.Tensor
    bias: torch.Tensor
    zr: torch.Tensor
    q: torch.Tensor
    padding: tuple[int, int]

    @staticmethod
    def of(gru: ConvGRU) -> Gru:
        convs = gru.convz, gru.convr, gru.convq
        weight = torch.cat([conv.weight for conv in convs])
        bias = torch.cat([conv.bias for conv in convs])
        c = len(convs[0].weight)
        rest = torch.cat([weight[:, :c], weight[:, c + CONTEXT :]], dim=1)
        return Gru(weight[:, c : c + CONTEXT].contiguous(), bias, rest[: 2 * c], rest[2 * c :], convs[0].padding)

    def step(self, h: torch.Tensor, motion: torch.Tensor, fixed: torch.Tensor) -> torch.Tensor:
        """The next hidden state: ConvGRU.forward(h, [context, motion]), summed in another order. `fixed` is what the
        context adds to the three gates in every iteration, (n, 3 c, h, w)."""
        c = h.shape[1]
        gates = F.conv2d(torch.cat([h, motion], dim=1), self.zr, padding=self.padding) + fixed[:, : 2 * c]
        z, r = torch.sigmoid(gates).chunk(2, dim=1)
        new = F.conv2d(torch.cat([r * h, motion], dim=1), self.q, padding=self.padding) + fixed[:, 2 * c :]
        return (1 - z) * h + z * torch.tanh(new)


@dataclass(frozen=True)
class OnDevice:
    """What the device holds of a clip's frames, by their numbers: the upscaled pixels, uint8 (H, W, 3), and what the
    two encoders make of them."""

    pixels: dict[int, torch.Tensor] = field(default_factory=dict)
    features: dict[int, torch.Tensor] = field(default_factory=dict)
    contexts: dict[int, torch.Tensor] = field(default_factory=dict)

    def drop(self, number: int) -> None:
        for tensors in self.pixels, self.features, self.contexts:
            tensors.pop(number, None)


class Raft(Network):
    """The estimator behind `optical_flow` and `dynamic_degree`."""

    suffix = ""
    guesses_on_blank_frames = True

    def __init__(self, weights: Path, device: str = "cpu") -> None:
        file, self.training = load_weights(weights)
        self.path, self.digest, self.device = file.path, file.sha256, device
        with torch.device("meta"):  # no random numbers are drawn
            net = raft_large(weights=None)
        net.load_state_dict(file.tensors, assign=True)
        self.net = net.to(device).eval().requires_grad_(False)
        block = net.update_block.recurrent_block
        self.grus = [Gru.of(gru) for gru in (block.convgru1, block.convgru2)]

    def label(self, height: int, width: int) -> str:
        name = "C_T_V1" if self.training == "C_T_V1" else f"weights {self.digest[:8]}"
        return upscale_label(f"RAFT-large {name}, {ITERATIONS} iterations", height, width)

    def provenance(self) -> dict[str, Any]:
        return self.record("raft_large", training=self.training, iterations=ITERATIONS)

    def try_on(self, frames: np.ndarray) -> None:
        next(self.pairs(frames))

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1, max_batch: int = 0) -> Iterator[PairFlow]:
        """The flow between consecutive frames, and between every `interval`-th frame. Pairs run in batches of about
        BATCH_BYTES, ordered by their later frame and then by their earlier frame. A caller that may stop early can
        limit the pairs in a batch with `max_batch`."""
        frame_buffer, on_device = dict[int, np.ndarray](), OnDevice()
        pending, batch = list[tuple[int, int]](), 0
        for j, frame in enumerate(frames):
            if not batch:
                height, width = frame.shape[:2]
                batch = batch_size(height, width, GPU_BATCH_FACTOR if self.device.startswith("cuda") else 1)
                batch = min(batch, max_batch or batch)
            frame_buffer[j] = frame
            if j:
                pending += sorted({(j - 1, j)} | ({(j - interval, j)} if j % interval == 0 else set()))
            while len(pending) >= batch:
                yield from self._flows(pending[:batch], frame_buffer, on_device)
                pending = pending[batch:]
                for i in frame_buffer.keys() - {i for pair in pending for i in pair} - {j, j // interval * interval}:
                    del frame_buffer[i]
                    on_device.drop(i)
        if pending:
            yield from self._flows(pending, frame_buffer, on_device)

    def _flows(
        self, pairs: Sequence[tuple[int, int]], frame_buffer: Mapping[int, np.ndarray], on_device: OnDevice
    ) -> list[PairFlow]:
        """The flow of these pairs, which run together. Each frame goes to the device once, as uint8, and passes each
        encoder once. The CPU does its part outside the lock, so that a GPU does not wait for it."""
        firsts, seconds = zip(*pairs, strict=True)
        height, width = frame_buffer[firsts[0]].shape[:2]
        factor = upscale_factor(height, width)
        left, right, top, bottom = padding(height * factor, width * factor)
        arriving = sorted({*firsts, *seconds} - on_device.pixels.keys())
        upscaled = [torch.from_numpy(np.array(upscale(frame_buffer[i], factor), order="C")) for i in arriving]
        features, contexts = on_device.features, on_device.contexts
        encoders = (self.net.feature_encoder, features, firsts + seconds), (self.net.context_encoder, contexts, firsts)
        with NETWORK_LOCK:
            for i, frame in zip(arriving, upscaled, strict=True):
                on_device.pixels[i] = frame.to(self.device)
            for encoder, encoded, numbers in encoders:
                if new := sorted(set(numbers) - set(encoded)):
                    x = prepared(torch.stack([on_device.pixels[i] for i in new]))
                    encoded.update(zip(new, map(torch.clone, encoder(x)), strict=True))
            first_features = torch.stack([features[i] for i in firsts])
            second_features = torch.stack([features[i] for i in seconds])
            flows = self.flow(first_features, second_features, torch.stack([contexts[i] for i in firsts])).cpu()
        padded = flows.permute(0, 2, 3, 1).contiguous().numpy() / factor  # else OpenCV copies it for each use
        inner = padded[:, top : padded.shape[1] - bottom, left : padded.shape[2] - right]
        return [
            PairFlow(flow, padded_flow, j - i) for flow, padded_flow, (i, j) in zip(inner, padded, pairs, strict=True)
        ]

    def flow(self, features0: torch.Tensor, features1: torch.Tensor, contexts: torch.Tensor) -> torch.Tensor:
        """Flow (n, 2, H, W) in pixels from frame 0 to frame 1: torchvision's RAFT.forward after its encoders, upsampled
        only once.

        All inputs are (n, 256, H / 8, W / 8): the matching features of both frames, and the context of frame 0.
        """
        net = self.net
        net.corr_block.build_pyramid(features0, features1)
        hidden, context = contexts.split(net.update_block.hidden_state_size, dim=1)
        hidden, context = torch.tanh(hidden), torch.relu(context)
        fixed = [F.conv2d(context, gru.context, gru.bias, padding=gru.padding) for gru in self.grus]
        n, _, h, w = hidden.shape
        grid = make_coords_grid(n, h, w, device=str(hidden.device))
        x = grid
        for _ in range(ITERATIONS):
            with _cudnn_only_if(n * h * w < CUDNN_BATCH):  # each cell of each pair is a row of grid_sample's batch
                correlation = net.corr_block.index_pyramid(centroids_coords=x)
            motion = net.update_block.motion_encoder(x - grid, correlation)
            for gru, context_term in zip(self.grus, fixed, strict=True):
                hidden = gru.step(hidden, motion, context_term)
            x = x + net.update_block.flow_head(hidden)
        return upsample_flow(flow=x - grid, up_mask=net.mask_predictor(hidden))


@contextmanager
def _cudnn_only_if(fits: bool) -> Iterator[None]:
    """Without cuDNN, torch's own kernel interpolates in the same way."""
    was_enabled = torch.backends.cudnn.enabled
    torch.backends.cudnn.enabled = was_enabled and fits
    try:
        yield
    finally:
        torch.backends.cudnn.enabled = was_enabled


def batch_size(height: int, width: int, memory_factor: int = 1) -> int:
    """How many pairs of such frames fit into `memory_factor` times BATCH_BYTES."""
    factor = upscale_factor(height, width)
    cells = -(-height * factor // 8) * -(-width * factor // 8)
    return max(1, memory_factor * BATCH_BYTES // (cells * (CELL_BYTES + 4 * cells * 4 // 3)))


def prepared(frames: torch.Tensor) -> torch.Tensor:
    """Frames uint8 (n, H, W, 3) -> the network's input (n, 3, H', W'), on the same device: in [-1, 1], padded to a
    multiple of 8 by replication. Scaled by the same arithmetic as in RAFT, for equal rounding."""
    x = frames.permute(0, 3, 1, 2).float()
    x = 2 * (x / x.new_full((), 255)) - 1  # given a Python number, CUDA would multiply by its rounded reciprocal
    return F.pad(x, padding(*x.shape[2:]), mode="replicate")


def padding(height: int, width: int) -> tuple[int, int, int, int]:
    """Left, right, top and bottom padding to a multiple of 8, split as by RAFT's InputPadder."""
    across, down = -width % 8, -height % 8
    return across // 2, across - across // 2, down // 2, down - down // 2
