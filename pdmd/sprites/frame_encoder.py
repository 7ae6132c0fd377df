"""A small network that embeds a frame of the test world `sprites`.

Commit 6b742af has the program that trained it.

The network was trained so that one linear layer on the embedding, `heads`, predicts three things:

- the frame's "factors", which are the objects' count, size, colour and shape, and the background;
- where the objects stand, and how large they are;
- how much noise, blur and block artefacts the frame has.

So the embedding varies smoothly with all of these.
"""

from itertools import pairwise
from pathlib import Path

import torch
from safetensors.torch import load_file
from torch import Tensor, nn
from torch.nn import functional as F

from pdmd.io.checksums import check_sums
from pdmd.sprites import ENCODER, world

WEIGHTS = ENCODER  # the path of the trained network's file
ENCODER_SUMS = "encoder.sha256"  # the checksum file beside the weights
CHANNELS = (3, 16, 32, 64, 96)  # of the image and of each stage; each stage halves height and width
EMBEDDING = 32
#: The number of classes of each factor.
FACTOR_SIZES = [len(world.FACTORS[name]) for name in world.IMAGE_FACTORS]
#: The number of predicted values for position and size: the mean (x, y) and the spread (x, y) of the objects' centres,
#: and the radius.
PLACES = 5
#: The number of predicted values for damage: noise, blur and block artefacts.
DAMAGES = 3


class Encoder(nn.Module):
    """Maps frames, float32 (n, 3, 64, 64) in [-1, 1], to embeddings (n, EMBEDDING).

    The buffers `mean` and `scale` normalise the embeddings: over the world's renders, the embeddings have a mean of
    zero, and a variance of one when summed over dimensions. The buffer `weights` has a weight for each channel that
    `distances` compares: first the channels of the stages, and then the dimensions of the embedding.
    """

    mean: Tensor
    scale: Tensor
    weights: Tensor

    def __init__(self) -> None:
        super().__init__()
        self.stages = nn.ModuleList(nn.Conv2d(a, b, 3, stride=2, padding=1) for a, b in pairwise(CHANNELS))
        side = world.SIZE >> len(self.stages)
        self.embedding = nn.Linear(CHANNELS[-1] * side**2, EMBEDDING)
        self.heads = nn.Linear(EMBEDDING, sum(FACTOR_SIZES) + PLACES + DAMAGES)
        self.register_buffer("mean", torch.zeros(EMBEDDING))
        self.register_buffer("scale", torch.ones(()))
        self.register_buffer("weights", torch.ones(sum(CHANNELS[1:]) + EMBEDDING))

    def maps(self, x: Tensor) -> list[Tensor]:
        """Return the feature maps after each convolutional stage."""
        maps = []
        for stage in self.stages:
            x = F.silu(stage(x))
            maps.append(x)
        return maps

    def forward(self, x: Tensor) -> Tensor:
        return self.embed(self.maps(x)[-1])

    def embed(self, last: Tensor) -> Tensor:
        """Return the embeddings (n, EMBEDDING), given the feature maps of the last stage."""
        return (self.embedding(last.flatten(1)) - self.mean) / self.scale

    def layers(self, x: Tensor) -> list[Tensor]:
        """Return the features (n, channels, positions) of each stage and of the embedding, normalised over channels."""
        maps = self.maps(x)
        embedding = self.embed(maps[-1])[..., None]  # as a layer with one position
        return [F.normalize(features.flatten(2), dim=1) for features in (*maps, embedding)]

    def distances(self, x: Tensor) -> Tensor:
        """Return the distances between all pairs of frames, float64 (n, n).

        As in LPIPS, a distance is the weighted squared difference of the frames' `layers`, averaged over positions and
        summed over layers.
        """
        total = torch.zeros(len(x), len(x), dtype=torch.float64)  # on the CPU, because MPS has no float64
        layers = self.layers(x)
        weights_by_layer = self.weights.split([features.shape[1] for features in layers])
        for features, channel_weights in zip(layers, weights_by_layer, strict=True):
            positions = features.shape[2]
            # Scaled so that the squared Euclidean distance of two vectors is this layer's term.
            vectors = (features * channel_weights.sqrt()[:, None]).flatten(1).cpu().double() / positions**0.5
            total += torch.cdist(vectors, vectors, compute_mode="donot_use_mm_for_euclid_dist") ** 2
        return total

    def read(self, z: Tensor) -> tuple[list[Tensor], Tensor]:
        """Return what the linear layer predicts from the embeddings z.

        The first result has the logits (n, values) of each factor. The second result has the values for position and
        size, followed by the values for damage, (n, PLACES + DAMAGES).
        """
        out = self.heads(z * self.scale + self.mean)  # `heads` takes the embeddings before their normalisation
        *logits, rest = out.split([*FACTOR_SIZES, PLACES + DAMAGES], dim=1)
        return logits, rest


def load(path: Path = WEIGHTS) -> Encoder:
    """Return the encoder in a file, frozen and in float32. Raises UserError if the shipped file is damaged."""
    if path == WEIGHTS:
        check_sums(WEIGHTS.with_name(ENCODER_SUMS))
    with torch.device("meta"):
        net = Encoder()
    net.load_state_dict({name: tensor.float() for name, tensor in load_file(path).items()}, assign=True)
    return net.eval().requires_grad_(False)
