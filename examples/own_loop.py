"""Phased DMD in a loop of your own, with a changed objective: the student also pays for the ink in its digits.

    python own_loop.py          # beside digits.py, whose teacher it distils

pdmd's trainer has no hook for losses. Its equations are plain functions, so a loop like this one takes their place.
"""

import copy
from dataclasses import replace

import torch
from digits import NO_LABEL, SHAPE, trained_net
from torch import Tensor, nn

from pdmd.draw import draw
from pdmd.flow import guide, renoise
from pdmd.loss import fake_loss, student_gradient, surrogate
from pdmd.plan import phased
from pdmd.rollout import rollout, simulate

PLAN = replace(phased(steps=4, shift=1.0), weight="normalised")
UPDATES_PER_PHASE, CRITIC_UPDATES, BATCH, GUIDANCE = 100, 4, 64, 1.5


def velocity(net: nn.Module, x: Tensor, t: Tensor, labels: Tensor) -> Tensor:
    return net(x, t, labels)


def ink(x0: Tensor) -> Tensor:
    """The mean pixel, from 0 to 1."""
    return (x0.clamp(-1, 1) / 2 + 0.5).mean()


def descend(optimizer: torch.optim.Optimizer, loss: Tensor) -> None:
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()


def distil(teacher: nn.Module, price_of_ink: float) -> list[nn.Module]:
    """The student's experts, one for each phase."""
    rng, experts = torch.Generator().manual_seed(0), []
    for phase in PLAN.phases:
        student, critic = copy.deepcopy(teacher), copy.deepcopy(teacher)
        experts.append(student)
        student_optimizer = torch.optim.Adam(student.parameters(), 5e-5, betas=(0.0, 0.999), fused=True)
        critic_optimizer = torch.optim.Adam(critic.parameters(), 4e-4, betas=(0.0, 0.999), fused=True)
        for turn in (["critic"] * CRITIC_UPDATES + ["student"]) * UPDATES_PER_PHASE:
            # The earlier experts lead to the phase's start, and the student goes on to its end. Then noise is added.
            labels = torch.randint(10, (BATCH,), generator=rng)
            z = torch.randn(BATCH, *SHAPE, generator=rng)
            batch = draw(PLAN, phase, simulate(velocity, experts, PLAN.before(phase), z, labels), labels, rng)
            with torch.set_grad_enabled(turn == "student"):
                sample = rollout(velocity, student, phase, batch.start, labels, batch.stop)
            t = batch.t
            x_t = renoise(sample.x_s.detach(), batch.eps, phase.end, t)

            if turn == "critic":
                losses = fake_loss(PLAN, phase, critic(x_t, t, labels), sample, batch.eps, x_t, t)
                descend(critic_optimizer, losses.mean())
                continue

            with torch.no_grad():
                unconditional = teacher(x_t, t, torch.full_like(labels, NO_LABEL))
                teacher_v = guide(teacher(x_t, t, labels), unconditional, GUIDANCE)
                gradient = student_gradient(PLAN, phase, sample, x_t, t, teacher_v, critic(x_t, t, labels))
            loss = surrogate(sample.x_s, gradient)
            # The change. The samples of an earlier phase are still noisy, and `sample.x0` carries no gradient.
            if phase.end == 0:
                loss = loss + price_of_ink * ink(sample.x_s)
            descend(student_optimizer, loss)
    return experts


def main() -> None:
    teacher = trained_net().eval()
    z, labels = torch.randn(1000, *SHAPE, generator=torch.Generator().manual_seed(1)), torch.arange(1000) % 10
    for price_of_ink in 0.0, 1.0:
        samples = simulate(velocity, distil(teacher, price_of_ink), PLAN.phases, z, labels)
        print(f"at a price of {price_of_ink:g}, the ink covers {ink(samples):.1%}")


if __name__ == "__main__":
    main()
