"""`pans` with larger latents. Like a large model's samples, its clips are decided at high noise levels."""

from dataclasses import replace

from torch import Tensor, nn

from pdmd.domains.pans_world import teacher
from pdmd.domains.pans_world.decoder import decode
from pdmd.flow_model import FlowModel

#: With this time shift, the steps have the signal-to-noise ratios that they have on `pans` without a shift.
SCALE = 5.0


class Scaled(nn.Module):
    """The exact velocity for `scale` times the latents of `pans`."""

    def __init__(self, scale: float) -> None:
        super().__init__()
        self.net, self.scale = teacher.load().net, scale

    def forward(self, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        # Divided by the sum of its two weights, (1 - t) scale x0 + t eps is a noisy latent of `pans`.
        t = t.view(-1, 1, 1)
        total_weight = (1 - t) * self.scale + t
        pans_x, pans_t = x / total_weight, t / total_weight
        v = self.net(pans_x, pans_t.flatten(), cond)
        x0, eps = pans_x - pans_t * v, pans_x + (1 - pans_t) * v
        return eps - self.scale * x0


def scaled_pans(shift: float = 1.0, scale: float = SCALE) -> FlowModel:
    model = teacher.flow_model(Scaled(scale), "scaled")
    return replace(model, shift=shift, to_pixels=lambda latents: decode(latents / scale))
