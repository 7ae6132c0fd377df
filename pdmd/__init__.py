"""Few-step distillation of diffusion models by distribution matching, and its measurement.

The method, in reading order:  flow, plan, rollout, loss, step (with draw and trainees, its helpers)
A run:                         config, recipes/, train, training/, run, distributed/, memory/
Using a student:               trained (its name), sample, solvers, export/, origin (its teacher), stopwatch, modes
The models:                    teachers/, foreign/ (those of others), domains/, sprites/ (the built-in test world)
The command line:              cli, commands/
Files:                         io/, media/, prompt_files/
Earlier versions:              compat, step_compat
The benchmark:                 pdmd.benchmark, which is the folder benchmark/ of a checkout
"""

from pdmd import _imports, compat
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
from pdmd.version import __version__

__all__ = [
    "__version__",
    "compare",
    "dinov3_similarity",
    "dynamic_degree",
    "lpips",
    "optical_flow",
    "optical_flow_dis",
    "prompt_match",
    "results",
]
