"""The probe: fixed prompts and noise, on which a run looks at its student again and again.

The probe is 4 prompts x 4 seeds. The student runs the phases that are trained so far, and the guided teacher finishes
the samples. The teacher's own figures on the same prompts and seeds are the reference. In the last phase the student's
samples are cheap, so it is also asked for 32 other prompts, to see whether it follows them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby, pairwise

import numpy as np
import torch
from torch import Tensor

from pdmd.distributed import processes
from pdmd.distributed.processes import RowSplit
from pdmd.domains import domain_of
from pdmd.flow import renoise
from pdmd.io.progress import Bars, no_bars
from pdmd.plan import Phase, Plan
from pdmd.rollout import simulate
from pdmd.sample import guided_flow, noise
from pdmd.teachers import UNCONDITIONAL, Cond, Prompts, Teacher, expert_at
from pdmd.training.state import State
from pdmd.training.validation_metrics import ValidationMetrics, colour_and_contrast

PROMPTS, SEEDS = 4, 4
#: Further prompts with one sample each, of which the teacher makes none.
MORE_PROMPTS = 32
#: Frames of each clip in a preview.
SHOWN = 5
#: So many numbers of latents are decoded at a time: one clip of 81 frames of 480 x 832.
DECODED = 2**21
#: About how many steps the guided teacher takes to finish a sample.
FINISH_STEPS = 10
#: After this many updates of a stage the run warns if the student would make less than LEAST_WAY at this speed. Its
#: samples would then hardly differ from what the teacher makes in as few steps without guidance.
FIRST_LOOK, LEAST_WAY = 10, 0.1
#: The noise level at which the teacher is asked whether a sample shows its prompt.
FOLLOWING_AT = 0.6
#: Guidance that changes less than this (a norm) asks for nothing: its weight is 1.
LEAST_CHANGE = 1e-3


class ValidationSet:
    """Fixed prompts and noise; `reference` has the teacher's figures, which are measured unless they are known."""

    def __init__(
        self,
        teacher: Teacher,
        prompts: Prompts,
        split: RowSplit,
        reference: ValidationMetrics | None = None,
        bars: Bars = no_bars,
    ) -> None:
        """`bars` shows how far the teacher's own samples are: for a large model they take hours."""
        self.teacher, self.split = teacher, split
        #: The samples of each prompt. Without prompts, all samples form one group.
        self.seeds = PROMPTS * SEEDS if teacher.domain == UNCONDITIONAL else SEEDS
        # Prompts of medium length state some factors and leave others open.
        texts = prompts.texts
        middle = sorted(len(text.split()) for text in texts)[len(texts) // 2]
        by_length = sorted(dict.fromkeys(texts), key=lambda text: (abs(len(text.split()) - middle), text))
        self.prompts = prompts[[texts.index(text) for text in by_length[:PROMPTS] for _ in range(self.seeds)]]
        self.z = noise(teacher, [i % self.seeds for i in range(len(self.prompts))], teacher.frames)
        self.cond = teacher.encode(self.prompts.texts, self.prompts.images).to(teacher.device)
        others = by_length[PROMPTS:]
        #: Prompts of all lengths that the probe's samples do not show.
        self.more_texts = others[:: max(1, len(others) // MORE_PROMPTS)][:MORE_PROMPTS]
        self.reference = reference or self._teacher_figures(bars)

    def _teacher_figures(self, bars: Bars) -> ValidationMetrics:
        return self.measure(self._guided(self.z, self.teacher.grid(self.teacher.steps), bars))

    def _guided(self, x: Tensor, grid: tuple[float, ...], bars: Bars = no_bars) -> Tensor:
        """The samples (n, ...) that the guided teacher makes of x. All go through one of its networks before the next,
        which may have to come from the CPU."""
        own = groupby(pairwise(grid), key=lambda step: expert_at(step[0], self.teacher.bounds))
        parts = [list(steps) for _, steps in own]
        updates = bars("the teacher's own samples", [len(steps) for steps in parts])
        for steps, update in zip(parts, updates, strict=True):
            levels = steps[0][0], *(s for _, s in steps)
            flow = partial(guided_flow, self.teacher, grid=levels, progress=lambda *_: self.split.before_part())
            with self.teacher.hold_at(steps[0][0]):
                x = self.split.sample(flow, x, self.cond, update)
        return x

    @torch.no_grad()
    def sample(self, plan: Plan, state: State, stage: int) -> Tensor:
        """The student's latents for the probe (n, ...)."""
        done = plan.phases if plan.interleaved else plan.phases[: stage + 1]
        x = self.run(done, state)
        if done[-1].end > 0:
            left = [t for t in self.teacher.grid(4 * FINISH_STEPS) if t < done[-1].end]
            grid = (done[-1].end, *left[:: max(1, len(left) // FINISH_STEPS)], 0.0)
            x = self._guided(x, tuple(dict.fromkeys(grid)))
        return x

    @torch.no_grad()
    def run(self, phases: Sequence[Phase], state: State) -> Tensor:
        """The probe's noise after these phases of the student (n, ...)."""
        return self._run(phases, state, self.z, self.cond)

    def _run(self, phases: Sequence[Phase], state: State, x: Tensor, cond: Cond) -> Tensor:
        for phase in phases:
            with self.teacher.hold(state.experts[phase.expert]):
                x = self.split.sample(partial(simulate, self.teacher.velocity, state.experts, (phase,)), x, cond)
        return x

    def measure(self, x: Tensor, show: Callable[[np.ndarray], object] | None = None) -> ValidationMetrics:
        """Figures from the probe's latents (n, ...). `show` gets up to SHOWN frames of each clip.

        Only the first process decodes. All go on with its figures: the last digits of two GPUs may differ.
        """
        following = self.following(x)
        if processes.rank() == 0:
            return processes.broadcast(replace(self._measure(x, show), following=following))
        for _ in self._parts(x):
            pass  # only asks, with the first process, whether to stop
        return processes.broadcast(None)

    @property
    def can_judge_prompts(self) -> bool:
        """False if there is only one prompt, and if clips start from an image, which says more than the prompt."""
        return bool(self.teacher.experts) and not self.teacher.first_frames and len(self.z) > self.seeds

    def following(self, x: Tensor) -> float | None:
        """How well the probe's latents x (n, ...) follow their prompts, judged by the teacher itself.

        The teacher denoises each sample twice, told its own prompt and told another one. This is how much smaller its
        squared error is with the right prompt, relative to the squared difference of both answers: 1 for samples of
        the teacher without guidance, more with guidance, and 0 for samples that ignore their prompts.
        """
        if not self.can_judge_prompts:
            return None
        gain, difference = self._prompt_gain(x, self.cond, self.seeds)
        return gain / max(difference, LEAST_CHANGE**2)

    @torch.no_grad()
    def wide_following(self, x: Tensor, plan: Plan, state: State) -> float | None:
        """`following` of a finished student, over its latents x for the probe and its samples of `more_texts`."""
        if not self.can_judge_prompts or len(self.more_texts) < 2:
            return self.following(x)
        gain, difference = self._prompt_gain(x, self.cond, self.seeds)
        for seeds in torch.arange(len(self.more_texts)).tensor_split(-(-len(self.more_texts) // len(x))):
            cond = self.teacher.encode([self.more_texts[i] for i in seeds]).to(self.teacher.device)
            z = noise(self.teacher, (SEEDS + 1 + seeds).tolist(), self.teacher.frames)
            more_gain, more_difference = self._prompt_gain(self._run(plan.phases, state, z, cond), cond, 1)
            gain, difference = gain + more_gain, difference + more_difference
        return gain / max(difference, LEAST_CHANGE**2)

    @torch.no_grad()
    def _prompt_gain(self, x: Tensor, cond: Cond, per_prompt: int) -> tuple[float, float]:
        """The numerator and the denominator of `following`, for latents with `per_prompt` samples of each prompt."""
        teacher = self.teacher
        net = teacher.experts[expert_at(FOLLOWING_AT, teacher.bounds)]
        eps = torch.randn(x.shape, generator=torch.Generator().manual_seed(SEEDS)).to(x.device)  # not a probe's seed
        x_t = renoise(x, eps, 0.0, FOLLOWING_AT)

        def velocity(rows: Tensor, cond: Cond) -> Tensor:
            return teacher.velocity(net, rows, rows.new_full((len(rows),), FOLLOWING_AT), cond)

        with teacher.hold(net):
            told_own = self.split.sample(velocity, x_t, cond)
            told_other = self.split.sample(velocity, x_t, cond[torch.arange(len(x)).roll(per_prompt)])
        gain = (told_other - (eps - x)).pow(2).sum() - (told_own - (eps - x)).pow(2).sum()
        return float(gain), float((told_own - told_other).pow(2).sum())

    def _measure(self, x: Tensor, show: Callable[[np.ndarray], object] | None) -> ValidationMetrics:
        looks, shares, shown = [], [], []
        reader = domain_of(self.teacher.domain).reader
        for text, clip in zip(self.prompts.texts, self._decoded(x), strict=True):
            looks.append(colour_and_contrast(clip[None]))
            if reader:
                shares.append(reader.fidelity(reader.stated(text), reader.read(clip)))
            shown.append(clip[np.linspace(0, len(clip) - 1, min(SHOWN, len(clip))).round().astype(int)])
        if show:
            rows = PROMPTS if self.teacher.domain == UNCONDITIONAL else len(shown)
            show(np.stack(shown).reshape(rows, -1, *shown[0].shape[1:]))
        groups = x.flatten(1).view(-1, self.seeds, x[0].numel())
        pairs = torch.stack([torch.pdist(g) for g in groups]) / x[0].numel() ** 0.5
        motion = float(x.diff(dim=2).pow(2).mean().sqrt()) if x.ndim == 5 and x.shape[2] > 1 else 0.0
        colour, contrast = map(float, np.mean(looks, axis=0))
        fidelity = float(np.nanmean(shares)) if shares else None
        return ValidationMetrics(float(pairs.mean()), motion, colour, contrast, fidelity)

    def _decoded(self, x: Tensor) -> Iterator[np.ndarray]:
        """The clips of latents, one at a time where they are large."""
        for part in self._parts(x):
            yield from self.teacher.decode(part)

    def _parts(self, x: Tensor) -> Iterator[Tensor]:
        for part in x.split(max(1, DECODED // x[0].numel())):
            self.split.before_part()
            yield part


class GuidanceProgress:
    """How far the student of a stage has come. At the stage's first noise level its velocity starts as that of the
    teacher without guidance. What guidance changes there is the least that the student has to learn."""

    @torch.no_grad()
    def __init__(self, probe: ValidationSet, plan: Plan, state: State, stage: int) -> None:
        self.teacher, self.split, self.cond = probe.teacher, probe.split, probe.cond
        phase, self.net = plan.stages[stage][0], state.expert.net
        self.t, self.x = phase.start, probe.run(plan.before(phase), state)
        first = self.teacher.experts[expert_at(plan.level(phase.expert), self.teacher.bounds)]
        self.own = self._velocity(partial(self.teacher.velocity, first))
        self.change = float((self._velocity(self.teacher.guided) - self.own).norm())

    def _velocity(self, velocity: Callable[[Tensor, Tensor, Cond], Tensor]) -> Tensor:
        def flow(x: Tensor, cond: Cond) -> Tensor:
            return velocity(x, x.new_full((len(x),), self.t), cond)

        return self.split.sample(flow, self.x, self.cond)

    @torch.no_grad()
    def measure(self) -> float:
        """The length of the way that the student's velocity has made, in parts of what guidance changes."""
        now = self._velocity(partial(self.teacher.velocity, self.net))
        return processes.broadcast(float((now - self.own).norm()) / max(self.change, LEAST_CHANGE))

    def warning(self, moved: float, left: int) -> str:
        """What to say after FIRST_LOOK updates if the student will not arrive in those that are left; else empty."""
        at_end = moved * (FIRST_LOOK + left) / FIRST_LOOK
        if at_end >= LEAST_WAY or self.change < LEAST_CHANGE:
            return ""
        return (
            f"the student has made {moved:.2%} of the way that guidance alone asks for; at this speed it will make "
            f"{at_end:.0%} and hardly learn; raise lr, or train longer"
        )
