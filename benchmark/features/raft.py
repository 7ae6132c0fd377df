"""Estimates optical flow with RAFT-large (Teed and Deng, ECCV 2020), as VBench runs it, on torchvision's network.

RAFT encodes both frames of a pair into features, and the first frame also into a context, at one cell for each 8 x 8
pixels. Recurrent units then refine the flow in 20 iterations.

VBench's `raft-things.pth` and torchvision's `raft_large` with C_T_V1 weights are the same network from the same
training, on FlyingChairs and FlyingThings3D, so both files are accepted. Small frames are upscaled first, and their
flow is divided by the same factor. The input is in [-1, 1], and is padded by replication to a multiple of 8.

This file has its own forward pass, for five savings that change the result only by rounding:

- Each frame passes each encoder once, however many pairs it belongs to.
- Several pairs run together.
- The context is the same in every iteration, so its part in the recurrent units is computed once (`Gru`).
- The correlations are looked up without a transfer from the CPU (`Correlations`).
- The mask head runs only after the last iteration.

On a GPU the convolutions run in float16, which rounds to 10 bits as its float32 convolutions do by default. Positions
and flows are always float32. reports/speed/gpus.md has the error on real clips.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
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
from .weights_file import WeightsFile, check, read, weights_errors
from .weights_sources import SOURCES

ITERATIONS = 20
CONTEXT = 128  # channels of the context; the context encoder's other channels are the first hidden state
BATCH_BYTES = 2**30  # target for the pairs that run together; a single pair may need more
GPU_BATCH_FACTOR = 4  # a GPU is fast only with larger batches
CELL_BYTES = 40_000  # of activations per pair and 8 x 8 cell, without the correlation volumes; measured
LEVELS, RADIUS = 4, 4  # of the pyramid of correlations, and of the window that is read at each level
RAFT_THINGS_SHA256 = "fcfa4125d6418f4de95d84aec20a3c5f4e205101715a79f193243c186ac9a7e1"


class Raft(Network):
    """The estimator behind the metrics `optical_flow` and `dynamic_degree`."""

    suffix = ""
    guesses_on_blank_frames = True  # it reports motion even where there is nothing to see

    def __init__(self, weights: Path, device: str = "cpu") -> None:
        file, self.training = load_weights(weights)
        self.path, self.digest, self.device = file.path, file.sha256, device
        with torch.device("meta"):  # no random numbers are drawn
            net = raft_large(weights=None)
        net.load_state_dict(file.tensors, assign=True)
        self.dtype = torch.float16 if device.startswith("cuda") else torch.float32
        self.net = net.to(device, self.dtype, memory_format=torch.channels_last).eval().requires_grad_(False)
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
        """Yield the flow between consecutive frames, and between every `interval`-th frame.

        For example, five frames with an interval of 2 give the pairs (0, 1), (0, 2), (1, 2), (2, 3), (2, 4), (3, 4), in
        this order. The frames are streamed: each is kept only until its last pair has run.

        The pairs run in batches of about BATCH_BYTES. A caller that may stop early can limit the pairs in a batch with
        `max_batch`; 0 sets no limit.
        """
        frame_buffer: dict[int, np.ndarray] = {}
        on_device = OnDevice()
        pending: list[tuple[int, int]] = []  # the pairs that wait for a full batch, as the numbers of their frames
        for number, frame in enumerate(frames):
            frame_buffer[number] = frame
            if number == 0:
                pairs_per_batch = self._pairs_per_batch(frame, max_batch)
                continue
            pending += _pairs_ending_at(number, interval)
            while len(pending) >= pairs_per_batch:
                yield from self._flows(pending[:pairs_per_batch], frame_buffer, on_device)
                pending = pending[pairs_per_batch:]
                for unneeded in frame_buffer.keys() - _needed_frames(pending, number, interval):
                    del frame_buffer[unneeded]
                    on_device.drop(unneeded)
        if pending:
            yield from self._flows(pending, frame_buffer, on_device)

    def _pairs_per_batch(self, frame: np.ndarray, max_batch: int) -> int:
        height, width = frame.shape[:2]
        memory_factor = GPU_BATCH_FACTOR if self.device.startswith("cuda") else 1
        fitting = batch_size(height, width, memory_factor)
        return min(fitting, max_batch) if max_batch else fitting

    def _flows(
        self, pairs: Sequence[tuple[int, int]], frame_buffer: Mapping[int, np.ndarray], on_device: OnDevice
    ) -> list[PairFlow]:
        """Return the flow of one batch of pairs, which are given by the numbers of their frames.

        Each frame goes to the device once, as uint8. Several threads call this, and take turns on the device by
        NETWORK_LOCK. Upscaling and waiting for the result happen outside the lock, so that a GPU has the next batch
        by the time that it has finished this one.
        """
        firsts, seconds = zip(*pairs, strict=True)
        height, width = frame_buffer[firsts[0]].shape[:2]
        factor = upscale_factor(height, width)
        arriving = sorted({*firsts, *seconds} - on_device.pixels.keys())
        upscaled = [torch.from_numpy(np.array(upscale(frame_buffer[i], factor), order="C")) for i in arriving]

        with NETWORK_LOCK:
            for i, frame in zip(arriving, upscaled, strict=True):
                on_device.pixels[i] = frame.to(self.device)
            self._encode_once(self.net.feature_encoder, firsts + seconds, on_device.pixels, on_device.features)
            self._encode_once(self.net.context_encoder, firsts, on_device.pixels, on_device.contexts)
            first_features = torch.stack([on_device.features[i] for i in firsts])
            second_features = torch.stack([on_device.features[i] for i in seconds])
            first_contexts = torch.stack([on_device.contexts[i] for i in firsts])
            flows = self.flow(first_features, second_features, first_contexts)
            flows = flows.permute(0, 2, 3, 1).contiguous() / factor  # contiguous, or OpenCV would copy it for each use

        # Each flow is returned twice: cropped to the frame (`inner`), and with the network's padding.
        padded = flows.cpu().numpy()
        left, right, top, bottom = padding(height * factor, width * factor)
        inner = padded[:, top : padded.shape[1] - bottom, left : padded.shape[2] - right]
        return [
            PairFlow(flow, padded_flow, stride=second - first)
            for flow, padded_flow, (first, second) in zip(inner, padded, pairs, strict=True)
        ]

    def _encode_once(
        self,
        encoder: torch.nn.Module,
        numbers: Iterable[int],
        pixels: Mapping[int, torch.Tensor],
        encoded: dict[int, torch.Tensor],
    ) -> None:
        """Add the encoder's output to `encoded`, for those frames with these `numbers` that it does not have yet."""
        missing = sorted(set(numbers) - set(encoded))
        if not missing:
            return
        outputs = encoder(self._as_input(prepared(torch.stack([pixels[number] for number in missing]))))
        for number, output in zip(missing, outputs, strict=True):
            encoded[number] = output.clone()  # a view would keep the whole batch in memory

    def _as_input(self, x: torch.Tensor) -> torch.Tensor:
        """Return x (n, C, H, W) in the dtype and the layout of the network's convolutions."""
        return x.to(self.dtype, memory_format=torch.channels_last)

    def flow(self, features0: torch.Tensor, features1: torch.Tensor, contexts: torch.Tensor) -> torch.Tensor:
        """Return the flow (n, 2, H, W) from frame 0 to frame 1, in pixels.

        This is torchvision's RAFT.forward after its encoders, but only the last iteration is upsampled. All inputs are
        (n, 256, H / 8, W / 8): the features of both frames, and the context of frame 0.
        """
        correlations = Correlations.between(features0, features1)
        hidden, context = self._as_input(contexts).split(self.net.update_block.hidden_state_size, dim=1)
        hidden, context = torch.tanh(hidden), torch.relu(context)
        context_terms = [F.conv2d(context, gru.context, gru.bias, padding=gru.padding) for gru in self.grus]
        n, _, h, w = hidden.shape
        grid = make_coords_grid(n, h, w, device=str(hidden.device)).contiguous(memory_format=torch.channels_last)
        x = grid.clone()  # where each cell is estimated to end up, so that the flow is x - grid
        for _ in range(ITERATIONS):
            x, hidden = self.refine(x, hidden, grid, correlations, context_terms)
        mask = self.net.mask_predictor(hidden)
        return upsample_flow(flow=(x - grid).contiguous(), up_mask=mask.float().contiguous())

    def refine(
        self,
        x: torch.Tensor,
        hidden: torch.Tensor,
        grid: torch.Tensor,
        correlations: Correlations,
        context_terms: Sequence[torch.Tensor],
    ) -> tuple[torch.Tensor, torch.Tensor]:
        """Return the positions x (n, 2, h, w) and the hidden state after one more iteration."""
        block = self.net.update_block
        motion = block.motion_encoder(self._as_input(x - grid), correlations.around(x, self.dtype))
        for gru, context_term in zip(self.grus, context_terms, strict=True):
            hidden = gru.step(hidden, motion, context_term)
        return x + block.flow_head(hidden), hidden


