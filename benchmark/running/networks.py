"""Chooses and loads the networks that a benchmark's metrics need, such as RAFT, and makes a Scorer of them.

`chosen_networks` decides from the command alone, so that two machines measure the same whatever their caches hold.
`load_networks` returns those networks by name, as in {"raft": ..., "dinov2": ...}. `make_scorer` hands them to the
Scorer, which decides which metrics a folder of samples gets.

If a network cannot be had, a NetworkError takes its place in `networks`, and the run continues without its metrics. The
result records that, and cannot pass until the user waives the network (judging/lacking_networks.py).

`request` has the options of the run. SOURCES describes the weights of each network that can be downloaded.
`media_folders` are folders of samples that other tools have made. A domain says which prompts some samples show: "open"
for real models, or a test world, which is a built-in toy such as `sprites`.
"""

from collections.abc import Mapping, Sequence, Set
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
from ..features.weights import fetch_missing, is_usual
from ..features.weights_sources import SOURCES
from ..features.without import networks_left_out, waived_networks
from ..judging.align.estimators import networks_behind, networks_to_match
from ..judging.gate_files import Gates, extended
from ..metrics.table import spec
from ..results.saved import SavedResult
from ..same_seed.check import Rule
from ..same_seed.pairs import with_metrics
from ..samples.sample_folder import SampleFolder
from ..scoring.scorer import GPU_BYTES, Scorer
from .ignored_options import no_effect
from .request import Request
from .unloaded import give_back_memory


def chosen_networks(
    request: Request, media_folders: Sequence[SampleFolder], gates: Gates | None, device: str
) -> list[str]:
    """Return the names of the networks in SOURCES that a run measures with on this device.

    A network is used if the options or a required gate ask for it, if the comparison with the stored base needs it, or
    if it is usual. Qwen-VL is slow on a CPU and fills most of a small GPU, so there only --weights can ask for it.
    """
    base = request.read_stored_base()
    chosen = _usual_networks(_domains(request, media_folders), device, base)
    chosen |= networks_of_required_gates(request, gates)
    if base:
        chosen |= networks_to_match(base, gates)
    if request.fetch:
        chosen |= set(SOURCES)
    if request.insists_on_raft:
        chosen.add("raft")
    if "qwen_vl" in chosen and not has_room(device):
        chosen.remove("qwen_vl")
    chosen = (chosen - waived_networks(request.without)) | set(request.weights)
    needed = networks_of_metrics(request, media_folders)
    return [name for name in SOURCES if name in chosen and name in needed]


def _usual_networks(domains: Set[str], device: str, base: SavedResult | None) -> set[str]:
    """Return the networks that are used without being asked for. A test world has none, and RAFT is too slow for a CPU.

    What a stored `base` lacks is waived, unless the base has recorded that it could not be had.
    """
    if all(domain_of(domain).is_world for domain in domains):
        return set()
    usual = set(filter(is_usual, SOURCES))
    if device == "cpu":
        usual.discard("raft")
    if base:
        usual &= {*networks_behind(base), *base.result.networks_that_are("unavailable")}
    return usual


def networks_of_required_gates(request: Request, gates: Gates | None) -> set[str]:
    """Return the networks of the gates that have to be judged. RAFT is not among them, since DIS can replace it."""
    specs = [spec(gate.metric) for gate in all_gates(request, gates).gates if not gate.optional] if gates else []
    return {metric.network for metric in specs if metric.network in SOURCES and not metric.of_flow}


def all_gates(request: Request, gates: Gates) -> Gates:
    """Return a file's gates, together with the suite's default gates if the file extends these."""
    return extended(gates, request.suite.name, request.suite.metrics, [metric.name for metric in request.metrics])


