"""Changes to a clip: visible artefacts such as few-step students show, and harmless changes that only look different
from the base."""

from collections.abc import Callable

import cv2
import numpy as np

from tests.support.moving_photographs import boiling

Change = Callable[[np.ndarray, np.random.Generator], np.ndarray]  # of frames, uint8 (T, H, W, 3)


def levels(pixels: np.ndarray) -> np.ndarray:
    return pixels.clip(0, 255).round().astype(np.uint8)


def each(change: Callable[[np.ndarray], np.ndarray]) -> Change:
    """A change of every frame by itself, in float32."""
    return lambda f, rng: np.stack([levels(change(frame.astype(np.float32))) for frame in f])


def growing(change: Callable[[np.ndarray, float], np.ndarray]) -> Change:
    """A change that grows from 0 in the first frame to 1 in the last."""
    return lambda f, rng: np.stack(
        [levels(change(frame.astype(np.float32), t)) for frame, t in zip(f, np.linspace(0, 1, len(f)), strict=True)]
    )


def saturated(frame: np.ndarray, by: float) -> np.ndarray:
    grey = frame @ np.array([[0.299], [0.587], [0.114]], np.float32)
    return grey + by * (frame - grey)


def contrasted(frame: np.ndarray, by: float) -> np.ndarray:
    return (frame - 110) * by + 110


def smoothed(frame: np.ndarray) -> np.ndarray:
    """Smooth surfaces and hard edges."""
    for _ in range(3):
        frame = cv2.bilateralFilter(frame, 9, 30, 5)
    return frame


def sharpened(frame: np.ndarray, by: float = 2) -> np.ndarray:
    return frame + by * (frame - cv2.GaussianBlur(frame, (0, 0), 1.5))


