"""Checks --without against the base and the gates before any work starts, so that it never turns a job green."""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.errors import UserError
from pdmd.io.terminal import log

from ..features.without import option_against
from ..judging.align.comparable_metrics import can_compare
from ..judging.gate_files import Gates, extended
from ..metrics.table import CONTENT, METRICS
from ..results.saved import SavedResult
from .like_base import stored_base_of
from .request import Request


def check_without(request: Request, gates: Gates | None) -> None:
    """Raise UserError if --without leaves out a metric whose gate has to be judged. Also name the further metrics that
    are left out with the same networks."""
    if not request.without:
        return
    required = list(request.needed)
    if gates:
        required += [gate.metric for gate in _all_gates(request, gates).gates if not gate.optional]
    for metric in required:
        if option := option_against(metric, request.without):
            raise UserError(f"there is a gate for {metric!r}; leave out {option}, or make that gate optional")
    if base := stored_base_of(request):
        check_keeps_gates_of(base, request, gates)

    further = _further_metrics(request.without)
    if further and request.shard.rank == 0:
        log(f"--without also leaves out the other metrics of the same networks: {', '.join(further)}")


def check_keeps_gates_of(base: SavedResult, request: Request, gates: Gates | None) -> None:
    """Raise UserError if --without leaves out a metric that the base has, and that has a gate. The default gates, which
    None stands for, judge the metrics of every network."""
    if not request.without:
        return
    gated = [gate.metric for gate in _all_gates(request, gates).gates] if gates else list(METRICS)
    for metric in gated:
        option = option_against(metric, request.without)
        if option and can_compare(base, metric):
            raise UserError(
                f"{base.path} has {metric}, whose gate would fail with {option}; leave out that option, or measure "
                "the base with it too"
            )


def _all_gates(request: Request, gates: Gates) -> Gates:
    return extended(gates, request.suite.name, request.suite.metrics) if gates.extends_default else gates


def _further_metrics(without: Sequence[str]) -> list[str]:
    names = []
    for name, row in METRICS.items():
        is_only_for_sets = row.network == "dinov2" and name not in CONTENT
        if name not in without and not is_only_for_sets and option_against(name, without):
            names.append(name)
    return names
