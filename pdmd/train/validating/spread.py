"""Compares a finished student's spread with the teacher's, for samples that are not images.

The spread is the standard deviation of the samples of one prompt, so a student that has collapsed has too little. The
validation during a run needs pixels, so this comparison at the end of the run takes its place.
"""

from dataclasses import replace
from functools import partial

import torch

from pdmd.distributed import processes
from pdmd.draw import Stream, random_stream
from pdmd.rollout import simulate
from pdmd.teachers.solvers import guided_flow
from pdmd.train.reporter import Reporter
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.trainees import nothing

#: The spread is measured for this many random prompts, each with a batch of samples, and at least MIN_SAMPLES.
PROMPTS, MIN_SAMPLES = 4, 8
#: A student gets a warning unless its spread, divided by the teacher's, lies in this range.
LOWEST, HIGHEST = 0.8, 1.25


def report_spread(trainer: RunTrainer, report: Reporter) -> None:
    """Print the spread of a finished student, if its teacher is a module without pixels. All ranks must call this."""
    source = trainer.task.source
    module = source.module if source else None
    if not module or module.has_pixels:
        return
    share = spread_share(trainer)
    line = f"the student's samples have {share:.0%} of the teacher's spread (standard deviation within a prompt)"
    if LOWEST <= share <= HIGHEST:
        report.log(line)
    else:
        report.warn(f"{line}; train longer, or with other values of lr and fake_lr (docs/symptoms.md)")


def spread_share(trainer: RunTrainer) -> float:
    """Return the student's mean standard deviation over seeds, divided by the teacher's. Both get the same noise."""
    teacher, plan, batches = trainer.teacher, trainer.plan, trainer.task.batches
    micro_batch_size = trainer.config.rows_at_once(processes.world_size())
    # `split` samples in micro-batches, shared among the ranks. Training is over, so it need not check for stop signals.
    split = replace(batches.split, at_once=micro_batch_size, before_part=nothing)
    grid = teacher.grid(teacher.steps)
    count = max(trainer.batch, MIN_SAMPLES)
    run_student = partial(simulate, teacher.velocity, trainer.experts, plan.phases)
    run_teacher = partial(guided_flow, teacher, grid=grid)

    rng = random_stream(trainer.seed, Stream.VALIDATION)
    student_stds, teacher_stds = [], []
    for prompt in torch.randint(len(batches.main_prompts.prompts), (PROMPTS,), generator=rng):
        cond = batches.main_prompts.read(prompt.repeat(count))
        z = teacher.initial_noise(count, plan.grid[0], rng)
        student_stds.append(split.sample(run_student, z, cond).std(0))
        teacher_stds.append(split.sample(run_teacher, z, cond).std(0))
    return float(torch.stack(student_stds).mean() / torch.stack(teacher_stds).mean())
