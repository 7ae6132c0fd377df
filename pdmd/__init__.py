"""Few-step distillation of diffusion models by distribution matching, and its measurement.

The method, in reading order:  flow, plan, rollout, loss, step (with draw and trainees, its helpers)
In Python:                     api, flow_model (your own module as a teacher), arguments
A run:                         job, config, recipes/, train, training/, run, distributed/, memory/
Using a student:               trained (its name), sample, solvers, export/, origin (its teacher), stopwatch, modes
The models:                    teachers/, foreign/ (those of others), domains/, sprites/ and pans/ (the test worlds)
The command line:              cli, commands/
Files:                         io/, media/, prompt_files/
Earlier versions:              compat, step_compat
The benchmark:                 pdmd.benchmark, which is the folder benchmark/ of a checkout
"""

from pdmd import _imports, compat
from pdmd.api import distill, load_student
from pdmd.benchmark import compat as _benchmark_compat
from pdmd.benchmark.api import (
    compare,
    dinov3_similarity,
    dynamic_degree,
    lpips,
    optical_flow,
    optical_flow_dis,
    prompt_match,
    results,
)
from pdmd.benchmark.in_memory import bench
from pdmd.flow_model import FlowModel
from pdmd.version import __version__

__all__ = [
    "FlowModel",
    "__version__",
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