@dataclass(frozen=True)
class Correlations:
    """How well each cell of a pair's first frame matches each cell of its second frame, as in torchvision's CorrBlock.

    Each list has an entry for each level of the pyramid, which halves the second frame's resolution.

    volumes  the correlations, float32 (n h w, 1, h', w')
    scales   the factors (2,) that turn a position in cells into a position in the volume, which spans 2 units
    windows  the offsets (9, 9, 2) that lead from there to the points that are read, in the range from -1 to 1
    """

    volumes: list[torch.Tensor]
    scales: list[torch.Tensor]
    windows: list[torch.Tensor]

    @staticmethod
    def between(features0: torch.Tensor, features1: torch.Tensor) -> Correlations:
        """Correlate the features (n, C, h, w) of the first frames with those of the second frames."""
        cells = features0.flatten(2).mT / math.sqrt(features0.shape[1])
        steps = torch.arange(-RADIUS, RADIUS + 1, dtype=torch.float32, device=cells.device)
        window = torch.stack(torch.meshgrid(steps, steps, indexing="ij"), dim=-1)
        volumes, scales, windows = [], [], []
        for level in range(LEVELS):
            if level:  # pooling the features gives the same as pooling the volume, which is far larger
                features1 = F.avg_pool2d(features1, 2)
            height, width = features1.shape[2:]
            volumes.append((cells @ features1.flatten(2)).float().view(-1, 1, height, width))
            spacing = torch.stack([window.new_full((), 2 / (side - 1)) for side in (width, height)])
            scales.append(spacing / 2**level)
            windows.append(spacing * window - 1)
        return Correlations(volumes, scales, windows)

    def around(self, x: torch.Tensor, dtype: torch.dtype) -> torch.Tensor:
        """Return the correlations (n, 324, h, w) in the window around each cell's position x (n, 2, h, w)."""
        n, _, h, w = x.shape
        centres = x.permute(0, 2, 3, 1).reshape(-1, 1, 1, 2)
        levels = []
        for volume, scale, window in zip(self.volumes, self.scales, self.windows, strict=True):
            # This is F.grid_sample, bilinear and with zeros outside. That function would call cuDNN, which refuses a
            # batch of 65,536 cells (pytorch/pytorch#88380).
            values = torch.grid_sampler_2d(volume, torch.addcmul(window, centres, scale), 0, 0, True)
            levels.append(values.view(n, h, w, -1).to(dtype))
        return torch.cat(levels, dim=-1).permute(0, 3, 1, 2)


