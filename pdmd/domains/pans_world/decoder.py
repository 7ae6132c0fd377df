"""The decoder of the test world `pans`, from latents to pixels. It takes the place of a VAE, and has no learnt weights.

A latent has a row for each frame, with a bright spot where the camera points, and a last row that selects the scene.
The decoder looks up the scene's panorama, and shifts it to the spot's position in each frame.

Imperfect latents give imperfect pixels. A wide or faint spot blurs the frame, a second spot adds a ghost, and an
unclear code mixes several scenes.
"""

import torch
from torch import Tensor

from pdmd.domains.pans_world.scenery import SIZE, panoramas
from pdmd.domains.pans_world.world import FRAMES, SCENE_SIZES, spot

#: The inverse temperature of the softmax that turns a frame's row into weights of camera positions.
FOCUS = 2.0
#: The inverse temperature of the softmax that turns a factor's code into weights of the factor's values.
SCENE_FOCUS = 20.0
#: A scene with less weight than this is left out of the mix. It could not change a pixel, and its products would be
#: denormal numbers, with which a CPU calculates several times more slowly.
MIN_SCENE_WEIGHT = 1e-20


def decode(latents: Tensor) -> Tensor:
    """Return the clips (n, 3, FRAMES, SIZE, SIZE), from 0 to 1, of latents (n, FRAMES + 1, CELLS).

    A frame is a mix of all shifts of the panorama, weighted by the frame's row. This is a circular convolution, so it
    is calculated as a product of spectra.
    """
    latents = latents.float().cpu()
    scenes = _mixed_panoramas(latents[:, FRAMES])
    shifts = _shift_filters(latents[:, :FRAMES])
    # The camera turns one way, so the picture moves the other way. The conjugate reverses the shift.
    frames = torch.fft.irfft(torch.fft.rfft(scenes)[:, :, None] * shifts.conj()[:, None, :, None], SIZE)
    return frames.clamp(0, 1)


def _mixed_panoramas(codes: Tensor) -> Tensor:
    """Return the panoramas (n, 3, SIZE, SIZE) that the latents' last rows (n, CELLS) describe.

    Each panorama is a weighted mean of all scenes. A scene's weight is the product of its factors' weights.
    """
    scene_weights = codes.new_ones(len(codes), 1)
    for factor_code in codes.split(SCENE_SIZES, dim=1):
        value_weights = torch.softmax(SCENE_FOCUS * factor_code, dim=1)
        scene_weights = (scene_weights[:, :, None] * value_weights[:, None]).flatten(1)
    scene_weights[scene_weights < MIN_SCENE_WEIGHT] = 0
    return torch.tensordot(scene_weights, torch.from_numpy(panoramas()), dims=1)


def _shift_filters(rows: Tensor) -> Tensor:
    """Return the spectrum (n, FRAMES, SIZE // 2 + 1) of the filter that shifts the panorama in each frame.

    Even a perfect spot has a width, and would blur its frame. So the filter is sharpened just enough for a perfect spot
    to give a crisp frame. It never amplifies a frequency.
    """
    perfect_gains = _position_spectrum(spot(torch.tensor(0.0))).abs()
    sharpened = _position_spectrum(rows) / perfect_gains.clamp(min=0.02)
    return sharpened / sharpened.abs().clamp(min=1)


def _position_spectrum(rows: Tensor) -> Tensor:
    """Return the spectrum (..., SIZE // 2 + 1) of the weights that rows (..., CELLS) give to SIZE camera positions."""
    upsampled = torch.fft.irfft(torch.fft.rfft(rows), SIZE) * SIZE / rows.shape[-1]
    return torch.fft.rfft(torch.softmax(FOCUS * upsampled, dim=-1))
