"""Smooth random pictures and clips that pan over them, as arrays or tensors."""

import cv2
import numpy as np
import torch

#: The source of a model whose camera pans over a wall of colours. Each seed has another wall.
PANNING_MODEL = """
import cv2
import numpy as np

def make(prompt, seed):
    tiles = np.random.default_rng(seed).integers(50, 205, (16, 24, 3), np.uint8)
    wall = cv2.resize(tiles, (192, 128), interpolation=cv2.INTER_CUBIC)
    return np.stack([wall[:, {speed} * frame :][:, :128] for frame in range(5)])

make.fps = 8
"""


def picture(seed: int) -> np.ndarray:
    coarse = np.random.default_rng(seed).integers(0, 256, (8, 9, 3), np.uint8)
    return cv2.resize(coarse, (72, 64), interpolation=cv2.INTER_CUBIC)


def pan(seed: int, frames: int = 4, speed: int = 2) -> np.ndarray:
    return np.stack([np.roll(picture(seed), speed * frame, axis=1) for frame in range(frames)])


def as_tensor(pixels: np.ndarray) -> torch.Tensor:
    """From 0 to 1, with the channels before height and width."""
    return torch.from_numpy(pixels).movedim(-1, -3) / 255
