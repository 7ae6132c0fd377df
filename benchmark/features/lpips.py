"""Computes LPIPS 0.1 (Zhang et al., CVPR 2018) between all pairs of some images, with the `lpips` package's modules.

LPIPS has two parts. The trunk is AlexNet or VGG-16, and extracts features. The linear heads weight the differences of
those features. The heads come with the package, but the trunk's ImageNet weights do not, so weights.py finds them.

The package compares two images at a time, and runs the trunk on both: 56 passes for the 28 pairs of eight images. Here
the trunk runs once for each image, and the pairs are formed from its features. That gives the same numbers from eight
passes.
"""

import pickletools
import warnings
from collections.abc import Mapping
from importlib.metadata import version
from pathlib import Path
from typing import Any, BinaryIO

import lpips
import numpy as np
import torch

from .estimators import NETWORK_LOCK, Network, check_images
from .weights_file import check, read, weights_errors
from .weights_sources import RELEASED_TRUNKS

VERSION = "0.1"
TRUNKS = {"alex": "AlexNet", "vgg": "VGG-16"}
#: The layers after the convolutions, which LPIPS does not use, under torchvision's name and under timm's two names.
CLASSIFIER = "classifier.", "pre_logits.", "head."
MIN_IMAGE_SIDE = 32  # pixels; AlexNet's last layers are empty for a shorter side


class Lpips(Network):
    """The network behind the metric `lpips`. The weights decide whether its trunk is AlexNet or VGG-16."""

    def __init__(self, trunk_weights: Path, device: str = "cpu") -> None:
        weights = read(trunk_weights, "lpips_trunk")
        self.path, self.digest, self.device = weights.path, weights.sha256, device
        first_kernel = weights.tensors.get("features.0.weight")  # 3 x 3 in VGG-16, and 11 x 11 in AlexNet
        self.trunk = "vgg" if first_kernel is not None and first_kernel.shape[-1] == 3 else "alex"
        with weights_errors("lpips_trunk", weights.path):
            net = load_network(self.trunk, weights.tensors)
        self.net = net.to(device)

    def label(self, height: int, width: int) -> str:
        """Return how images of this size are measured, such as "LPIPS 0.1, AlexNet (ImageNet), at 512x512"."""
        trunk = "ImageNet" if self._has_released_weights() else f"weights {self.digest[:8]}"
        return f"LPIPS {VERSION}, {TRUNKS[self.trunk]} ({trunk}), at {width}x{height}"

    def provenance(self) -> dict[str, Any]:
        record = self.record("lpips", package=version("lpips"), version=VERSION, trunk=self.trunk)
        record["trunk_weights"] = record.pop("weights")
        return record

    def takes(self, frame: np.ndarray) -> bool:
        return min(frame.shape[:2]) >= MIN_IMAGE_SIDE

    def try_on(self, frames: np.ndarray) -> None:
        if self.takes(frames[0]):
            self.distances(frames)

    def _has_released_weights(self) -> bool:
        """Return whether the trunk's file has the hash of torchvision's published ImageNet weights."""
        return RELEASED_TRUNKS.get(self.digest[:8]) == self.trunk

    @torch.no_grad()
    def distances(self, images: np.ndarray) -> np.ndarray:
        """Return LPIPS between all images, uint8 (n, H, W, 3), as a symmetric float64 (n, n) with a zero diagonal.

        Images are scaled to [-1, 1], and never resized. In each layer, the features y are normalised to length 1 over
        the channels. A pair's score in that layer is the mean over space of head((y_i - y_j)^2), and the layers' scores
        are summed.

        Raises ValueError for a side under MIN_IMAGE_SIDE. It also raises ValueError for anything but uint8, since
        images in [0, 1] would silently score three to five times too low.
        """
        images = check_images(images)
        height, width = images.shape[1:3]
        if min(height, width) < MIN_IMAGE_SIDE:
            raise ValueError(f"LPIPS needs at least {MIN_IMAGE_SIDE} pixels a side, the images are {width}x{height}")
        with NETWORK_LOCK:
            x = torch.from_numpy(images).to(self.device).permute(0, 3, 1, 2).float() / 127.5 - 1
            total = torch.zeros(len(x), len(x), dtype=torch.float64)  # on the CPU, because MPS has no float64
            h = self.net.scaling_layer(x)
            for k, head in enumerate(self.net.lins, start=1):
                layer = getattr(self.net.net, f"slice{k}")
                h = torch.cat([layer(image) for image in h.split(1)])  # one image at a time, to save memory
                y = lpips.normalize_tensor(h)
                for i in range(len(y) - 1):  # image i against all later images
                    scores = head((y[i] - y[i + 1 :]) ** 2).mean((1, 2, 3)).cpu().double()
                    total[i, i + 1 :] += scores
                    total[i + 1 :, i] += scores
            return total.numpy()


