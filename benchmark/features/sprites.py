"""Wraps the small encoder of the toy world `sprites`, whose clips show moving shapes, as a network of the benchmark.

For the samples of that world, this encoder takes the place of DINOv3 and LPIPS, in the metrics `sprites_similarity`,
`sprites_distance` and `frechet_sprites`. The network itself is in pdmd/sprites/frame_encoder.py. Its weights come with
the package, and torch is imported only when such a sample is measured.
"""

from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np

from pdmd.io.checksums import sha256
from pdmd.sprites import ENCODER, world

from .estimators import NETWORK_LOCK, Network, check_images

if TYPE_CHECKING:
    import torch

    from pdmd.sprites.frame_encoder import Encoder

EMBEDDED_FRAMES = 5  # frames of a clip that are embedded


class SpritesEncoder(Network):
    """The encoder, for 8-bit frames of the world's size."""

    def __init__(self, device: str = "cpu") -> None:
        self.path, self.digest, self.device = ENCODER, sha256(ENCODER), device

    @cached_property
    def net(self) -> Encoder:
        from pdmd.sprites import frame_encoder

        return frame_encoder.load(self.path).to(self.device)

    def label(self, height: int, width: int) -> str:
        return f"sprites encoder (weights {self.digest[:8]})"

    def provenance(self) -> dict[str, Any]:
        """Return what a result records about this network. Its name is stored under "network", and not under "name"."""
        record = self.record("pdmd.sprites.encoder")
        return {"network": record.pop("name"), **record}

    def _pixels(self, images: np.ndarray) -> torch.Tensor:
        """Return the network's input, float32 (n, 3, H, W) in [-1, 1]. Raises ValueError unless the images have the
        world's size."""
        height, width = check_images(images).shape[1:3]
        if (height, width) != (world.SIZE, world.SIZE):
            raise ValueError(f"the sprites encoder takes {world.SIZE}x{world.SIZE} images, these are {width}x{height}")
        import torch

        return torch.from_numpy(check_images(images)).to(self.device).permute(0, 3, 1, 2).float() / 127.5 - 1

    def embed(self, images: np.ndarray) -> np.ndarray:
        """Return embeddings of length 1, float32 (n, d), for images uint8 (n, H, W, 3)."""
        from torch.nn import functional as F

        with NETWORK_LOCK:
            return F.normalize(self.net(self._pixels(images)), dim=-1).cpu().numpy()

    def distances(self, images: np.ndarray) -> np.ndarray:
        """Return the perceptual distances between all images, uint8 (n, H, W, 3), as a symmetric float64 (n, n) with a
        zero diagonal."""
        with NETWORK_LOCK:
            return self.net.distances(self._pixels(images)).cpu().numpy()

    def clip(self, frames: np.ndarray) -> np.ndarray:
        """Return one vector, float32 (3 d,), for a clip or an image, uint8 (F, H, W, 3).

        Five evenly spaced frames each get d values: their embedding, and the amounts of noise, blur and blocks that the
        network reads from it. The three parts of the result say what the clip shows (the mean), where it goes (from the
        first frame to the last), and how it turns (the middle frame's offset from halfway). The last two parts are zero
        for an image.
        """
        from pdmd.sprites.frame_encoder import PLACES

        indices = np.linspace(0, len(frames) - 1, EMBEDDED_FRAMES).round().astype(int)
        distinct, inverse = np.unique(indices, return_inverse=True)  # a short clip repeats frames; each is encoded once
        with NETWORK_LOCK:
            embeddings = self.net(self._pixels(frames[distinct]))
            _, places_and_damages = self.net.read(embeddings)
            damages = places_and_damages[:, PLACES:]  # noise, blur and blocks, without the objects' position and size
        vectors = np.concatenate([embeddings.cpu().numpy(), damages.cpu().numpy()], axis=1)[inverse]
        first, middle, last = vectors[0], vectors[2], vectors[4]
        return np.concatenate([vectors.mean(0), last - first, middle - (first + last) / 2])
