"""Prints what `pdmd bench --dry-run` estimates. dry_run/ makes the estimate."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from pdmd.errors import visible

from .bench_options import Options

if TYPE_CHECKING:
    from ..running.request import Request
    from ..running.unloaded import LazyModel


def lacks_gpu(options: Options) -> bool:
    """Return whether this is a dry run for a GPU, on a machine that has no GPU."""
    if not (options.dry_run and options.device.partition(":")[0] == "cuda"):
        return False
    import torch

    return not torch.cuda.is_available()


def print_cost(options: Options, requests: Sequence[Request], models: Sequence[LazyModel]) -> None:
    """Print the samples, time, price, downloads and disk space that the requests would take with these models."""
    from rich.text import Text

    from pdmd.io.terminal import print_for_people

    from ..judging.gate_files import read_gates
    from ..running.like_base import check_without, with_chosen_flow
    from .dry_run.cost import dry_run

    planned = [model.load() for model in models]  # in a dry run this returns a PlannedModel, and reads no weights
    gates = read_gates(options.gates) if options.gates else None
    planned_requests = []
    for request in requests:  # the estimator of optical flow decides whether RAFT's time and download count
        check_without(request, gates)
        folders = request.match_media()
        planned_requests.append(with_chosen_flow(replace(request, models=planned), folders, gates))
        request.announce(folders)
    for line in dry_run(planned_requests, options.device, options.dtype or "bfloat16"):
        print_for_people(Text(visible(line)))
