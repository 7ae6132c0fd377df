"""Makes sure that a run measures in the same way as the result that it will be compared with, its base.

Values can be compared only if they come from the same estimator and the same weights. For example, a base that was
measured on a laptop has its optical flow from OpenCV's DIS. A student must then be measured by DIS too, even on a GPU.

So a run follows its "stored base", which is a result of an earlier run. networks.py decides what the base leaves
open. Each of the "gates" names a metric, and says how much of it may be lost.

The entry points do not depend on each other. All run before the first sample:

    with_chosen_flow      chooses the `flow`, which is the name of an estimator: RAFT, or a version of DIS
    with_weights_of_base  chooses the variant of a network that has measured the base
    check_weights         refuses networks that are lacking, or whose weights differ from the base's
    check_without         refuses a --without that leaves out the metric of a required gate
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError
from pdmd.io.console.terminal import log

from ..features.estimators import RAFT
from ..features.known_weights import alternative_in, weights_of
from ..features.optional import NetworkError, failures_in
from ..features.weights import can_run, option_without, with_size
from ..features.weights_sources import SOURCES
from ..features.without import option_against, waived_networks
from ..judging.align.estimators import (
    flow_of,
    networks_behind,
    networks_to_match,
)
from ..judging.gate_files import Gates
from ..metrics.table import (
    parse_name,
    spec,
)
from ..results.saved import SavedResult
from ..samples.sample_folder import SampleFolder
from ..scoring.scorer import GPU_BYTES
from .networks import all_gates, networks_of_metrics, networks_of_required_gates
from .request import Request

# --- The estimator of optical flow


def with_chosen_flow(request: Request, folders: Sequence[SampleFolder]) -> Request:
    """Return the request with the version of DIS that has measured its stored base.

    After a base by RAFT, the request stays as it is, and `check_weights` later insists on RAFT. Raises UserError if the
    options ask for another estimator than the base has.
    """
    base = request.read_stored_base()
    flow = flow_of(base) if base else None
    if base is None or flow is None:
        return request
    asked_flow = RAFT if request.insists_on_raft else request.flow
    if asked_flow not in (None, flow):
        option = f"--flow {asked_flow}" if request.flow else "--dynamic-degree vbench"
        advice = f"leave out {option}, or measure that result again with it"
        raise UserError(f"not comparable: {base.path} was measured by {flow}; {advice}")
    if flow in (RAFT, asked_flow):
        return request

    # The choice is logged if it may surprise: it is another DIS than the usual one, or RAFT would have been used.
    would_use_raft = request.fetch or request.device != "cpu" or "raft" in request.weights
    if request.shard.rank == 0 and (flow != _usual_dis(request, folders) or would_use_raft):
        log(f"flow is measured by {flow}, as in {base.path}")
    return replace(request, flow=flow, flow_chooser="base")


def _usual_dis(request: Request, folders: Sequence[SampleFolder]) -> str:
    """Return the version of DIS that suits the clips of the first model, or else those of the first folder."""
    domains = [model.domain for model in request.models] + [folder.domain for folder in folders]
    return domain_of(domains[0] if domains else "open").flow


# --- The weights of the metrics' networks


def with_weights_of_base(request: Request) -> Request:
    """Return the request with each alternative network that has measured its stored base, such as VGG-16 for LPIPS."""
    base = request.read_stored_base()
    alternatives = {}
    for name, record in networks_behind(base).items() if base else ():
        alternative = alternative_in(record)
        if alternative and name not in request.weights:
            alternatives[name] = Path(alternative.repositories[0])
    return replace(request, weights={**request.weights, **alternatives}) if alternatives else request


def check_weights(
    request: Request, folders: Sequence[SampleFolder], networks: Mapping[str, Any], gates: Gates | None
) -> None:
    """Check the loaded `networks` of the metrics against the stored base and the gates.

    Raises UserError if a network that they call for is lacking, or has other weights than it had for the base.
    """
    failures = failures_in(networks)
    loaded = {name: network for name, network in networks.items() if name not in failures}
    wanted = networks_of_metrics(request, folders)
    lacking = [name for name in SOURCES if name in wanted and name not in loaded]
    if base := request.read_stored_base():
        to_match = networks_to_match(base, gates) - waived_networks(request.without)
        for name in lacking:
            if name in to_match:
                problem = f"{base.path} was measured with {with_size(name)}, but {_why_lacking(name, failures)}"
                waiver = "measure both with" if name == "raft" else "waive it with"
                raise UserError(f"{problem}, or {waiver} {option_without(name)}")
        _check_same_weights(base, loaded)

    user_specs = {user.name: user.spec for user in request.metrics}
    needed = [metric for metric in request.needed if not parse_name(metric).is_by_dis]
    required = {user_specs.get(metric, spec(metric)).network for metric in needed}
    required |= networks_of_required_gates(request, gates)
    for name in lacking:
        if name in required:
            raise UserError(f"a gate needs {SOURCES[name].name}, but {_why_lacking(name, failures)}")


def _why_lacking(name: str, failures: Mapping[str, NetworkError]) -> str:
    """Return why a run lacks a network that it needs, and how to get it."""
    if name in failures:
        return f"this run lacks it: {failures[name]}"
    if not can_run():
        return "torch is not installed; install pdmd with torch"
    if name == "qwen_vl":
        return f"it needs a GPU of {GPU_BYTES / 1e9:.0f} GB; on another device, give --weights {name}=FOLDER"
    return "this command measures the flow with DIS; add --flow raft"


def _check_same_weights(base: SavedResult, networks: Mapping[str, Any]) -> None:
    """Raise UserError if one of the paper's networks has other weights than it had for the base."""
    for name, record in networks_behind(base).items():
        if name not in networks or not SOURCES[name].required:
            continue
        if weights_of(networks[name].provenance()) != weights_of(record):
            file = Path(str(record.get("weights") or record.get("trunk_weights"))).name
            problem = f"{base.path} was measured with other {SOURCES[name].name} weights than {networks[name].path}"
            advice = f"name its {file} (sha256 {str(record['sha256'])[:8]}) with --weights {name}=PATH"
            raise UserError(f"not comparable: {problem}; {advice}")


# --- Metrics that are left out


def check_without(request: Request, gates: Gates | None) -> None:
    """Raise UserError if --without leaves out a metric whose gate has to be judged."""
    if not request.without:
        return
    required = list(request.needed)
    if gates:
        required += [gate.metric for gate in all_gates(request, gates).gates if not gate.optional]
    for metric in required:
        if option := option_against(metric, request.without):
            raise UserError(f"there is a gate for {metric!r}; leave out {option}, or make that gate optional")
