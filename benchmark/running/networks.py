"""Loads the networks that a benchmark's metrics need, such as RAFT for optical flow, and makes a Scorer of them.

`load_networks` returns them by name, as in {"raft": ..., "dinov2": ...}. `make_scorer` hands them to the Scorer, which
decides which metrics a folder of samples gets.

The networks for the metrics of the Phased DMD paper are required, so their failure ends the run. All others are
optional. If an optional network fails, a NetworkError takes its place in `networks`, and the run continues without its
metrics. A network whose weights are simply absent has no entry.

`request` has the options of the run. SOURCES describes the weights of each network that can be downloaded.
`media_folders` are folders of samples that other tools have made. A domain says which prompts some samples show: "open"
for real models, or a test world, which is a built-in toy such as `sprites`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, warn
from pdmd.io.modes import ordinary_modes

from ..features import load, load_shipped
from ..features.dis import dis_version
from ..features.optional import (
    NetworkError,
    failures_in,
    guarded,
    warn_of_failure,
)
from ..features.weights import FetchError, fetch_command, fetch_missing, missing_reason
from ..features.weights_sources import SOURCES
from ..features.without import networks_left_out
from ..same_seed.check import Rule
from ..same_seed.pairs import with_metrics
from ..samples.sample_folder import SampleFolder
from ..scoring.scorer import GPU_BYTES, Scorer
from .request import Request
from .unloaded import give_back_memory


@ordinary_modes()
def load_networks(
    request: Request,
    media_folders: Sequence[SampleFolder],
    device: str | None = None,
    earlier_failures: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Load the networks that the metrics need, and return them by name. `device` replaces the request's device.

    An optional network that cannot be downloaded or loaded has a NetworkError in its place. When the networks are
    loaded a second time, pass the `earlier_failures`. These networks are then not tried again, and nothing is
    downloaded.

    Raises UserError if the weights of a required network, or a file in `request.weights`, are bad. It is also raised if
    VBench is asked for, but is not installed or has no weights.
    """
    needed = _networks_to_load(request, media_folders)
    device = device or request.device
    names = [name for name in SOURCES if name in needed]
    networks = dict(earlier_failures or {})
    is_first_load = earlier_failures is None
    fetched = fetch_missing(names, request.weights) if request.fetch and is_first_load else {}
    for name in names:
        if name in networks:  # it has failed earlier
            continue
        network = _load_network(name, request.weights, fetched.get(name), device)
        if network:
            networks[name] = network
    if request.dynamic_degree == "vbench" and "raft" in needed:
        if "raft" not in networks:
            raise UserError(
                f"--dynamic-degree vbench: {missing_reason('raft')}; get them with: {fetch_command('raft')}"
            )
        from ..features.vbench import VBench  # torchvision is slow to import, and only needed here

        networks["dynamic_degree"] = VBench(networks["raft"].path, device)
    return networks | load_shipped(needed, device)  # the networks whose weights come with a package


def _networks_to_load(request: Request, media_folders: Sequence[SampleFolder]) -> set[str | None]:
    """Return the names of the networks to load, which are usually all that the metrics use.

    The vision-language model, Qwen-VL, is slow on a CPU and fills most of a small GPU. On these devices it is loaded
    only if `request.weights` names it.
    """
    needed = networks_of_metrics(request, media_folders)
    if "qwen_vl" not in request.weights and not has_room(request.device):
        needed.discard("qwen_vl")
    return needed


def networks_of_metrics(request: Request, media_folders: Sequence[SampleFolder]) -> set[str | None]:
    """Return the names of the networks that a request's metrics use. None stands for metrics without a network."""
    domains = {model.domain for model in request.models}
    domains.update(media.domain for media in media_folders)
    scorer = _scorer_without_networks(request)
    metrics: set[str] = set()
    for domain in domains:
        # The metrics that the suite or the user names, and those of single samples, such as sharpness
        metrics.update(scorer.named_metrics(domain), scorer.sample_metrics(domain))
        # A later comparison with another result needs DINOv2's embeddings, so add "content", the metric that uses them.
        # DINOv2 makes scoring take several times as long in a test world, so there it needs --fetch or --weights.
        if not domain_of(domain).is_world or request.fetch or "dinov2" in request.weights:
            metrics.add("content")
    may_have_several_seeds = bool(request.models) or any(media.has_seeds for media in media_folders)
    if not may_have_several_seeds:  # drop the metrics that compare a prompt's samples with each other
        metrics = {name for name in metrics if not scorer.table[name].of_seeds}
    names = {scorer.table[name].network for name in metrics}
    if request.flow:  # the request names a version of DIS, which then estimates optical flow in place of RAFT
        names.discard("raft")
    return names - networks_left_out(request.without)


