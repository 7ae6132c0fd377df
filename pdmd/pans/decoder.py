"""The fixed decoder of `pans`. A frame shows a whole panorama, turned to where the camera points."""

from __future__ import annotations

import torch
from torch import Tensor

from pdmd.pans.scenery import SIZE, panoramas
from pdmd.pans.world import FRAMES, SCENE_SIZES, spot

#: A softmax with these factors turns a row of latents into weights of positions, and a code into weights of scenes.
FOCUS, SCENE_FOCUS = 2.0, 20.0
#: A scene with less weight than this is left out of the mix. It could not change a pixel, and its products would be
#: denormal numbers, with which a CPU calculates several times more slowly.
MIN_SCENE_WEIGHT = 1e-20


def _position_spectrum(rows: Tensor) -> Tensor:
    """The spectrum (..., SIZE // 2 + 1) of the weights that rows of latents give to each of SIZE positions."""
    fine = torch.fft.irfft(torch.fft.rfft(rows), SIZE) * SIZE / rows.shape[-1]
    return torch.fft.rfft(torch.softmax(FOCUS * fine, dim=-1))


def decode(latents: Tensor) -> Tensor:
    """The clips (n, 3, FRAMES, SIZE, SIZE) of latents, from 0 to 1.

    A frame is a mix of all shifts of the panorama, weighted by its row of latents. It is then sharpened just enough
    for a perfect spot to give a crisp frame. So a wide or faint spot blurs the frame, and a second spot adds a ghost.
    An unclear code mixes several scenes in the same way.
    """
    latents = latents.float().cpu()
    scene_weights = latents.new_ones(len(latents), 1)
    for code in latents[:, FRAMES].split(SCENE_SIZES, dim=1):
        scene_weights = (scene_weights[:, :, None] * torch.softmax(SCENE_FOCUS * code, dim=1)[:, None]).flatten(1)
    scene_weights[scene_weights < MIN_SCENE_WEIGHT] = 0
    scenes = torch.tensordot(scene_weights, torch.from_numpy(panoramas()), dims=1)
    perfect = _position_spectrum(spot(torch.tensor(0.0))).abs()
    shifts = _position_spectrum(latents[:, :FRAMES]) / perfect.clamp(min=0.02)
    shifts = shifts / shifts.abs().clamp(min=1)
    # The camera turns one way, so the picture moves the other way.
    frames = torch.fft.irfft(torch.fft.rfft(scenes)[:, :, None] * shifts.conj()[:, None, :, None], SIZE)
    return frames.clamp(0, 1)
