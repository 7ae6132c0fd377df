"""Clips whose motion is known: an oval part of one photograph moves over another. Artefacts can add flow to them."""

from collections.abc import Sequence
from pathlib import Path

import cv2
import numpy as np

from pdmd.media import write_video

FPS, FRAMES = 8, 9
SIZE = (128, 128)  # height and width in pixels
DRAW_NOISE = 0.45  # SD of log speed over samples of one prompt


def moving(photo: np.ndarray, zoom: float, speed: float, rng: np.random.Generator, border: int) -> np.ndarray:
    """A photograph that shifts, grows and turns steadily: uint8 (FRAMES, *SIZE, channels). At `zoom` 1 its short side
    is the frame's; its points move by roughly `speed` short sides a second."""
    scale, centre = zoom * min(SIZE) / min(photo.shape[:2]), np.array(photo.shape[1::-1]) / 2
    shift, growth, turn = rng.dirichlet([2, 1, 1]) * speed / FPS
    start, angle = rng.uniform(0.4, 0.6, 2) * SIZE[::-1], rng.uniform(0, 2 * np.pi)
    way = shift * min(SIZE) * np.array([np.cos(angle), np.sin(angle)])
    frames = []
    for i in range(FRAMES):
        matrix = cv2.getRotationMatrix2D((0, 0), np.degrees(i * turn), scale * np.exp(i * growth))
        matrix[:, 2] = start + i * way - matrix[:, :2] @ centre
        frames.append(cv2.warpAffine(photo, matrix, SIZE[::-1], flags=cv2.INTER_AREA, borderMode=border))
    return np.stack(frames)


def clip(photos: Sequence[np.ndarray], prompt: int, draw: int, speed: float = 1) -> np.ndarray:
    """A sample of a prompt: an oval part of one photograph moves over another, which in half of the prompts moves too.
    `speed` multiplies all motion. Another `draw` has other photographs, directions and speeds."""
    of_prompt, rng = np.random.default_rng(prompt), np.random.default_rng([prompt, draw])
    speed *= float(np.exp(of_prompt.normal(-1.7, 0.7) + DRAW_NOISE * rng.normal()))
    ground, thing = (photos[i] for i in rng.permutation(len(photos))[:2])
    height, width = thing.shape[:2]
    oval = cv2.ellipse(np.zeros((height, width), np.uint8), ((width / 2, height / 2), (width, height), 0), 255, -1)
    below = moving(ground, 2, speed / 2 * (of_prompt.random() < 0.5), rng, cv2.BORDER_REFLECT)
    above = moving(np.dstack([thing, oval]), 0.6, speed, rng, cv2.BORDER_CONSTANT)
    share = above[..., 3:] / np.float32(255)
    return (below * (1 - share) + above[..., :3] * share).round().astype(np.uint8)


def boiling(frames: np.ndarray, rng: np.random.Generator, pixels: float) -> np.ndarray:
    """Every part of the picture jumps about, by `pixels` on average and other parts in other directions."""
    height, width = frames.shape[1:3]
    y, x = np.mgrid[:height, :width].astype(np.float32)
    boiled = []
    for frame in frames:
        jump = cv2.resize(rng.normal(size=(height // 12, width // 12, 2)).astype(np.float32), (width, height))
        jump *= pixels / np.linalg.norm(jump, axis=-1).mean()
        boiled.append(
            cv2.remap(frame, x + jump[..., 0], y + jump[..., 1], cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)
        )
    return np.stack(boiled)


def write_clips(photos: Sequence[np.ndarray], folder: Path, draw: int = 0, boils: bool = False) -> Path:
    """Write a student's clips of twelve prompts. One that boils has 60 % of the motion."""
    for prompt in range(12):
        frames = clip(photos, prompt, draw, 0.6 if boils else 1)
        frames = boiling(frames, np.random.default_rng([prompt, 2]), 0.5) if boils else frames
        write_video(folder / f"{prompt}.mp4", frames, FPS)
    return folder
