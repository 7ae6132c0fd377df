"""One training step of any method: fit F to the student's samples, then move the student towards the teacher.

T is the frozen teacher. F, the fake-score network, learns the velocity of the student's own distribution. Where F and T
disagree, the student moves.

Read with plan.py: what differs between methods is in the Phase and the Plan, never here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from itertools import pairwise

import numpy as np
import torch
from torch import Tensor, nn

from pdmd.flow import euler, renoise, shift_time, x0_from_velocity
from pdmd.loss import STRAIGHTEN, fake_gap, fake_loss, normaliser, path_loss, student_gradient, surrogate
from pdmd.plan import Phase, Plan
from pdmd.rollout import MEAN_VELOCITY, Rollout, along_line, draw_stop, jumps, rollout
from pdmd.teachers import Cond, Teacher

#: t stays this share of the interval away from both its ends, before the time shift.
T_MARGIN = 0.02
#: All noise levels.
EVERYWHERE = (0.0, 1.0)
#: Largest norm of a gradient that reaches an optimiser.
CLIP = 1.0


def nothing() -> None: ...


class NotFinite(ArithmeticError):  # noqa: N818 - says what a tensor is
    """A tensor, named in the message, holds a NaN or an infinity."""


def finite(name: str, x: Tensor) -> Tensor:
    """The tensor itself. Raises NotFinite with its name if it holds a NaN or an infinity."""
    if not (x.is_meta or bool(torch.isfinite(x).all())):
        raise NotFinite(name)
    return x


@dataclass(frozen=True)
class Batch:
    """What one batch draws: `start` (n, ...), where its rollouts begin; `cond`, a condition per sample; `stop`, the
    number of steps before a rollout jumps to the phase's end; noise levels `t` (n,) and noise `eps` (n, ...)."""

    start: Tensor
    cond: Cond
    stop: int
    t: Tensor
    eps: Tensor

    def __len__(self) -> int:
        return len(self.start)

    def __getitem__(self, rows: slice) -> Batch:
        return replace(self, start=self.start[rows], cond=self.cond[rows], t=self.t[rows], eps=self.eps[rows])

    def parts(self, count: int) -> Iterator[tuple[Batch, float]]:
        """The batch in at most `count` parts of nearly equal size, each with its share of the samples."""
        for rows in torch.arange(len(self)).chunk(count):
            yield self[int(rows[0]) : int(rows[-1]) + 1], len(rows) / len(self)


def random_stream(*key: int) -> torch.Generator:
    """The random stream of a key such as (seed, phase, step), so that a resumed run draws what it would have drawn."""
    return torch.Generator().manual_seed(int(np.random.SeedSequence(key).generate_state(1, np.uint64)[0] >> 1))


def draw_t(
    plan: Plan, phase: Phase, like: Tensor, rng: torch.Generator, between: tuple[float, float] = EVERYWHERE
) -> Tensor:
    """Noise levels (n,) for samples (n, ...): shifted uniform ones, given that they lie in the phase's interval, and
    `between` these two."""
    u = torch.rand(len(like), generator=rng, device=rng.device).to(like.device)
    low, high = (float(shift_time(t, 1 / plan.t_shift)) for t in (phase.low, phase.high))  # before the shift
    first, last = (
        (((shift_time(t, 1 / plan.t_shift) - low) / (high - low) - T_MARGIN) / (1 - 2 * T_MARGIN)).clamp(0, 1)
        for t in between
    )
    u = first + (last - first) * u
    return shift_time(low + (high - low) * (T_MARGIN + (1 - 2 * T_MARGIN) * u), plan.t_shift)


def draw_noise(like: Tensor, rng: torch.Generator) -> Tensor:
    """Standard normal noise in the shape of `like`, on its device."""
    return torch.randn(like.shape, generator=rng, device=rng.device).to(like.device)


def draw(
    plan: Plan,
    phase: Phase,
    start: Tensor,
    cond: Cond,
    rng: torch.Generator,
    between: tuple[float, float] = EVERYWHERE,
) -> Batch:
    """A batch from these starts: all its randomness, however many parts it is computed in. Its t lie `between` two
    noise levels."""
    return Batch(start, cond, draw_stop(phase, rng), draw_t(plan, phase, start, rng, between), draw_noise(start, rng))


@dataclass(frozen=True)
class Trainee:
    """A network in training and its optimiser. Losses are multiplied by `loss_scale`: the number of processes that
    share the tokens of a sample, since each has the gradient of its own tokens only."""

    net: nn.Module
    optimizer: torch.optim.Optimizer
    loss_scale: int = 1

    def descend(self, losses: Iterable[Tensor], name: str, unit: bool = False) -> Tensor:
        """One optimiser step down the sum of the losses. Each loss is back-propagated before the next is computed. With
        `unit` a gradient that is too short to be clipped is scaled up to that length.

        Returns the gradient's norm before clipping. Raises NotFinite if the gradient (checked before the step) or the
        weights (checked after it) are not finite. In the second case the state must not be saved.
        """
        self.optimizer.zero_grad(set_to_none=True)
        for loss in losses:
            (self.loss_scale * loss).backward()
        weights = [p for group in self.optimizer.param_groups for p in group["params"]]
        norm = finite(f"{name}_gradient", _whole(torch.nn.utils.clip_grad_norm_(weights, CLIP)))
        if unit and not norm.is_meta and 0 < norm < CLIP:
            torch._foreach_mul_([p.grad for p in weights if p.grad is not None], CLIP / float(norm))
        self.optimizer.step()
        finite(f"{name}_weights", _whole(torch.nn.utils.get_total_norm(weights)))
        return norm


