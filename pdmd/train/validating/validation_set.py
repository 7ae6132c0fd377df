"""Samples and measures the student on fixed prompts and noise, the validation set, at intervals during a run.

The entry point is `ValidationSet.student_metrics`. The teacher is measured once on the same set, as the "reference".

Phased DMD trains the student's sampling steps in phases, usually one phase in each "stage" of training. So until the
last stage, the student cannot make a whole sample. It runs the phases that are trained so far, and the teacher finishes
the samples with CFG. The teacher may have several networks, "experts", which take turns at the levels `teacher.bounds`.

Validation can take long, so it often checks for signals with `split.before_part`, which raises if the run is to stop.
All ranks must check equally often.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby, pairwise
from typing import Any

import numpy as np
import torch
from torch import Tensor

from pdmd.distributed import processes
from pdmd.distributed.processes import RowSplit
from pdmd.domains import domain_of
from pdmd.flow import renoise
from pdmd.io.console.progress import Bars, no_bars
from pdmd.plan import Phase, by_expert
from pdmd.rollout import simulate
from pdmd.teachers import UNCONDITIONAL, Cond, Prompts, Teacher, expert_at
from pdmd.teachers.solvers import guided_flow, noise
from pdmd.train.validating.validation_metrics import (
    REQUIRED_METRICS,
    ValidationMetrics,
    colour_and_contrast,
    pixel_motion,
    standard_error,
)
from pdmd.trainees import finite
from pdmd.trainer import Trainer
from pdmd.upgrade.logs import validation_seeds

#: The number of validation prompts, and the usual number of samples of each.
PROMPTS, SEEDS = 4, 4
#: Validation sample i starts from the noise of the seed FIRST_SEED + i. The metric `following` needs further noise, and
#: takes it from lower seeds: 4 (SEEDS) to add noise to the samples, and 5, 6 and so on to sample the extra prompts.
FIRST_SEED = 1000
#: In the last stage, the student also makes one sample each of this many further prompts, to measure how well it
#: follows prompts.
EXTRA_PROMPTS = 32
#: Frames of each clip in a preview.
PREVIEW_FRAMES = 5
#: This many elements of latents are decoded at a time: one clip of 81 frames of 480 x 832.
DECODE_ELEMENTS = 2**21
#: About how many steps the guided teacher takes to finish a sample.
FINISH_STEPS = 10
#: The noise level at which the teacher judges whether a sample shows its prompt.
FOLLOWING_T = 0.6
#: If guidance changes the velocity by less than this norm, guidance counts as turned off.
MIN_GUIDANCE_NORM = 1e-3


class ValidationSet:
    """Fixed prompts and noise, with the teacher's metrics on them."""

    def __init__(
        self,
        teacher: Teacher,
        prompts: Prompts,
        split: RowSplit,
        reference: ValidationMetrics | None = None,
        bars: Bars = no_bars,
    ) -> None:
        """Choose the validation prompts among the run's `prompts`, and measure the teacher unless `reference` is given.

        `split` shares the samples among the ranks, and checks for signals between micro-batches. `bars` shows the
        progress of the teacher's samples, which take hours for a large model.
        """
        self.teacher, self.split = teacher, split
        #: The number of samples per prompt.
        self.seeds = _seeds_per_prompt(teacher)

        ranked_texts = _medium_lengths_first(prompts.texts)
        rows = []
        for text in ranked_texts[:PROMPTS]:
            rows += [prompts.texts.index(text)] * self.seeds
        #: The prompt of each of the n samples. The samples of one prompt follow each other.
        self.prompts = prompts[rows]

        noise_seeds = [FIRST_SEED + i for i in range(len(rows))]
        if reference:  # the student must get the noise that the teacher was measured with
            noise_seeds = validation_seeds(noise_seeds, self.seeds, reference.errors)
        #: The noise (n, ...) and the encoded prompts of the samples.
        self.z = noise(teacher, noise_seeds, teacher.frames)
        self.cond = teacher.encode(self.prompts.texts, self.prompts.images).to(teacher.device)

        other_texts = ranked_texts[PROMPTS:]
        stride = max(1, len(other_texts) // EXTRA_PROMPTS)
        #: Prompts of all lengths that are not among the validation prompts.
        self.extra_texts = other_texts[::stride][:EXTRA_PROMPTS]
        #: The teacher's metrics.
        self.reference = reference or self._teacher_metrics(bars)

    # Sampling

    def _teacher_metrics(self, bars: Bars) -> ValidationMetrics:
        grid = self.teacher.grid(self.teacher.steps)
        return self.measure(self._sample_with_teacher(self.teacher.from_noise(self.z, grid[0]), grid, bars))

    def _sample_with_teacher(self, x: Tensor, grid: tuple[float, ...], bars: Bars = no_bars) -> Tensor:
        """Return the samples (n, ...) that the guided teacher generates from x, in steps between the levels in `grid`.

        All samples pass through one of the teacher's experts before the next, since an expert may be offloaded.
        """
        grouped_steps = groupby(pairwise(grid), key=lambda step: expert_at(step[0], self.teacher.bounds))
        steps_by_expert = [list(steps) for _, steps in grouped_steps]  # a step is a pair of noise levels (t, s)
        expert_bars = bars("the teacher's own samples", [len(steps) for steps in steps_by_expert])
        for steps, show_progress in zip(steps_by_expert, expert_bars, strict=True):
            first_level, _ = steps[0]
            levels = (first_level, *(s for _, s in steps))
            flow = partial(guided_flow, self.teacher, grid=levels, progress=lambda *_: self.split.before_part())
            with self.teacher.hold_at(first_level):
                x = self.split.sample(flow, x, self.cond, show_progress)
        return x

    @torch.no_grad()
    def sample(self, trainer: Trainer, stage: int) -> Tensor:
        """Return the student's latents (n, ...). The teacher finishes them if there are phases after this stage."""
        plan = trainer.plan
        trained_phases = plan.phases if plan.interleaved else plan.phases[: stage + 1]
        x = self.run(trained_phases, trainer)
        level = trained_phases[-1].end
        if level > 0:
            x = self._sample_with_teacher(x, self._finishing_grid(level))
        return x

    def _finishing_grid(self, level: float) -> tuple[float, ...]:
        """Return the noise levels of about FINISH_STEPS steps of the teacher, from `level` down to 0."""
        # Take the levels below `level` from a finer grid of the teacher, and thin them out.
        lower_levels = [t for t in self.teacher.grid(4 * FINISH_STEPS) if t < level]
        stride = max(1, len(lower_levels) // FINISH_STEPS)
        grid = (level, *lower_levels[::stride], 0.0)
        return tuple(dict.fromkeys(grid))  # 0 may be in it twice

    @torch.no_grad()
    def run(self, phases: Sequence[Phase], trainer: Trainer) -> Tensor:
        """Return the samples (n, ...) that the student makes of the validation noise in the plan's first `phases`."""
        return self._sample_with_student(phases, trainer, self.z, self.cond)

    def _sample_with_student(self, phases: Sequence[Phase], trainer: Trainer, z: Tensor, cond: Cond) -> Tensor:
        """Return the samples that the student makes of the noise z in these phases, one network after the other."""
        x = self.teacher.from_noise(z, trainer.plan.grid[0])
        for phase in by_expert(phases):
            with self.teacher.hold(trainer.experts[phase.expert]):
                run_phase = partial(simulate, self.teacher.velocity, trainer.experts, (phase,))
                x = self.split.sample(run_phase, x, cond)
        return x

    # Measuring

    def student_metrics(
        self, trainer: Trainer, stage: int, show: Callable[[np.ndarray], object] | None = None
    ) -> ValidationMetrics:
        """Sample and measure the student after a step of this stage. Raises NotFinite if the student has diverged.

        `show` is as in `measure`. In the last stage, the metric `following` also covers the extra prompts.
        """
        latents = finite("the validation sample", self.sample(trainer, stage))
        metrics = self.measure(latents, show)
        has_later_stages = stage < len(trainer.plan.stages) - 1
        if has_later_stages:
            return metrics
        return replace(metrics, following=processes.broadcast(self.following_with_extra_prompts(latents, trainer)))

    def measure(self, x: Tensor, show: Callable[[np.ndarray], object] | None = None) -> ValidationMetrics:
        """Return the metrics of the validation latents x (n, ...).

        `show` gets up to PREVIEW_FRAMES frames of each clip, for the preview.

        Only rank 0 decodes. It broadcasts its metrics, because the last digits may differ between GPUs.
        """
        following = self.following(x)
        if processes.rank() == 0:
            return processes.broadcast(replace(self._measure_pixels(x, show), following=following))
        for _ in self._slices_to_decode(x):
            pass  # only joins rank 0 in checking for signals
        return processes.broadcast(None)

    @property
    def can_judge_prompts(self) -> bool:
        """Whether `following` can be measured. That needs a teacher with networks, and more than one prompt.

        It is also False if clips start from an image, because the image says more than the prompt.
        """
        return bool(self.teacher.experts) and not self.teacher.first_frames and len(self.z) > self.seeds

    def following(self, x: Tensor) -> float | None:
        """Return how well the validation latents x (n, ...) follow their prompts; None if that cannot be judged.

        The teacher is the judge: if a sample shows its prompt, knowing that prompt helps to denoise it. So noise is
        added to each sample, and the teacher predicts the velocity twice, with the right prompt and with a wrong one.

            gain        the squared error with the wrong prompt, minus the squared error with the right prompt
            difference  the squared distance between the two predictions

        The result is gain / difference. It is 1 for the teacher's samples without guidance, more with guidance, and 0
        for samples that ignore their prompts.
        """
        if not self.can_judge_prompts:
            return None
        gain, difference = self._prompt_gain(x, self.cond, self.seeds)
        return gain / max(difference, MIN_GUIDANCE_NORM**2)

    @torch.no_grad()
    def following_with_extra_prompts(self, x: Tensor, trainer: Trainer) -> float | None:
        """Return `following` over the validation latents x together with the student's samples of `extra_texts`.

        The student runs all of its phases for the extra samples, so this is only for the last stage.
        """
        if not self.can_judge_prompts or len(self.extra_texts) < 2:
            return self.following(x)
        gain, difference = self._prompt_gain(x, self.cond, self.seeds)
        batch_count = math.ceil(len(self.extra_texts) / len(x))  # so that no batch is larger than the validation set
        for indices in torch.arange(len(self.extra_texts)).tensor_split(batch_count):
            cond = self.teacher.encode([self.extra_texts[i] for i in indices]).to(self.teacher.device)
            seeds = (SEEDS + 1 + indices).tolist()
            z = noise(self.teacher, seeds, self.teacher.frames)
            extra_samples = self._sample_with_student(trainer.plan.phases, trainer, z, cond)
            extra_gain, extra_difference = self._prompt_gain(extra_samples, cond, per_prompt=1)
            gain += extra_gain
            difference += extra_difference
        return gain / max(difference, MIN_GUIDANCE_NORM**2)

    @torch.no_grad()
    def _prompt_gain(self, x: Tensor, cond: Cond, per_prompt: int) -> tuple[float, float]:
        """Return the gain and the difference that `following` defines. x has `per_prompt` samples of each prompt."""
        teacher = self.teacher
        net = teacher.experts[expert_at(FOLLOWING_T, teacher.bounds)]
        eps = torch.randn(x.shape, generator=torch.Generator().manual_seed(SEEDS)).to(x.device)  # see FIRST_SEED
        x_t = renoise(x, eps, 0.0, FOLLOWING_T)

        def velocity(rows: Tensor, cond: Cond) -> Tensor:
            return teacher.velocity(net, rows, rows.new_full((len(rows),), FOLLOWING_T), cond)

        with teacher.hold(net):
            v_right = self.split.sample(velocity, x_t, cond)
            wrong_rows = torch.arange(len(x)).roll(per_prompt)  # each sample gets the prompt before its own
            v_wrong = self.split.sample(velocity, x_t, cond[wrong_rows])
        error_wrong = (v_wrong - (eps - x)).pow(2).sum()  # eps - x is the true velocity
        error_right = (v_right - (eps - x)).pow(2).sum()
        return float(error_wrong - error_right), float((v_right - v_wrong).pow(2).sum())

    def _measure_pixels(self, x: Tensor, show: Callable[[np.ndarray], object] | None) -> ValidationMetrics:
        """Decode the latents x (n, ...), and return all their metrics except `following`.

        Only a built-in test world has the metric `fidelity`. Its reader recognises what a clip shows, and `fidelity`
        compares that with what the prompt states.
        """
        colours_and_contrasts, motions, fidelities, previews = [], [], [], []
        reader = domain_of(self.teacher.domain).reader
        for text, clip in zip(self.prompts.texts, self._decoded(x), strict=True):
            colours_and_contrasts.append(colour_and_contrast(clip[None]))
            motions.append(pixel_motion(clip))
            if reader and reader.size == clip.shape[1:3]:
                fidelities.append(reader.fidelity(reader.stated(text), reader.read(clip)))
            previews.append(_preview_frames(clip))
        if show:
            show(self._preview_rows(previews))
        colours, contrasts = np.transpose(colours_and_contrasts)
        by_sample = {"distance": self._distances(x), "motion": motions, "colour": colours, "contrast": contrasts}
        return self._summary(by_sample, fidelities)

    def _preview_rows(self, previews: list[np.ndarray]) -> np.ndarray:
        """Return the samples' preview frames as the rows of a contact sheet, (rows, frames, H, W, 3).

        The first SEEDS samples of each prompt get a row each. Without prompts, all samples share PROMPTS rows.
        """
        if self.teacher.domain == UNCONDITIONAL:
            row_count = PROMPTS
        else:
            previews = [preview for index, preview in enumerate(previews) if index % self.seeds < SEEDS]
            row_count = len(previews)
        return np.stack(previews).reshape(row_count, -1, *previews[0].shape[1:])

    def _summary(self, by_sample: dict[str, Any], fidelities: list[float]) -> ValidationMetrics:
        """Return the means and standard errors of the metrics, for which `by_sample` has a value per sample.

        `fidelities` has the same for the metric `fidelity`, but it may be empty or contain NaN.
        """
        distance, motion, colour, contrast = (float(np.mean(by_sample[name])) for name in REQUIRED_METRICS)
        fidelity = None
        if np.isfinite(fidelities).any():
            fidelity = float(np.nanmean(fidelities))
            by_sample = by_sample | {"fidelity": fidelities}
        errors = {name: standard_error(np.reshape(values, (-1, self.seeds))) for name, values in by_sample.items()}
        # The samples' distances are not independent, since each pair of samples enters the values of both.
        errors["distance"] *= 2
        return ValidationMetrics(distance, motion, colour, contrast, fidelity, errors=errors)

    def _distances(self, x: Tensor) -> list[float]:
        """Return for each latent its mean RMS distance from the other latents of its prompt."""
        distances = []
        for group in x.flatten(1).split(self.seeds):
            for latent in group:
                distances.append(float((group - latent).square().mean(1).sqrt().sum() / (self.seeds - 1)))
        return distances

    def _decoded(self, x: Tensor) -> Iterator[np.ndarray]:
        """Yield the clip (frames, H, W, 3) of each latent. Large latents are decoded one at a time."""
        for rows in self._slices_to_decode(x):
            yield from self.teacher.pixels(x[rows], self.cond[rows])

    def _slices_to_decode(self, x: Tensor) -> Iterator[slice]:
        """Yield the slices of x that are decoded together, and check for signals before each."""
        count = max(1, DECODE_ELEMENTS // x[0].numel())
        for first in range(0, len(x), count):
            self.split.before_part()
            yield slice(first, first + count)


def _seeds_per_prompt(teacher: Teacher) -> int:
    """Return the number of validation samples per prompt. Without prompts, all samples form one group."""
    usual_seeds = PROMPTS * SEEDS if teacher.domain == UNCONDITIONAL else SEEDS
    return domain_of(teacher.domain).validation_seeds or usual_seeds


def _medium_lengths_first(texts: Sequence[str]) -> list[str]:
    """Return the distinct prompts, sorted by how far their number of words is from the median.

    Validation takes prompts of medium length, because they fix some properties of the scene and leave others open.
    """
    median_words = sorted(len(text.split()) for text in texts)[len(texts) // 2]
    return sorted(dict.fromkeys(texts), key=lambda text: (abs(len(text.split()) - median_words), text))


def _preview_frames(clip: np.ndarray) -> np.ndarray:
    """Return up to PREVIEW_FRAMES evenly spaced frames of a clip (frames, H, W, 3)."""
    count = min(PREVIEW_FRAMES, len(clip))
    return clip[np.linspace(0, len(clip) - 1, count).round().astype(int)]