@ordinary_modes()
def load_networks(
    request: Request,
    media_folders: Sequence[SampleFolder],
    gates: Gates | None = None,
    device: str | None = None,
    earlier_failures: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Download and load the chosen networks, and return them by name. `device` replaces the request's device.

    A network that cannot be had has a NetworkError in its place. When the networks are loaded a second time, pass the
    `earlier_failures`. These networks are then not tried again, and nothing is downloaded.

    Raises UserError if the weights of a required network are bad, and if a network that the options name cannot be had.
    """
    names = chosen_networks(request, media_folders, gates, request.device)
    device = device or request.device
    networks = dict(earlier_failures or {})
    is_first_load = earlier_failures is None
    fetched = fetch_missing(names, request.weights, request.fetch) if is_first_load else {}
    for name in names:
        if name in networks:  # it has failed earlier
            continue
        network = _load_network(name, request, fetched.get(name), device)
        if network:
            networks[name] = network
    if request.dynamic_degree == "vbench" and "raft" in networks:
        from ..features.vbench import VBench  # torchvision is slow to import, and only needed here

        networks["dynamic_degree"] = VBench(networks["raft"].path, device)
    return networks | load_shipped(networks_of_metrics(request, media_folders), device)


def _domains(request: Request, media_folders: Sequence[SampleFolder]) -> set[str]:
    return {model.domain for model in request.models} | {media.domain for media in media_folders}


def networks_of_metrics(request: Request, media_folders: Sequence[SampleFolder]) -> set[str | None]:
    """Return the names of the networks that a request's metrics can use. None stands for metrics without one."""
    scorer = _scorer_without_networks(request)
    metrics: set[str] = set()
    for domain in _domains(request, media_folders):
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
    if request.dis:
        names.discard("raft")
    return names - networks_left_out(request.without)


def _load_network(name: str, request: Request, fetched: Path | UserError | None, device: str) -> Any:
    """Return a network, or a NetworkError if it cannot be had. `fetched` is the outcome of its download, if it had one.

    A wrong file that the user has named is bad input, so it raises UserError even for an optional network.
    """
    is_users_file = name in request.weights
    if isinstance(fetched, UserError):
        if is_users_file:
            raise fetched
        if name == "raft" and request.insists_on_raft:
            option = "--flow raft" if request.flow else "--dynamic-degree vbench"
            raise UserError(f"{option}: {fetched}") from fetched
        warn_of_failure(name, str(fetched))
        return NetworkError(str(fetched))
    fatal_errors = [UserError] if is_users_file else []
    try:
        # `guarded` turns an optional network's errors into a NetworkError, except for the `fatal_errors`.
        with guarded(name, *fatal_errors):
            network = load(name, {name: fetched} if fetched else request.weights, device)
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
    dis = dis_version(request.dis or domain_of(domain).flow)
    return replace(scorer, networks={"dis": dis, **usable}, flow_chooser=request.flow_chooser if request.dis else "")


def _scorer_without_networks(request: Request) -> Scorer:
    user_metrics = {metric.name: metric for metric in request.metrics}
    return Scorer(
        request.suite, {}, request.command, device=request.device, user_metrics=user_metrics, without=request.without
    )


def same_seed_rule(request: Request) -> Rule | None:
    """Return the rule by which --same-seed compares each sample with the base's sample from the same seed. It includes
    LPIPS if the options ask for that network. Returns None without that option."""
    if not request.same_seed:
        return None
    bases = [base for base in (request.base, request.stored_base) if base]
    models_and_bases = {*request.names, *bases}
    if len(models_and_bases) < 2:
        warn(no_effect(["--same-seed"], "there is no base", "name a second --model or --media"))
    return with_metrics(Rule(), request.weights, request.device, request.fetch, request.without)


# --- Room on the GPU


def has_room(device: str) -> bool:
    """Return whether a device is a GPU that is large enough for all networks: it has GPU_BYTES of memory in total.

    A dry run may name a GPU that this machine lacks, which counts as large.
    """
    if not device.startswith("cuda"):
        return False
    import torch

    return not torch.cuda.is_available() or torch.cuda.get_device_properties(device).total_memory >= GPU_BYTES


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