def _whole(norm: Tensor) -> Tensor:
    """A norm over weights that may be shared out among processes."""
    return norm.full_tensor() if hasattr(norm, "full_tensor") else norm


@dataclass(frozen=True)
class Networks:
    """The three networks of a step: the teacher T, the student's expert in training, and F, if the plan has one.

    A teacher with several experts answers in a step by one of them, which `level` names: a noise level of its own.
    """

    teacher: Teacher
    expert: Trainee
    fake: Trainee | None
    level: float | None = None

    def groups(self, batch: Batch, parts: int, levels: Sequence[float] = ()) -> list[list[tuple[Batch, float]]]:
        """The batch in parts, grouped by what goes through one network before the next: each part by itself, or all
        together if the teacher's network for `level`, or for one of `levels`, has to come from the CPU and the
        student's has to make room."""
        everything, asked = list(batch.parts(parts)), levels if self.level is None else (self.level,)
        return [everything] if any(map(self.teacher.waits, asked)) else [[part] for part in everything]

    def fake_velocity(self, x_t: Tensor, t: Tensor, cond: Cond) -> Tensor:
        """F's velocity (n, ...). Only for plans that have an F."""
        assert self.fake
        return self.teacher.velocity(self.fake.net, x_t, t, cond)

    def answering(self) -> AbstractContextManager[None]:
        """Inside, the teacher's network for `level` stays on the device."""
        return nullcontext() if self.level is None else self.teacher.hold_at(self.level)


def fake_sample(nets: Networks, plan: Plan, phase: Phase, batch: Batch) -> Rollout:
    """Fresh samples of the student for F to learn from, without gradient."""
    stop = phase.steps if plan.fake_samples == "finished" else batch.stop
    with torch.no_grad():
        return rollout(nets.teacher.velocity, nets.expert.net, phase, batch.start, batch.cond, stop)


def fake_error(nets: Networks, plan: Plan, phase: Phase, batch: Batch, sample: Rollout | None = None) -> Tensor:
    """F's loss on fresh samples of the student, a scalar."""
    return fake_errors(nets, plan, phase, batch, sample or fake_sample(nets, plan, phase, batch))[0]


def fake_errors(nets: Networks, plan: Plan, phase: Phase, batch: Batch, sample: Rollout) -> tuple[Tensor, Tensor]:
    """F's loss on these samples, a scalar: renoise them to x_t, compare with the target. Beside it `fake_gap`, without
    gradient."""
    x_t, t = renoise(finite("sample", sample.x_s), batch.eps, phase.end, batch.t), batch.t
    v = nets.fake_velocity(x_t, t, batch.cond)
    loss = fake_loss(plan, phase, v, sample, batch.eps, x_t, t).mean()
    return finite("fake_loss", loss), fake_gap(phase, v.detach(), sample, x_t, t).mean()


def errors_of_parts(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int, before_part: Callable[[], None] = nothing
) -> Iterator[tuple[Tensor, Tensor]]:
    """`fake_errors` of each part of a batch, times its share of the samples: the sums are those of the whole batch."""
    for group in nets.groups(batch, parts):
        samples = []
        for part, _ in group:
            before_part()
            samples.append(fake_sample(nets, plan, phase, part))
        with nets.answering():
            for (part, share), sample in zip(group, samples, strict=True):
                loss, gap = fake_errors(nets, plan, phase, part, sample)
                yield share * loss, share * gap


def fit_fake(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: Callable[[], None] = nothing
) -> Tensor:
    """One update of F towards the student's distribution; returns `fake_gap`.

    The batch is computed in `parts`. `before_part` is called before each one and may raise to stop.
    """
    return _descend_fake(nets, errors_of_parts(nets, plan, phase, batch, parts, before_part))


def fit_fake_again(
    nets: Networks,
    plan: Plan,
    phase: Phase,
    samples: Sequence[tuple[Batch, float, Rollout]],
    before_part: Callable[[], None] = nothing,
) -> Tensor:
    """One update of F on the `samples` of the student's last update; returns `fake_gap`."""

    def errors() -> Iterator[tuple[Tensor, Tensor]]:
        with nets.answering():
            for part, share, sample in samples:
                before_part()
                loss, gap = fake_errors(nets, plan, phase, part, sample)
                yield share * loss, share * gap

    return _descend_fake(nets, errors())


def _descend_fake(nets: Networks, errors: Iterable[tuple[Tensor, Tensor]]) -> Tensor:
    gaps = []

    def losses() -> Iterator[Tensor]:
        for loss, gap in errors:
            gaps.append(gap)
            yield loss

    assert nets.fake
    nets.fake.descend(losses(), "fake")
    return torch.stack(gaps).sum()


