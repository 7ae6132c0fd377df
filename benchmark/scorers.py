"""Sets up the scoring of a request: loads the metrics' networks, and checks that they can measure its samples."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, suggest
from pdmd.io.modes import ordinary_modes

from .features import load, load_shipped
from .features.dis import dis_version
from .features.weights import SOURCES, absence, fetch_command, fetch_missing
from .media.matching.prompts import how_matched
from .media.sample_folder import Media
from .metrics.table import METRICS, compares_seeds, spec
from .report.terminal import log
from .request import Request
from .scores.images import Images
from .scores.motion import Motion
from .scores.scorer import GPU_BYTES, metrics_for, sample_metrics


@ordinary_modes()
def load_networks(
    request: Request, matched: Sequence[Media], device: str | None = None, fetch: bool = True
) -> dict[str, Any]:
    """Load the networks that the metrics need, by name, on the `device` or else on the request's. Networks without
    weights are left out. Without `fetch`, nothing is downloaded even if the request allows it.

    The vision-language model is slow on a CPU and fills most of a small GPU, so on these devices it is loaded only if
    `request.weights` names it. Raises UserError for bad weights, and if VBench is asked for but is not installed or has
    no weights.
    """
    suite, weights, device = request.suite, request.weights, device or request.device
    domains = {model.domain for model in request.models} | {media.domain for media in matched}
    metrics: set[str] = set()
    for domain in domains:
        metrics.update(metrics_for(suite, domain), sample_metrics(suite, domain))
        # A comparison needs DINOv2. In a test world it runs only on request, since it takes several times as long.
        if not domain_of(domain).is_world or request.fetch or "dinov2" in weights:
            metrics.add("content")
    if not request.models and not any(media.has_seeds for media in matched):
        metrics = {name for name in metrics if not compares_seeds(name)}
    needed = {METRICS[name].network for name in metrics} - ({"raft"} if request.flow else set())
    if "qwen_vl" not in weights and not has_room(request.device):
        needed.discard("qwen_vl")
    names = [name for name in SOURCES if name in needed]
    if fetch and request.fetch:
        weights = {**weights, **fetch_missing(names, weights)}
    networks = {name: load(name, weights, device) for name in names}
    if request.dynamic_degree == "vbench" and "raft" in needed:
        if networks["raft"] is None:
            raise UserError(f"--dynamic-degree vbench: {absence('raft')}; get them with: {fetch_command('raft')}")
        from .features.vbench import VBench  # torchvision is slow to import, and only needed here

        networks["vbench"] = VBench(networks["raft"].path, device)
    networks |= load_shipped(needed, device)
    return {name: network for name, network in networks.items() if network is not None}


def has_room(device: str) -> bool:
    """Whether a device is a GPU of at least GPU_BYTES."""
    if not device.startswith("cuda"):
        return False
    import torch

    return torch.cuda.is_available() and torch.cuda.get_device_properties(device).total_memory >= GPU_BYTES


def make_scorer(request: Request, networks: Mapping[str, Any], domain: str) -> Motion | Images:
    """The scorer for a domain's samples. Raises UserError if the suite mixes metrics that need different scorers."""
    if not any(spec(name).of_flow for name in request.suite.metrics):
        return Images(request.suite, networks, request.command)
    if request.suite.compares_seeds:
        raise UserError(f"suite {request.suite.name} has metrics of optical flow and of seeds; make two suites of it")
    dis = dis_version(request.flow or domain_of(domain).flow)
    return Motion(request.suite, {"dis": dis, **networks}, request.command)


def check_sizes(request: Request, networks: Mapping[str, Any]) -> None:
    """Raises UserError if only a test world's own metrics would measure a model, and they cannot read its size."""
    for model in request.models:
        reader, size = domain_of(model.domain).reader, getattr(model, "size", None)
        if reader is None or not isinstance(size, tuple) or not all(size) or size == reader.size:
            continue
        samples = Media(request.out / model.name, request.suite.name, model.name, model.domain, ())
        names = make_scorer(request, networks, model.domain).names(samples)
        if all(spec(name).world or spec(name).key_frames for name in names):
            raise UserError(
                f"suite {request.suite.name} can measure {model.name} only at --height {reader.size[0]} --width "
                f"{reader.size[1]}; sample it at that size, or add --fetch for metrics that take any size"
            )


def announce(request: Request, networks: Mapping[str, Any], folders: Sequence[Media]) -> None:
    """Log how each folder's files were matched. Raises UserError if a gate's metric cannot be measured."""
    for media in folders:
        names = make_scorer(request, networks, media.domain).names(media)
        lacking = [name for name in request.needed if name not in names]
        if set(request.gated).isdisjoint(names):
            lacking += request.gated
        if lacking:
            name = lacking[0]
            raise UserError(f"{media.folder}: there is a gate for {name!r}, but no such metric; {suggest(name, names)}")
    if request.reports and not request.quiet:  # a comparison has logged it already
        for media in folders:
            log(f"{media.name}: {how_matched(media)}")
