"""Clips in which a round subject moves at a known speed, while the camera pans, zooms or rotates."""

from dataclasses import dataclass
from functools import cache
from pathlib import Path

import cv2
import numpy as np

from pdmd.media import read_video, write_video

FILM = Path(__file__).parents[2] / "examples" / "base"
FPS = 16
#: The camera's moves, as fields of a Shot.
CAMERAS = {
    "pan": {"pan": 0.025},
    "diagonal pan": {"pan": 0.025, "bearing": 0.8},
    "zoom": {"zoom": 0.015},
    "rotation": {"rotation": 1.0},
}


@dataclass(frozen=True)
class Shot:
    """How a clip is made. Lengths are shares of the short side, and speeds are per frame.

    speed     the subject's speed, as a share of its usual speed
    radius    the subject's radius; 0 for no subject
    pan       how far the camera moves, in the direction `bearing`: in radians, with 0 to the right
    travel    how far it travels along a road, as a growth of the near ground; the distance grows a tenth as much
    zoom      by which share the picture grows
    rotation  by how many degrees it turns
    followed  whether the camera follows the subject, which then moves at its speed within the frame
    heading   the subject's direction in radians, with 0 to the right; by default another one in each scene
    turns     after how many frames the subject turns round, again and again; 0 for never
    blur      a standard deviation in pixels, as is `boil`, by which patches of the picture jump in each frame
    grain     a standard deviation in grey levels
    flicker   the largest share by which the brightness of a frame is off
    """

    speed: float = 1.0
    radius: float = 0.2
    pan: float = 0.0
    bearing: float = 0.0
    travel: float = 0.0
    zoom: float = 0.0
    rotation: float = 0.0
    followed: bool = False
    heading: float | None = None
    turns: int = 0
    blur: float = 0.0
    boil: float = 0.0
    grain: float = 0.0
    flicker: float = 0.0
    size: tuple[int, int] = (192, 128)
    frames: int = 6

    def clip(self, scene: int) -> np.ndarray:
        """Return the frames of one of many scenes, uint8 (F, H, W, 3)."""
        rng, (width, height) = np.random.default_rng(scene), self.size
        heading, usual_speed = rng.uniform(0, 2 * np.pi), rng.uniform(0.015, 0.025) * height
        heading = heading if self.heading is None else self.heading
        velocity = self.speed * usual_speed * np.array([np.cos(heading), np.sin(heading)])
        ground, skin = picture(scene, self.size), picture(scene + 3, self.size)
        disc = cv2.circle(np.zeros_like(ground), (width // 2, height // 2), round(self.radius * height), (1, 1, 1), -1)

        frames = []
        for time in np.arange(self.frames) - self.frames // 2:
            camera = cv2.getRotationMatrix2D((width / 2, height / 2), self.rotation * time, (1 + self.zoom) ** time)
            camera[:, 2] -= self.pan * height * time * np.array([np.cos(self.bearing), np.sin(self.bearing)])
            walk = np.eye(3)
            walk[:2, 2] = velocity * (abs(time % (2 * self.turns) - self.turns) if self.turns else time)
            subject = walk[:2] if self.followed else camera @ walk
            cover = cv2.warpAffine(disc, subject, self.size) if self.radius else 0
            frame = (1 - cover) * self._moved(self._approached(ground, time), camera) + cover * self._moved(
                skin, subject
            )
            frames.append(self._damaged(frame, rng))
        return np.stack(frames)

    def write(self, folder: Path, scenes: int) -> Path:
        folder.mkdir(parents=True)
        for scene in range(scenes):
            write_video(folder / f"scene{scene:02}.mp4", self.clip(scene), FPS)
        return folder

    def _moved(self, picture: np.ndarray, move: np.ndarray) -> np.ndarray:
        return cv2.warpAffine(picture, move, self.size, flags=cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)

    def _approached(self, ground: np.ndarray, time: int) -> np.ndarray:
        if not self.travel:
            return ground
        width, height = self.size
        y, x = np.indices((height, width), np.float32)
        nearness = 0.1 + np.clip((y / height - 0.6) / 0.3, 0, None)
        shrink = np.exp(-self.travel * nearness * time).astype(np.float32)
        x, y = width / 2 + (x - width / 2) * shrink, height / 2 + (y - height / 2) * shrink
        return cv2.remap(ground, x, y, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)

    def _damaged(self, frame: np.ndarray, rng: np.random.Generator) -> np.ndarray:
        if self.boil:
            jumps = cv2.resize(rng.normal(0, self.boil, (9, 14, 2)), self.size, interpolation=cv2.INTER_CUBIC)
            y, x = np.indices(frame.shape[:2])
            x, y = (x + jumps[..., 0]).astype(np.float32), (y + jumps[..., 1]).astype(np.float32)
            frame = cv2.remap(frame, x, y, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)
        if self.blur:
            frame = cv2.GaussianBlur(frame, (0, 0), self.blur)
        if self.grain:
            frame = frame + rng.normal(0, self.grain, (*frame.shape[:2], 1))
        frame = frame * (1 + self.flicker * rng.uniform(-1, 1))
        return frame.round().clip(0, 255).astype(np.uint8)


@cache
def picture(number: int, size: tuple[int, int]) -> np.ndarray:
    """Return a frame of the example clips at this size, float32 (H, W, 3)."""
    files = sorted(FILM.glob("*.mp4"))
    frame = read_video(files[number % len(files)]).frames[0]
    return cv2.resize(frame, size, interpolation=cv2.INTER_CUBIC).astype(np.float32)