@dataclass(frozen=True)
class Update:
    """What an update of the student reports, since its surrogate loss says nothing: the mean square of the gradient at
    the samples, the gradient's norm at the weights, and the normaliser of x0 (n,). Without F, `gradient` is the mean
    squared error of the student's velocities, and there is no normaliser."""

    gradient: Tensor
    norm: Tensor
    normaliser: Tensor | None
    samples: Sequence[tuple[Batch, float, Rollout]] = ()


def update_student(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: Callable[[], None] = nothing
) -> Update:
    """One update of the student down the gradient of the reverse KL between its renoised samples and the teacher's; if
    the plan has no F, see `follow_teacher`.

    Rolls out with gradient where the phase says so, renoises, and compares the guided teacher with F. With `each_step`
    every step is to lead at once to where the finished sample should go. Without the pull to the finished sample, early
    steps leave everything open, and the last ones cannot settle it well. `parts` and `before_part` are those of
    `fit_fake`.
    """
    if not plan.has_fake:
        return follow_teacher(nets, plan, phase, batch, parts, before_part)
    velocity, expert, gradients, normalisers = nets.teacher.velocity, nets.expert.net, [], []
    used = []

    def sampled(part: Batch) -> Rollout:
        return rollout(velocity, expert, phase, part.start, part.cond, part.stop)

    def with_gradient(part: Batch, sample: Rollout) -> Iterable[Tensor]:
        """The samples; if they carry no gradient, their last step is made again, or with `each_step` all steps."""
        if sample.x_s.requires_grad:
            return [sample.x_s]
        return [sampled(part).x_s] if phase.full_graph else jumps(velocity, expert, phase, sample, part.cond)

    def compare(part: Batch, sample: Rollout) -> Tensor:
        """The gradient at the samples."""
        x_t = renoise(finite("sample", sample.x_s), part.eps, phase.end, part.t)
        real = finite("teacher", nets.teacher.guided(x_t, part.t, part.cond))
        fake = nets.fake_velocity(x_t, part.t, part.cond)
        gradients.append(finite("gradient", student_gradient(plan, phase, sample, x_t, part.t, real, fake)))
        normalisers.append(normaliser(sample, x0_from_velocity(x_t, real, part.t)))
        return gradients[-1]

    def losses() -> Iterator[Tensor]:
        for group in nets.groups(batch, parts):
            samples = []
            for part, _ in group:
                before_part()
                with torch.set_grad_enabled(len(group) == 1):  # several graphs would fill the memory
                    samples.append(sampled(part))
            with torch.no_grad(), nets.answering():
                compared = [compare(part, sample) for (part, _), sample in zip(group, samples, strict=True)]
            for (part, share), sample, gradient in zip(group, samples, compared, strict=True):
                used.append((part, share, sample.detached()))
                for x in with_gradient(part, sample):
                    yield share * surrogate(x, gradient + STRAIGHTEN * (x - sample.x_s).detach())

    norm = nets.expert.descend(losses(), "student")
    return Update(torch.cat(gradients).pow(2).mean(), norm, torch.cat(normalisers), used)


mean_velocity = along_line  # its name in version 0.3.0


def follow_teacher(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: Callable[[], None] = nothing
) -> Update:
    """An update for each step of a student without F: its velocity learns the teacher's mean velocity along that step.
    Then the sample moves on, without gradient, and the next step learns there.

    `parts` and `before_part` are those of `fit_fake`.
    """
    velocity, expert, errors, norms = nets.teacher.velocity, nets.expert.net, [], []
    groups, target_of = nets.groups(batch, parts, phase.times), MEAN_VELOCITY[plan.along]
    samples = [[part.start for part, _ in group] for group in groups]

    def losses(t: float, s: float) -> Iterator[Tensor]:
        """Those of the step from noise level t to s. Moves the samples on."""
        for group, xs in zip(groups, samples, strict=True):
            before_part()
            at = [x.new_full((len(x),), t) for x in xs]
            with torch.set_grad_enabled(len(group) == 1):  # several graphs would fill the memory
                vs = [velocity(expert, x, u, part.cond) for x, u, (part, _) in zip(xs, at, group, strict=True)]
            with torch.no_grad():
                targets = [
                    finite("teacher", target_of(nets.teacher, x, v, part.cond, t, s, plan.points))
                    for x, v, (part, _) in zip(xs, vs, group, strict=True)
                ]
            for i, (part, share) in enumerate(group):
                v = vs[i] if vs[i].requires_grad else velocity(expert, xs[i], at[i], part.cond)
                loss = share * path_loss(v, targets[i])
                errors.append(2 * loss.detach() / phase.steps)
                xs[i] = euler(xs[i], vs[i].detach(), t, s)
                yield loss

    for t, s in pairwise(phase.times):
        norms.append(nets.expert.descend(losses(t, s), "student", plan.unit_gradients))
    return Update(torch.stack(errors).sum(), torch.stack(norms).max(), None)
