"""pdmd samples the published models as their makers do, by the table in `pdmd/teachers/sources/published.py`."""

from copy import copy
from functools import cache
from itertools import pairwise

import numpy as np
import pytest
import torch
from diffusers import FlowMatchEulerDiscreteScheduler, UniPCMultistepScheduler

from pdmd.teachers import Compute
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.wan import FOLDER_SHIFT
from pdmd.teachers.sources.published import PUBLISHED
from pdmd.teachers.students.comfyui_models import comfyui_model
from tests.gpu_test.blank import blank_teacher
from tests.support.simulation.gpu import fake_gpu
from tests.support.simulation.meter import Meter
from tests.support.simulation.run import with_blocks

#: Wan's solver starts at 0.999 instead of 1.
ROUNDING = 4e-4


@cache
def teacher_of(name: str) -> PipelineTeacher:
    """A published model without its weights."""
    with fake_gpu(Meter()):
        return blank_teacher(name, with_blocks(PUBLISHED[name].blueprint, 1), Compute())


def levels(name: str, shift: float, steps: int) -> np.ndarray:
    """The noise levels of the makers' solver: of Wan's own (`wan/utils/fm_solvers_unipc.py`), and for images of the one
    in diffusers."""
    if name.startswith("wan"):
        u = np.linspace(1 - 1 / 1000, 0, steps + 1)
        return shift * u / (1 + (shift - 1) * u)
    solver = FlowMatchEulerDiscreteScheduler(shift=shift)
    solver.set_timesteps(sigmas=np.linspace(1, 1 / steps, steps))
    return solver.sigmas.numpy()


@pytest.mark.parametrize("name", PUBLISHED)
def test_a_published_model_is_sampled_as_its_makers_do(name):
    teacher, own = teacher_of(name), PUBLISHED[name].settings
    assert teacher.settings == own
    grid = np.array(teacher.grid(teacher.steps))
    np.testing.assert_allclose(grid, levels(name, teacher.shift, teacher.steps), atol=ROUNDING)
    assert {p.dtype for p in teacher.pipeline.vae.parameters()} == {torch.float32}


@pytest.mark.parametrize(
    ("name", "frames", "fps", "steps", "shift", "guidance", "boundary"),
    [
        ("wan2.1-1.3b", 81, 16, 50, 8.0, 6.0, None),
        ("wan2.1-14b", 81, 16, 50, 3.0, 5.0, None),
        ("wan2.2-t2v-a14b", 81, 16, 40, 12.0, (4.0, 3.0), 0.875),
        ("wan2.2-i2v-a14b", 81, 16, 40, 3.0, 3.5, 0.9),
        ("wan2.2-ti2v-5b", 121, 24, 50, 5.0, 5.0, None),
    ],
)
def test_the_table_has_wans_own_settings(name, frames, fps, steps, shift, guidance, boundary):
    """From `wan/configs`, `generate.py` and the README of Wan-Video/Wan2.1 and Wan2.2. A shift of 3 is their advice for
    480p. They list the guidance for low noise first, and pdmd that for high noise."""
    settings = PUBLISHED[name].settings
    assert (settings.frames, settings.fps, settings.steps) == (frames, fps, steps)
    assert (settings.shift, settings.guidance, PUBLISHED[name].blueprint.boundary) == (shift, guidance, boundary)


@pytest.mark.parametrize(
    ("name", "steps"), [("wan2.2-t2v-a14b", {12.0: 26, FOLDER_SHIFT: 12}), ("wan2.2-i2v-a14b", {3.0: 10, 5.0: 15})]
)
def test_how_many_steps_wan22s_expert_for_high_noise_makes(name, steps):
    """The first shift is pdmd's. Text to video draws badly with the one in its folder."""
    teacher = teacher_of(name)
    for shift, count in steps.items():
        assert sum(t >= teacher.bounds[0] for t in levels("wan", shift, teacher.steps)[:-1]) == count
    own = next(iter(steps))
    assert teacher.shift == own
    assert sum(teacher.owner(t) is teacher.experts[0] for t, _ in pairwise(teacher.grid(teacher.steps))) == steps[own]


def test_the_shift_of_a_folder_that_somebody_changed_holds():
    teacher = teacher_of("wan2.1-1.3b")
    assert teacher.shift == 8.0
    changed = copy(teacher.pipeline)
    changed.scheduler = UniPCMultistepScheduler(flow_shift=5.0)
    assert type(teacher).defaults(changed).shift == 0.0


def test_comfyui_is_asked_for_the_text_encoder_of_the_model():
    for name, file in {"flux.2-klein-base-4b": "qwen_3_4b", "flux.2-klein-base-9b": "qwen_3_8b"}.items():
        assert comfyui_model(teacher_of(name)).text[0].startswith(file)