@dataclass(frozen=True)
class OnDevice:
    """What the device holds of a clip's frames, by their numbers: the upscaled `pixels`, uint8 (H, W, 3), and the
    outputs of the two encoders."""

    pixels: dict[int, torch.Tensor] = field(default_factory=dict)
    features: dict[int, torch.Tensor] = field(default_factory=dict)
    contexts: dict[int, torch.Tensor] = field(default_factory=dict)

    def drop(self, number: int) -> None:
        for tensors in self.pixels, self.features, self.contexts:
            tensors.pop(number, None)


@dataclass(frozen=True)
class Gru:
    """The weights of torchvision's ConvGRU, split so that the context's part can be computed once for all iterations.

    A ConvGRU has three gates z, r and q. Each is a convolution over the channels [hidden state, context, motion]. A
    convolution is a sum over its input channels, so the context's channels can be convolved apart and added later.

    context, bias  the weights for the context's channels, and the bias, of all three gates
    zr             the weights of the gates z and r for the other channels: the hidden state and the motion features
    q              the weights of the gate q for those other channels
    """

    context: torch.Tensor
    bias: torch.Tensor
    zr: torch.Tensor
    q: torch.Tensor
    padding: tuple[int, int]

    @staticmethod
    def of(gru: ConvGRU) -> Gru:
        """Split the weights of one of torchvision's recurrent units."""
        convs = gru.convz, gru.convr, gru.convq
        weight = torch.cat([conv.weight for conv in convs])
        bias = torch.cat([conv.bias for conv in convs])
        c = len(convs[0].weight)  # channels of the hidden state; the input is [hidden state, context, motion]
        without_context = torch.cat([weight[:, :c], weight[:, c + CONTEXT :]], dim=1)
        return Gru(
            context=weight[:, c : c + CONTEXT].contiguous(memory_format=torch.channels_last),
            bias=bias,
            zr=without_context[: 2 * c].contiguous(memory_format=torch.channels_last),
            q=without_context[2 * c :].contiguous(memory_format=torch.channels_last),
            padding=convs[0].padding,
        )

    def step(self, h: torch.Tensor, motion: torch.Tensor, context_term: torch.Tensor) -> torch.Tensor:
        """Return the next hidden state. This is ConvGRU.forward(h, [context, motion]), summed in another order.

        `h` is the hidden state, with c channels. `context_term` has 3 c channels, and is what the context adds to the
        three gates in every iteration.
        """
        c = h.shape[1]
        gates = F.conv2d(torch.cat([h, motion], dim=1), self.zr, padding=self.padding) + context_term[:, : 2 * c]
        z, r = torch.sigmoid(gates).chunk(2, dim=1)
        q = F.conv2d(torch.cat([r * h, motion], dim=1), self.q, padding=self.padding) + context_term[:, 2 * c :]
        return torch.lerp(h, torch.tanh(q), z)


