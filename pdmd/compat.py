"""The modules, names and arguments that programs for earlier versions of the trainer use. Today's code uses none.

step_compat.py has the earlier functions of step.py. Files that earlier versions stored are read by the compat.py of
the package that reads today's.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from pdmd._earlier_names import EarlierNames

if TYPE_CHECKING:
    from pathlib import Path

    from pdmd.io.progress import Bars
    from pdmd.prompt_files.prompt_file import Log
    from pdmd.run import Run
    from pdmd.training.reporter import OnStep, Reporter
    from pdmd.training.task import Task

MOVED_MODULES = {
    "pdmd.export.graphs": "pdmd.export.onnx_graphs",
    "pdmd.teachers.embeddings": "pdmd.teachers.runtime.embeddings",
    "pdmd.teachers.flux2_klein": "pdmd.teachers.families.flux2_klein",
    "pdmd.teachers.images": "pdmd.teachers.families.images",
    "pdmd.teachers.makers": "pdmd.teachers.sources.published",
    "pdmd.teachers.mixture": "pdmd.teachers.families.mixture",
    "pdmd.teachers.model_files": "pdmd.teachers.sources.model_files",
    "pdmd.teachers.pipeline": "pdmd.teachers.families.pipeline",
    "pdmd.teachers.published": "pdmd.teachers.sources.published",
    "pdmd.teachers.qwen_image": "pdmd.teachers.families.qwen_image",
    "pdmd.teachers.settings": "pdmd.teachers.sources.model_files",
    "pdmd.teachers.wan": "pdmd.teachers.families.wan",
    "pdmd.teachers.wan_i2v": "pdmd.teachers.families.wan_i2v",
    "pdmd.teachers.z_image": "pdmd.teachers.families.z_image",
    "pdmd.training.ema": "pdmd.trainer",
    "pdmd.training.state": "pdmd.training.networks",
}
MOVED_NAMES = {
    "pdmd.flow": {"generator_weight": "pdmd.flow:student_weight"},
    "pdmd.loss": {
        "FAKE_LOSSES": "pdmd.loss:CRITIC_LOSSES",
        "fake_gap": "pdmd.loss:critic_gap",
        "fake_loss": "pdmd.loss:critic_loss",
        "generator_gradient": "pdmd.loss:student_gradient",
        "importance": "pdmd.step_compat:importance",
        "path_loss": "pdmd.regression:path_loss",
    },
    "pdmd.plan": {"warm_start_plan": "pdmd.regression:warm_start_plan"},
    "pdmd.rollout": {
        "MEAN_VELOCITY": "pdmd.regression:MEAN_VELOCITY",
        "SHRINK": "pdmd.regression:SHRINK",
        "along_line": "pdmd.regression:along_line",
        "along_path": "pdmd.regression:along_path",
        "draw_stop": "pdmd.step_compat:draw_stop",
        "predict_and_correct": "pdmd.regression:predict_and_correct",
    },
    "pdmd.step": {
        "Answer": "pdmd.step:ScoreDifference",
        "Batch": "pdmd.draw:Batch",
        "CLIP": "pdmd.trainees:CLIP",
        "Draw": "pdmd.step_compat:Draw",
        "EVERYWHERE": "pdmd.draw:EVERYWHERE",
        "MEAN_VELOCITY": "pdmd.regression:MEAN_VELOCITY",
        "Networks": "pdmd.step_compat:Networks",
        "NotFinite": "pdmd.trainees:NotFinite",
        "STRAIGHTEN": "pdmd.loss:STRAIGHTEN",
        "T_MARGIN": "pdmd.draw:T_MARGIN",
        "Trainee": "pdmd.step_compat:Trainee",
        "ask": "pdmd.step:score_difference",
        "draw": "pdmd.step_compat:draw",
        "draw_noise": "pdmd.step_compat:draw_noise",
        "draw_t": "pdmd.step_compat:draw_t",
        "errors_of_parts": "pdmd.step_compat:errors_of_parts",
        "fake_error": "pdmd.step_compat:fake_error",
        "fake_errors": "pdmd.step_compat:fake_errors",
        "fake_sample": "pdmd.step:critic_sample",
        "finite": "pdmd.trainees:finite",
        "fit_fake": "pdmd.step_compat:fit_fake",
        "fit_fake_on": "pdmd.step:update_critic",
        "follow_step": "pdmd.regression:follow_step",
        "follow_teacher": "pdmd.regression:follow_teacher",
        "mean_velocity": "pdmd.regression:along_line",
        "nothing": "pdmd.trainees:nothing",
        "parts": "pdmd.step_compat:parts",
        "random_stream": "pdmd.draw:random_stream",
        "update_generator": "pdmd.step_compat:update_generator",
    },
    "pdmd.teachers.families": {"FAMILIES": "pdmd.teachers.load_pipeline:FAMILIES"},
    "pdmd.teachers.families.images": {
        "LONGEST_PROMPT": "pdmd.teachers.families.pipeline:LONGEST_PROMPT",
        "Text": "pdmd.teachers.runtime.embeddings:Text",
    },
    "pdmd.teachers.interface": {"Pictured": "pdmd.teachers.compat:Pictured"},
    "pdmd.teachers.sources.published": {
        "MADE": "pdmd.teachers.sources.published:PUBLISHED",
        "scheduler_shift": "pdmd.teachers.families.wan:scheduler_shift",
        "settings_of": "pdmd.teachers.families.wan:settings_of",
    },
    "pdmd.train": {"Report": "pdmd.training.reporter:OnStep"},
    "pdmd.trainees": {"Networks": "pdmd.step_compat:Networks"},
}
sys.meta_path.insert(0, EarlierNames(MOVED_MODULES, MOVED_NAMES))


def train_with_callbacks(
    run: Run,
    task: Task,
    resume: bool,
    report: OnStep | Reporter,
    say: Log | None = None,
    bars: Bars | None = None,
    tell: Log | None = None,
) -> Path:
    """`train` as it was called up to version 0.3.0, with the fields of a Reporter one by one."""
    from pdmd.io.progress import no_bars
    from pdmd.train import train
    from pdmd.training.reporter import Reporter, ignore

    if not isinstance(report, Reporter):
        report = Reporter(on_step=report, warn=say or ignore, log=tell or ignore, bars=bars or no_bars)
    return train(run, task, resume, report)
