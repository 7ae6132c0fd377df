"""Sets up the scoring of a request: loads the metrics' networks, and checks that they can measure its samples.

This happens before the first sample is generated, so that a problem shows before hours of sampling.

The networks for the metrics of the Phased DMD paper are required, so their failure ends the run. All others are
optional. If an optional network fails, a NetworkError takes its place in `networks`, and the run continues without its
metrics. A network whose weights are simply absent has no entry.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from pdmd.domains import domain_of
from pdmd.errors import UserError, first_line, out_of_memory, suggest, warn, without_logged_warnings
from pdmd.io.modes import ordinary_modes

from ..features import load, load_shipped
from ..features.dis import dis_version
from ..features.optional import (
    NetworkError,
    failure_of,
    failures_in,
    guarded,
    is_optional,
    lacks_memory,
    warn_of_failure,
)
from ..features.weights import FetchError, fetch_command, fetch_missing, missing_reason
from ..features.weights_sources import SOURCES
from ..features.without import networks_left_out
from ..metrics.common.spec import MetricSpec
from ..metrics.table import spec
from ..same_seed.check import Rule
from ..same_seed.pairs import with_metrics
from ..samples.sample_folder import SampleFolder
from ..scoring.scorer import GPU_BYTES, Scorer
from .request import Request
from .unloaded import can_unload, give_back_memory, unload

if TYPE_CHECKING:
    from pdmd.sample import Model

#: The height and width of the frames on which the networks are tried, if a model does not state its size.
UNKNOWN_SIZE = 256, 256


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


def run_and_finish_downloads(requests: Sequence[Request], run: Callable[[Request], list[Path]]) -> list[Path]:
    """Run the first of the `requests`, and return the paths that `run` returns. The others are for later suites.

    A failed download ends the command, and the user has to get that file by hand. So that it is the only such file, the
    remaining networks of all requests are still downloaded before the error is raised.
    """
    try:
        return run(requests[0])
    except FetchError as error:
        failure = error
    # Download outside the `except` block. Inside it, Python would chain every new error to this failure. pdmd tells the
    # kind of an error from its whole chain, so it would then take the new error for the same kind of failure.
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
    raise failure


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


@ordinary_modes()
def try_networks(request: Request, networks: Mapping[str, Any]) -> dict[str, NetworkError]:
    """Run each network on two random frames of the models' largest size, and return the failures of optional networks.

    Raises UserError if a required network fails. A lack of memory gets only a warning, since more memory may be free by
    the time that the samples are scored.
    """
    sizes = [_size_of(model) for model in request.models]
    known_sizes = [size for size in sizes if size]
    height, width = max(known_sizes, key=math.prod, default=UNKNOWN_SIZE)
    frames = np.random.default_rng(0).integers(0, 256, (2, height, width, 3), np.uint8)
    failures = {}
    for name, network in networks.items():
        if isinstance(network, NetworkError):
            continue
        try:
            with without_logged_warnings():  # about options that pdmd does not use
                network.try_on(frames)
        except Exception as error:
            title = SOURCES[name].name if name in SOURCES else name
            if lacks_memory(error):
                warn(f"there is too little memory for {title} now; it is tried again when the samples are made")
            elif is_optional(name):
                failures[name] = failure_of(name, error)
                warn_of_failure(name, str(failures[name]))
            else:
                problem = f"{title} cannot measure frames of {width}x{height}: {first_line(error)}"
                raise UserError(f"{problem}; run pdmd doctor, or choose another --device") from error
    return failures


def _size_of(model: object) -> tuple[int, int] | None:
    """Return the height and width of a model's samples, or None if they are not known."""
    size = getattr(model, "size", None)
    return size if isinstance(size, tuple) and all(size) else None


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


def _scorer_without_networks(request: Request) -> Scorer:
    user_metrics = {metric.name: metric for metric in request.metrics}
    return Scorer(
        request.suite, {}, request.command, device=request.device, user_metrics=user_metrics, without=request.without
    )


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


def check_sizes(request: Request, networks: Mapping[str, Any]) -> None:
    """Raise UserError if a model of a test world samples at a size at which nothing useful could be measured.

    A world's own metrics rely on its reader, which recognises what a sample shows and takes only one size. At any other
    size, the run needs some other metric. Metrics that look only at a few key frames, such as sharpness, do not count.
    """
    for model in request.models:
        reader = domain_of(model.domain).reader
        size = _size_of(model)
        if reader is None or size in (None, reader.size):
            continue
        samples = SampleFolder(request.out / model.name, request.suite.name, model.name, model.domain, ())
        metrics = make_scorer(request, networks, model.domain).metrics_for(samples)
        if all(metric.spec.world or metric.spec.key_frames for metric in metrics):
            raise UserError(
                f"suite {request.suite.name} can measure {model.name} only at --height {reader.size[0]} --width "
                f"{reader.size[1]}; sample it at that size, or add --fetch for metrics that take any size"
            )


