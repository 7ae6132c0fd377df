"""The option --without METRIC, which leaves out a metric's network. That network is neither downloaded nor run, so its
other metrics are left out too."""

from collections.abc import Iterable, Sequence

from pdmd.errors import UserError, check_known

from ..metrics.table import METRICS, spec
from .dis import flow_named
from .estimators import RAFT
from .weights import can_run, option_without
from .weights_sources import SOURCES


def networks_left_out(metrics: Iterable[str]) -> set[str]:
    """Return the networks of the metrics that --without names. Raises UserError for a metric that has no download."""
    return {_network_of(metric) for metric in metrics}


def waived_networks(without: Iterable[str]) -> set[str]:
    """Return the networks that a command does without: those that --without names, and in an installation without
    torch, all that measure none of the paper's metrics."""
    waived = networks_left_out(without)
    if not can_run():
        waived |= {name for name, source in SOURCES.items() if not source.required}
    return waived


def networks_waived_by(without: Iterable[str], flow: str | None) -> frozenset[str]:
    """Return the networks that the options --without and --flow waive."""
    chooses_dis = flow and flow_named(flow) != RAFT
    return frozenset(networks_left_out(without) | ({"raft"} if chooses_dis else set()))


def _network_of(metric: str) -> str:
    choices = [name for name, row in METRICS.items() if row.network in SOURCES and not row.of_flow]
    if metric == "raft" or spec(metric).of_flow:
        raise UserError(f"--without {metric}: clips always need their flow; to do without RAFT, give --flow dis-2")
    if metric in SOURCES:
        raise UserError(f"--without {metric}: that is a network; name its metric, as in {option_without(metric)}")
    if metric in METRICS and metric not in choices:
        raise UserError(f"--without {metric}: that metric needs no download, and is always measured; leave it out")
    check_known(f"--without {metric}", metric, choices)
    return str(spec(metric).network)


def option_against(metric: str, without: Iterable[str]) -> str:
    """Return the option that leaves out this metric, such as "--without content" for seeds_alike, or else ""."""
    for name in without:
        if spec(name).network == spec(metric).network:
            return f"--without {name}"
    return ""


def check_keeps_dinov2(without: Sequence[str]) -> None:
    """Raise UserError if DINOv2 is left out, which is all that measures sets of images."""
    networks_left_out(without)
    if option := option_against("content", without):
        raise UserError(f"{option} leaves out DINOv2, and nothing else can compare sets of images; leave out {option}")
