"""The exact optical flow of a scene of the built-in world."""

import numpy as np

from pdmd.sprites.world import Scene, coverage


def masks(scene: Scene) -> np.ndarray:
    """The share of each pixel that each object covers in each frame, float32 (FRAMES, objects, SIZE, SIZE)."""
    shape = str(scene.factors["shape"])
    frames = []
    for centres in scene.track:
        frames.append([coverage(shape, centre, scene.radius) for centre in centres])
    return np.stack(frames)


def true_flow(scene: Scene) -> np.ndarray:
    """Optical flow from each frame to the next, float32 (FRAMES - 1, SIZE, SIZE, 2), in pixels: the object's
    displacement where an object covers the pixel in the earlier frame, 0 elsewhere."""
    cover = masks(scene)[:-1] > 0.5
    step = np.diff(scene.track, axis=0)
    return (cover[..., None] * step[:, :, None, None, :]).sum(1).astype(np.float32)