def read_heads(file: Path) -> dict[str, torch.Tensor]:
    """Return the package's linear heads by name, each float32 (1, channels, 1, 1).

    Their file has torch's legacy format, which torch 2.16 refuses under `weights_only`. So it is parsed here, and
    nothing is unpickled. The file consists of five pickles, followed by the tensors' storages.
    """
    heads = {}
    with file.open("rb") as stream:
        for _ in range(3):  # the format's header
            _strings_of_next_pickle(stream)

        # The state dict gives each tensor's name, and the key of its storage, which is a number.
        strings = _strings_of_next_pickle(stream)
        keys = [string for string in strings if string.isdigit()]
        names = [string for string in strings if string.endswith(".weight")]
        name_by_key = dict(zip(keys, names, strict=True))

        # The last pickle lists the keys in the order of the storages. Each storage is its length, then its values.
        for key in _strings_of_next_pickle(stream):
            length = int.from_bytes(stream.read(8), "little")
            values = bytearray(stream.read(4 * length))
            heads[name_by_key[key]] = torch.frombuffer(values, dtype=torch.float32).reshape(1, -1, 1, 1)
    return heads


def _strings_of_next_pickle(stream: BinaryIO) -> list[str]:
    """Read one pickle from a stream without running it, and return the strings in it."""
    return [value for _, value, _ in pickletools.genops(stream) if isinstance(value, str)]


def load_network(trunk: str, tensors: Mapping[str, torch.Tensor]) -> lpips.LPIPS:
    """Return the package's network with its own heads, and with the `tensors` of torchvision's or timm's file in its
    trunk.

    `trunk` is a key of TRUNKS. This draws no random numbers and downloads nothing. Raises ValueError if the tensors
    belong to another network.
    """
    with warnings.catch_warnings(), torch.device("meta"):
        warnings.simplefilter("ignore")  # the package calls torchvision in an old way
        net = lpips.LPIPS(net=trunk, version=VERSION, pretrained=False, pnet_rand=True, verbose=False)
    # The network has no weights yet. The heads' file fills only the heads, hence `strict=False`.
    heads_file = Path(lpips.__file__).parent / "weights" / f"v{VERSION}" / f"{trunk}.pth"
    net.load_state_dict(read_heads(heads_file), strict=False, assign=True)
    _load_trunk(net.net, tensors)
    return net.eval().requires_grad_(False)


def _load_trunk(trunk: torch.nn.Module, tensors: Mapping[str, torch.Tensor]) -> None:
    """Load a file's convolutions into the package's trunk. Raises ValueError if they do not fit."""
    expected = trunk.state_dict()
    convolutions = {name: tensor for name, tensor in tensors.items() if not name.startswith(CLASSIFIER)}
    check(convolutions, {_name_in_file(name): tensor for name, tensor in expected.items()})
    trunk.load_state_dict({name: convolutions[_name_in_file(name)].float() for name in expected}, assign=True)


def _name_in_file(name_in_package: str) -> str:
    """Return torchvision's name for a tensor of the package's trunk: "slice1.0.bias" gives "features.0.bias"."""
    _, layer_and_parameter = name_in_package.split(".", 1)
    return f"features.{layer_and_parameter}"
