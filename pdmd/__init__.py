"""Few-step distillation of diffusion models by distribution matching, and its measurement.

This file offers the Python interface, such as `pdmd.distill` and `pdmd.bench`. To learn the method, open trainer.py
first. In this map of the package, a name with a slash is a folder, and any other name is a Python file.

The core, in reading order:    trainer, plan, step, rollout, loss, flow
The core's helpers:            draw, experts, trainees, protocol, errors, spelling, wrapping; regression (no critic)
The core's checks:             trainer_checks (the arguments), overrides (a user's subclass), loss_graph (a user's loss)
The command line:              __main__, cli, commands/, habits (hints for other tools' options)
The Python interface:          api, flow_model (a user's own module as a teacher), version
A run's settings:              training_settings (all settings), config (where their values come from), recipes/
A run:                         train/, distributed/ (many processes), memory/ (estimates of memory and cost)
Using a student:               sample/, export/
The models:                    teachers/; domains/ (what prompts are about), sprites/ and pans/ (the test worlds)
Files:                         io/, media/ (videos and images), prompt_files/
Plumbing:                      libraries/ (the user's versions), _startup/, _compat/ (earlier versions)
Experiments:                   reproduce/ (the paper's claims), gpu_test/ (the first minutes on a GPU)
The benchmark:                 pdmd.benchmark, which is the folder benchmark/ of a checkout

Terms of the trainer's code:

    stage       the phases that are trained together, with one critic and one set of optimisers; usually one phase
    warm start  a first stage without a critic, which trains the student by regression on the teacher
    fake        the critic, or fake score network, in names such as `has_fake`
    bounds      the noise levels at which a teacher with several networks, such as Wan2.2, switches between them

The modules `compat`, `_imports` and `_benchmark_compat` are imported for their side effect: each installs import hooks.
So is `_telemetry`, which sets an environment variable.
"""

from pdmd._compat import compat
from pdmd._startup import _imports, _telemetry
from pdmd.api import distill, load_student
from pdmd.benchmark import compat as _benchmark_compat
from pdmd.benchmark.api import (
    assert_same_sample,
    compare,
    dinov3_similarity,
    dynamic_degree,
    lpips,
    optical_flow,
    optical_flow_dis,
    prompt_match,
    results,
)
from pdmd.benchmark.commands.in_memory import bench
from pdmd.flow_model import FlowModel
from pdmd.version import __version__

__all__ = [
    "FlowModel",
    "__version__",
    "assert_same_sample",
    "bench",
    "compare",
    "dinov3_similarity",
    "distill",
    "dynamic_degree",
    "load_student",
    "lpips",
    "optical_flow",
    "optical_flow_dis",
    "prompt_match",
    "results",
]
