"""Few-step distillation of diffusion models by distribution matching, and its measurement.

This file offers the Python interface, such as `pdmd.distill` and `pdmd.bench`. README.md has the map of the package.

Two modules are imported first, for their side effect: `_imports` installs import hooks, and `_telemetry` sets an
environment variable.
"""

from pdmd.io.startup import _imports, _telemetry

# isort: split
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
from pdmd.commands.api import distill, load_student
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