def check_gated_metrics(request: Request, networks: Mapping[str, Any], folders: Sequence[SampleFolder]) -> None:
    """Raise UserError if a metric that has a gate cannot be measured on one of the folders or models."""
    to_check = list(folders)
    if request.gates or request.metrics:
        to_check += [_planned_folder(request, model) for model in request.models]
    for media in to_check:
        scorer = make_scorer(request, networks, media.domain)
        _check_user_metrics(request, scorer, media)
        measured = [metric.name for metric in scorer.metrics_for(media)]
        # `request.needed` are the metrics with required gates. Each of them must be measured.
        lacking = [name for name in request.needed if name not in measured]
        # `request.gated` are the metrics with any gate, even an optional one. A verdict needs at least one of them.
        if set(request.gated).isdisjoint(measured):
            lacking += request.gated
        if lacking:
            name = lacking[0]
            network = networks.get(spec(name).network or "")
            problem = network if isinstance(network, NetworkError) else f"no such metric; {suggest(name, measured)}"
            raise UserError(f"{media.path}: there is a gate for {name!r}, but {problem}")


def _planned_folder(request: Request, model: Model) -> SampleFolder:
    """Return the folder that a model is going to fill, still without samples."""
    suite = request.suite
    path = request.out / model.name
    return SampleFolder(
        path, suite.name, model.name, model.domain, (), seeds=len(suite.seeds), clips=suite.frames is None
    )


def warn_of_single_samples(request: Request, folders: Sequence[SampleFolder]) -> None:
    """Warn of each folder in which the suite finds no seeds to compare."""
    if not request.reports:  # the request is part of a comparison, which reports the matching itself
        return
    for media in folders:
        if request.suite.compares_seeds and not media.has_seeds:
            advice = 'use --names, as in "{prompt}_sample{seed}", or "{prompt}/*" with a subfolder for each prompt'
            warn(f"{media.name}: no two files are known to share a prompt, so no seeds are compared; {advice}")


def _check_user_metrics(request: Request, scorer: Scorer, media: SampleFolder) -> None:
    """Warn of each of the user's own metrics, from --metric, that cannot be measured on a folder.

    Raises UserError instead if the metric has a margin, since its gate could not be judged. A metric that is meant for
    another suite, such as one of flow in a suite of images, always just warns.
    """
    measured_user_metrics = [metric.user for metric in scorer.metrics_for(media)]
    for metric in request.metrics:
        if metric in measured_user_metrics:
            continue
        problem = f"{metric.source} is not measured for {media.name}: {_why_unfit(metric.spec, request)}"
        is_for_other_suite = metric.spec.of_seeds if scorer.scores_clips else metric.spec.of_flow
        if metric.spec.margin and not is_for_other_suite:
            raise UserError(f"{problem}; its gate could not be judged, so leave it out")
        warn(problem)


def shares_gpu(request: Request) -> bool:
    """Return whether the models and the metrics' networks need the same GPU. The models then have it first, and the
    networks are loaded again once the models have left it."""
    return bool(request.models) and request.device != "cpu"


def networks_for_trial(request: Request, folders: Sequence[SampleFolder]) -> dict[str, Any]:
    """Load the metrics' networks, so that they can be checked before any sample is generated.

    The models leave the GPU meanwhile, if they can be loaded again. If there is still no room, the networks are loaded
    on the CPU.
    """
    if shares_gpu(request) and all(map(can_unload, request.models)):
        unload(request.models)
    try:
        return load_networks(request, folders)
    except Exception as error:
        if not (shares_gpu(request) and out_of_memory(error)):
            raise
    return load_networks(request, folders, "cpu")


def lasting_failures(networks: Mapping[str, Any]) -> dict[str, Any]:
    """Return the failures among the networks, except those that more free memory may cure."""
    return {name: error for name, error in failures_in(networks).items() if not error.lacks_memory}


def _why_unfit(metric_spec: MetricSpec, request: Request) -> str:
    """Return why a user's metric does not apply to a request's samples."""
    if metric_spec.of_flow:
        return f"suite {request.suite.name} has no optical flow"
    if metric_spec.of_seeds:
        return "it needs a suite of images, and several images of a prompt"
    return (
        f"it needs the network {metric_spec.network}"
        if metric_spec.network
        else "its `world` does not fit these samples"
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
