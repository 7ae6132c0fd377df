"""Version 0.6.0, docs/python.md and README: a network that predicts noise, another convention, and the teacher pans."""

import numpy as np
import torch
from torch import nn

import pdmd


class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.mix = nn.Linear(2, 2)

    def forward(self, x, t):
        return self.mix(x) + t[:, None] / 1000


short = {"generator_steps": 4, "batch": 2, "ema": 0, "probe_every": 0, "quiet": True}
conventions = {
    "noise": {"predicts": "epsilon", "betas": torch.linspace(1e-4, 0.02, 1000)},
    "reversed": {"forward": lambda net, x, t, cond: -net(x, 1 - t)},
}
for name, convention in conventions.items():
    student = pdmd.distill(
        pdmd.FlowModel(Net(), (2,), **convention), "phased", out=name, device=torch.device("cpu"), **short
    )
    assert student.latents([""], np.arange(3)).shape == (3, 2)

clips = pdmd.distill("pans", "sgts", out="pans-run", **short).generate(["a pan over dunes"], [0])
assert clips.shape == (1, 6, 64, 64, 3)