def _residual_layer_name(match: re.Match[str]) -> str:
    """Return torchvision's name for a convolution or a norm of a residual block. It keeps both in one Sequential."""
    block, kind, number = match.groups()
    position = 0 if kind == "conv" else 1
    return f"{block}.convnormrelu{number}.{position}."


#: RAFT's own module names -> torchvision's, applied in this order.
_RENAMES = (
    (r"^module\.", ""),
    (r"^fnet\.", "feature_encoder."),
    (r"^cnet\.", "context_encoder."),
    (r"(encoder\.layer\d\.\d)\.(conv|norm)([12])\.", _residual_layer_name),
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
    """Return the weights under torchvision's names, and the name of their training: "C_T_V1" or "unrecognised".

    torchvision publishes RAFT-large from several trainings, on different data, and the file's checksum tells which one
    it is. A file with an unknown checksum is accepted as "unrecognised".
    Raises UserError if the file is not RAFT-large, is damaged, or is known to be from another training.
    """
    weights = read(path, "raft")
    training = _training_of(weights.sha256)
    if training not in ("C_T_V1", "unrecognised"):
        advice = f"use {SOURCES['raft'].accepted}"
        raise UserError(f"RAFT-large weights: {weights.path} is from another training ({training}); {advice}")

    tensors = weights.tensors
    has_raft_names = any(name.removeprefix("module.").startswith("fnet.") for name in tensors)
    if has_raft_names:
        tensors = from_raft_names(tensors)
    with torch.device("meta"):
        expected = raft_large(weights=None).state_dict()
    counters = {name: torch.zeros((), dtype=torch.int64) for name in expected if name.endswith("num_batches_tracked")}
    tensors = counters | tensors  # old files lack the batch counters
    with weights_errors("raft", weights.path):
        check(tensors, expected)
    converted = {name: tensor.to(expected[name].dtype) for name, tensor in tensors.items()}
    return replace(weights, tensors=converted), training


def _training_of(sha256: str) -> str:
    """Return torchvision's name for the training of the weights with this checksum, or "unrecognised"."""
    if sha256 == RAFT_THINGS_SHA256:
        return "C_T_V1"
    trainings = {}
    for published in Raft_Large_Weights:  # the name of each file ends in the start of its sha256
        hash_start = re.sub(r".*-([0-9a-f]{8})\.pth$", r"\1", published.url)
        trainings[hash_start] = published.name
    return trainings.get(sha256[:8], "unrecognised")


def _pairs_ending_at(number: int, interval: int) -> list[tuple[int, int]]:
    """Return the pairs whose later frame has this number: [(2, 4), (3, 4)] for frame 4 and an interval of 2."""
    pairs = {(number - 1, number)}
    if number % interval == 0:
        pairs.add((number - interval, number))
    return sorted(pairs)


def _needed_frames(pending: Iterable[tuple[int, int]], latest: int, interval: int) -> set[int]:
    """Return the numbers of the frames in the `pending` pairs, and of the frames at which future pairs will start."""
    needed = {latest, latest // interval * interval}
    for pair in pending:
        needed.update(pair)
    return needed


def batch_size(height: int, width: int, memory_factor: int = 1) -> int:
    """Return how many pairs of frames of this size fit into `memory_factor` times BATCH_BYTES, and at least 1."""
    factor = upscale_factor(height, width)
    cells = math.ceil(height * factor / 8) * math.ceil(width * factor / 8)
    # Each cell has a float32 correlation with every cell. The pyramid's coarser levels add a third.
    correlation_bytes = 4 * cells * 4 // 3
    pair_bytes = cells * (CELL_BYTES + correlation_bytes)
    return max(1, memory_factor * BATCH_BYTES // pair_bytes)


def prepared(frames: torch.Tensor) -> torch.Tensor:
    """Turn frames, uint8 (n, H, W, 3), into the network's input (n, 3, H', W'), on the same device.

    The input is in [-1, 1], and is padded to a multiple of 8 by replication. It is scaled by the same arithmetic as in
    RAFT's own code, so that it is rounded alike.
    """
    x = frames.permute(0, 3, 1, 2).float()
    x = 2 * (x / x.new_full((), 255)) - 1  # given a Python number, CUDA would multiply by its rounded reciprocal
    return F.pad(x, padding(*x.shape[2:]), mode="replicate")


def padding(height: int, width: int) -> tuple[int, int, int, int]:
    """Return the left, right, top and bottom padding to a multiple of 8, split as by RAFT's InputPadder."""
    across, down = -width % 8, -height % 8
    return across // 2, across - across // 2, down // 2, down - down // 2