def tiled(f: np.ndarray, rng: np.random.Generator) -> np.ndarray:
    """The cells of a latent, each a little lighter or darker."""
    height, width = f.shape[1:3]
    cells = rng.normal(0, 5, (height // 16 + 1, width // 16 + 1)).repeat(16, 0).repeat(16, 1)
    return levels(f + cells[:height, :width, None])


def seamed(frame: np.ndarray) -> np.ndarray:
    """Two halves that were decoded by themselves."""
    frame[:, frame.shape[1] // 2 :] = frame[:, frame.shape[1] // 2 :] * 1.12 + 6
    return frame


def enlarged(frame: np.ndarray, across: float, down: float, right: float = 0, below: float = 0) -> np.ndarray:
    """The middle of a frame, enlarged, and moved to the `right` and `below` by these shares of its height."""
    height, width = frame.shape[:2]
    shift = (1 - across) * width / 2 + right * height, ((1 - down) / 2 + below) * height
    matrix = np.array([[across, 0, shift[0]], [0, down, shift[1]]])
    return cv2.warpAffine(frame, matrix, (width, height), flags=cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)


def photographed(move: Callable[[float], tuple[float, ...]]) -> Change:
    """The camera moves over a photograph: `move` has the arguments of `enlarged` for the seconds that have passed."""
    return lambda f, rng: np.stack([levels(enlarged(f[0].astype(np.float32), *move(t / 16))) for t in range(len(f))])


def shaken(f: np.ndarray, rng: np.random.Generator) -> np.ndarray:
    return np.stack([enlarged(frame, 1.02, 1.02, *rng.normal(0, 0.004, 2)) for frame in f])


def halved(frame: np.ndarray) -> np.ndarray:
    """Half of the size, enlarged again."""
    height, width = frame.shape[:2]
    return cv2.resize(cv2.resize(frame, (width // 2, height // 2), interpolation=cv2.INTER_AREA), (width, height))


def titled(frame: np.ndarray) -> np.ndarray:
    height, width = frame.shape[:2]
    place = width // 4, height * 9 // 10
    return cv2.putText(frame, "I did not see it coming.", place, cv2.FONT_HERSHEY_DUPLEX, width / 830, (255,) * 3)


#: Students by name: what `pdmd compare` should say of them, and how they are made.
WITH_ARTEFACT: dict[str, tuple[str, Change]] = {
    "twice the saturation": ("garish", each(lambda p: saturated(p, 2))),
    "burnt colours": ("garish", each(lambda p: contrasted(saturated(p, 1.8), 1.5))),
    "colours burn towards the end": ("garish", growing(lambda p, t: contrasted(saturated(p, 1 + t), 1 + 0.6 * t))),
    "crushed contrast": ("harsh", each(lambda p: (p - 115) * 1.9 + 105)),
    "hazy": ("hazy", each(lambda p: p * 0.55 + 75)),
    "too dark": ("dim", each(lambda p: p * 0.3)),
    "green tint": ("tinted", each(lambda p: p * np.float32([0.85, 1.1, 0.75]))),
    "half of the colour": ("pale", each(lambda p: saturated(p, 0.45))),
    "drifts to orange": ("drifting", growing(lambda p, t: p * np.array([1 + 0.25 * t, 1, 1 - 0.45 * t], np.float32))),
    "plastic skin": ("plastic", each(smoothed)),
    "halos": ("sharpened", each(sharpened)),
    "blocks of 16 pixels": ("blocky", tiled),
    "seam between tiles": ("seamed", each(seamed)),
    "forward, then backward": ("again", lambda f, rng: np.concatenate([f[: len(f) // 2 + 1], f[: len(f) // 2][::-1]])),
    "first half twice": ("again", lambda f, rng: f[np.arange(len(f)) % (len(f) // 2 + 1)]),
    "pure noise": ("static", lambda f, rng: rng.integers(0, 256, f.shape, np.uint8)),
    "blur": ("soft", each(lambda p: cv2.GaussianBlur(p, (0, 0), len(p) / 190))),
    "upscaled from half the size": ("soft", each(halved)),
    "film grain": ("noisy", lambda f, rng: levels(f + rng.normal(0, 10, f.shape[:3])[..., None])),
    "first frame for the whole clip": ("still", lambda f, rng: f[np.arange(len(f)) * 0]),
    "stops halfway": ("halted", lambda f, rng: f[np.minimum(np.arange(len(f)), len(f) // 2)]),
    "starts late": ("still_start", lambda f, rng: f[np.maximum(0, np.arange(len(f)) - len(f) // 3)]),
    "half the speed, each frame twice": ("jerky", lambda f, rng: f[np.arange(len(f)) // 2]),
    "nearly frozen, slow zoom": ("dead", photographed(lambda t: (1 + 0.013 * t,) * 2)),
    "camera slides over a still picture": ("dead", photographed(lambda t: (1.1, 1.1, 0.05 * (t - 0.9)))),
    "camera pushes into a still picture": ("dead", photographed(lambda t: (1.21**t,) * 2)),
    "shake": ("unsteady", shaken),
    "boiling texture": ("unsteady", lambda f, rng: boiling(f, rng, f.shape[1] / 480)),
    "boiling still picture": ("unsteady", lambda f, rng: boiling(f[np.arange(len(f)) * 0], rng, f.shape[1] / 480)),
    "flicker": ("flicker", lambda f, rng: levels(f * (1 + rng.normal(0, 0.06, len(f)))[:, None, None, None])),
}
#: Students that have no artefact compared with their base.
SOUND: dict[str, Change] = {
    "the same": lambda f, rng: f,
    "a third more saturation": each(lambda p: saturated(p, 1.33)),
    "warm light": each(lambda p: p * np.float32([1.08, 1, 0.82])),
    "a quarter more contrast": each(lambda p: contrasted(p, 1.25)),
    "light that warms": growing(lambda p, t: p * np.array([1 + 0.1 * t, 1, 1 - 0.2 * t], np.float32)),
    "a moment of rest at the start": lambda f, rng: f[np.maximum(0, np.arange(len(f)) - len(f) // 6)],
    "mirrored": lambda f, rng: f[:, :, ::-1],
    "reversed in time": lambda f, rng: f[::-1],
    "subtitles": lambda f, rng: np.stack([titled(frame.copy()) for frame in f]),
    "black borders": each(lambda p: cv2.copyMakeBorder(p[30:-30], 30, 30, 0, 0, cv2.BORDER_CONSTANT)),
}
#: Bases that are worse than their students.
BASES: dict[str, Change] = {
    "0.6 of the saturation": each(lambda p: saturated(p, 0.6)),
    "garish base": each(lambda p: saturated(p, 2)),
    "hazy base": each(lambda p: p * 0.55 + 75),
    "blurred base": each(lambda p: cv2.GaussianBlur(p, (0, 0), 1.5)),
    "mildly sharpened base": each(lambda p: sharpened(p, 0.6)),
}
