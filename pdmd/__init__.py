"""Few-step distillation of diffusion models by distribution matching, and its measurement.

The core, in reading order:    trainer, plan, step, rollout, loss, flow
Its helpers:                   draw, experts, trainees, protocol, errors; regression (methods without a critic)
Its checks:                    trainer_checks (the arguments), overrides (a user's subclass), loss_graph (a user's loss)
The entrances:                 cli, commands/, habits; api and flow_model in Python; config and recipes/ (settings)
A run:                         train/, distributed/ (many processes), memory/ (estimates of memory and cost)
Using a student:               sample/, export/
The models:                    teachers/; domains/ (what prompts are about), sprites/ and pans/ (the test worlds)
Files:                         io/, media/ (videos and images), prompt_files/
Plumbing:                      libraries/ (the user's versions), _startup/, _compat/ (earlier versions)
Experiments:                   reproduce/ (the paper's claims), gpu_test/ (the first minutes on a GPU)
The benchmark:                 pdmd.benchmark, which is the folder benchmark/ of a checkout
"""

from pdmd._compat import compat
from pdmd._startup import _imports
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
