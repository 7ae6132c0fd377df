"""Projected DMD (Wang et al., arXiv 2609.35768), as its authors' project page states it.

    pdmd train --teacher pans --method phased --trainer examples/projected_dmd.py:Projected --out runs/projected

The residual between the critic's x0 and the student's estimates the critic's error, so each sample's gradient loses
its component along that residual. The authors apply this to DMD, whose samples are clean. In an early phase of
Phased DMD, we use the student's last estimate of x0.
"""

from torch.nn.functional import normalize

from pdmd.flow import x0_from_velocity
from pdmd.trainer import Trainer


class Projected(Trainer):
    def student_gradient(self, phase, batch, sample, x_t, teacher_v, critic_v):
        gradient = super().student_gradient(phase, batch, sample, x_t, teacher_v, critic_v)
        residual = x0_from_velocity(x_t, critic_v, batch.t) - sample.x0
        direction = normalize(residual.flatten(1))
        length = (gradient.flatten(1) * direction).sum(1, keepdim=True)
        return gradient - (length * direction).view_as(gradient)