def _load_network(name: str, users_files: Mapping[str, Path], fetched: Path | UserError | None, device: str) -> Any:
    """Return a network, or None if it has no weights, or the NetworkError of an optional network that has failed.

    A wrong file that the user has named is bad input, so it raises UserError even for an optional network.
    """
    is_users_file = name in users_files
    fatal_errors = [UserError] if is_users_file else []
    try:
        # `guarded` turns an optional network's errors into a NetworkError, except for the `fatal_errors`.
        with guarded(name, *fatal_errors):
            if isinstance(fetched, UserError):
                raise fetched
            network = load(name, {name: fetched} if fetched else users_files, device)
            if is_users_file:
                network.load()  # read the user's file now, so that a wrong file shows at once
    except NetworkError as error:
        warn_of_failure(name, str(error))
        return NetworkError(str(error), error.lacks_memory)  # without its traceback, which holds tensors
    return network


def make_scorer(request: Request, networks: Mapping[str, Any], domain: str) -> Scorer:
    """Return the scorer for a domain's samples. A scorer of clips also gets DIS, which estimates optical flow if RAFT
    is not loaded. Raises UserError if the suite needs both clips and images."""
    failures = failures_in(networks)
    usable = {name: network for name, network in networks.items() if name not in failures}
    scorer = replace(_scorer_without_networks(request), networks=usable, failures=failures)
    if not scorer.scores_clips:
        return scorer
    if request.suite.compares_seeds:
        raise UserError(f"suite {request.suite.name} has metrics of optical flow and of seeds; make two suites of it")
    dis = dis_version(request.flow or domain_of(domain).flow)
    return replace(scorer, networks={"dis": dis, **usable}, flow_chooser=request.flow_chooser if request.flow else "")


def _scorer_without_networks(request: Request) -> Scorer:
    user_metrics = {metric.name: metric for metric in request.metrics}
    return Scorer(
        request.suite, {}, request.command, device=request.device, user_metrics=user_metrics, without=request.without
    )


def same_seed_rule(request: Request) -> Rule | None:
    """Return the rule by which --same-seed compares each sample with the base's sample from the same seed. It includes
    LPIPS if LPIPS's weights are there. Returns None without that option."""
    if not request.same_seed:
        return None
    bases = [base for base in (request.base, request.stored_base) if base]
    models_and_bases = {*request.names, *bases}
    if len(models_and_bases) < 2:
        warn("--same-seed has no effect without a base; name a second --model or --media")
    return with_metrics(Rule(), request.weights, request.device, request.fetch, request.without)


def finish_downloads(requests: Sequence[Request], failure: FetchError) -> None:
    """After a download has failed, download the networks of these requests that have not been tried yet.

    The `failure` ends the command, and the user has to get that file by hand. This way it is the only such file.
    """
    needed: set[str | None] = set()
    for request in requests:
        if request.shard.rank == 0:  # in a distributed run, only the first process does this
            needed |= _networks_to_load(request, request.match_media())
    untried = [name for name in SOURCES if name in needed and name not in failure.tried]
    try:
        outcomes = list(fetch_missing(untried, requests[0].weights).values())
    except UserError as later_error:
        outcomes = [later_error]
    for outcome in outcomes:
        if isinstance(outcome, UserError):
            warn(str(outcome))


# --- Room on the GPU


def has_room(device: str) -> bool:
    """Return whether a device is a GPU that is large enough for all networks: it has GPU_BYTES of memory in total."""
    if not device.startswith("cuda"):
        return False
    import torch

    return torch.cuda.is_available() and torch.cuda.get_device_properties(device).total_memory >= GPU_BYTES


def has_free_room(device: str) -> bool:
    """Return whether a device is a GPU on which GPU_BYTES are free, so that the networks fit beside what it holds."""
    if not has_room(device):
        return False
    import torch

    give_back_memory()
    return torch.cuda.mem_get_info(device)[0] >= GPU_BYTES


def shares_gpu(request: Request) -> bool:
    """Return whether the models and the metrics' networks need the same GPU. The models then have it first, and the
    networks are loaded again once the models have left it."""
    return bool(request.models) and request.device != "cpu"


def lasting_failures(networks: Mapping[str, Any]) -> dict[str, Any]:
    """Return the failures among the networks, except those that more free memory may cure."""
    return {name: error for name, error in failures_in(networks).items() if not error.lacks_memory}
