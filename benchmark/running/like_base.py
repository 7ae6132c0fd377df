"""Makes sure that a run measures in the same way as the result that it will be compared with, its base.

Values can be compared only if they come from the same estimator and the same weights. For example, a base that was
measured on a laptop has its optical flow from OpenCV's DIS. A student must then be measured by DIS too, even on a GPU.

So a run follows its "stored base", which is a result of an earlier run. Without a stored base, the run follows the
gates, each of which names a metric and says how much of it may be lost. networks.py decides what these leave open.

The entry points do not depend on each other. All but the last run before the first sample:

    with_chosen_flow      chooses the `flow`, which is the name of an estimator: RAFT, or a version of DIS
    with_weights_of_base  chooses the variant of a network that has measured the base
    check_weights         refuses networks that are lacking, or whose weights differ from the base's
    check_without         refuses a --without that leaves out the metric of a required gate
    keeping_cached_flow   leaves out a metric that the base lacks, if that saves computing the flow again
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, warn
from pdmd.io.console.terminal import log

from ..features.estimators import RAFT
from ..features.optional import NetworkError, failures_in
from ..features.weights import can_run, option_without, with_size
from ..features.weights_sources import SOURCES
from ..features.without import option_against, waived_networks
from ..judging.align.estimators import (
    alternative_in,
    flow_of,
    networks_behind,
    networks_to_match,
    weights_of,
)
from ..judging.gate_files import Gate, Gates
from ..metrics.table import (
    SUBJECT_MOTION,
    for_each_estimator,
    name_by_dis,
    parse_name,
    spec,
)
from ..results.saved import SavedResult
from ..samples.sample_folder import SampleFolder
from ..scoring.cache import read as read_score
from ..scoring.scorer import GPU_BYTES, Scorer
from .networks import all_gates, networks_of_metrics, networks_of_required_gates
from .request import Request

# --- The estimator of optical flow


def with_chosen_flow(request: Request, folders: Sequence[SampleFolder], gates: Gates | None) -> Request:
    """Return the request with the version of DIS that its stored base or its `gates` call for.

    If they call for RAFT, the request stays as it is, and `check_weights` later insists on RAFT. Raises
    UserError if the options, the base and the gates call for different estimators.
    """
    base = request.read_stored_base()
    # `asked_flow` is what the options ask for, and `base_flow` is what has measured the base. Either may be None.
    asked_flow = RAFT if request.insists_on_raft else request.flow
    base_flow = flow_of(base) if base else None
    if base and asked_flow and base_flow and asked_flow != base_flow:
        _refuse_or_warn_of_conflict(request, base, asked_flow, base_flow)

    # If the options or the base have decided, the gates must agree. Otherwise the gates may decide.
    flow = asked_flow or base_flow
    flow_gates = [gate for gate in gates.gates if _needs_flow(request, gate.metric)] if gates else []
    usual_dis = _usual_dis(request, folders)
    if flow:
        origin = f", as in {base.path}" if base and not asked_flow else ""
        _check_gate_names(flow_gates, flow, origin)
    elif _gates_call_for_dis(flow_gates):
        flow = usual_dis
    if flow in (None, RAFT, asked_flow):  # no DIS is called for, or the request names it already
        return request

    # The choice is logged if it may surprise: it is another DIS than the usual one, or RAFT would have been used.
    would_use_raft = request.fetch or request.device != "cpu" or "raft" in request.weights
    if request.shard.rank == 0 and (flow != usual_dis or would_use_raft):
        reason = f"as in {base.path}" if base and base_flow else "which the gates name"
        log(f"flow is measured by {flow}, {reason}")
    return replace(request, flow=flow, flow_chooser="base" if base_flow else "gates")


def _refuse_or_warn_of_conflict(request: Request, base: SavedResult, asked_flow: str, base_flow: str) -> None:
    """Report that the options ask for another estimator of flow than the base has, usually by raising UserError.

    It is only a warning if both are versions of DIS and this run does not compare with the base yet. A later
    `pdmd compare` can then still measure the clips again with the base's version.
    """
    option = f"--flow {asked_flow}" if request.flow else "--dynamic-degree vbench"
    problem = f"{base.path} was measured by {base_flow}; leave out {option}, or measure that result again with it"
    # Two kinds of runs compare at once: one with --until-decided, and one within a comparison, which writes no reports.
    compares_in_this_run = request.until_decided or not request.reports
    if RAFT in (asked_flow, base_flow) or compares_in_this_run:
        raise UserError(f"not comparable: {problem}")
    warn(problem)


def _needs_flow(request: Request, metric: str) -> bool:
    """Return whether a built-in metric needs the flow. It does not if a user's metric without flow has replaced it."""
    replacements = [user.spec for user in request.metrics if user.name == parse_name(metric).quantity]
    return all(metric_spec.of_flow for metric_spec in (spec(metric), *replacements))


def _usual_dis(request: Request, folders: Sequence[SampleFolder]) -> str:
    """Return the version of DIS that suits the clips of the first model, or else those of the first folder."""
    domains = [model.domain for model in request.models] + [folder.domain for folder in folders]
    return domain_of(domains[0] if domains else "open").flow


def _check_gate_names(flow_gates: Sequence[Gate], flow: str, origin: str) -> None:
    """Raise UserError if a required gate names the metric of another estimator than `flow`.

    For example, the metric is `optical_flow` with RAFT, and `optical_flow_dis` with DIS. `origin` adds to the message
    where the choice of `flow` comes from.
    """
    for gate in flow_gates:
        fitting = gate.quantity if flow == RAFT else name_by_dis(gate.quantity)
        if not gate.optional and gate.metric != fitting:
            raise UserError(f"there is a gate for {gate.metric!r}, but flow is by {flow}{origin}; call it {fitting!r}")


def _gates_call_for_dis(flow_gates: Sequence[Gate]) -> bool:
    """Return whether all required gates name metrics of DIS. If no gate is required, the optional gates decide."""
    if not flow_gates:
        return False
    required = [gate for gate in flow_gates if not gate.optional]
    return all(gate.is_by_dis for gate in required or flow_gates)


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


def keeping_cached_flow(request: Request, folder: SampleFolder, scorer: Scorer) -> Scorer:
    """Return the scorer, usually unchanged. It loses the metric `subject_motion` if the stored base lacks that metric,
    and some of the folder's clips are cached only without it.

    Version 0.15.0 and earlier cached clips in that way. Their flow, which can take hours, should not be computed again
    for a comparison that cannot use the metric.
    """
    base = request.read_stored_base()
    if base is None or any(map(base.result.metric, for_each_estimator(SUBJECT_MOTION))):
        return scorer
    names = tuple(name for name in scorer.suite.metrics if name != SUBJECT_MOTION)
    without_subject = replace(scorer, suite=replace(scorer.suite, metrics=names))
    caches = []  # the cache of scores with the metric, and the cache without it
    for candidate in scorer, without_subject:
        built_in = [metric for metric in candidate.metrics_for(folder) if not metric.user]
        caches.append(candidate.cache_for(folder, built_in))
    cache, earlier_cache = caches
    if cache.basis == earlier_cache.basis:  # the folder does not get the metric anyway
        return scorer
    for samples in scorer.groups(folder):
        if read_score(earlier_cache.place(folder, samples)) and not read_score(cache.place(folder, samples)):
            return without_subject
    return scorer
