"""Makes sure that a run measures in the same way as the result that it will be compared with, its base.

Values can be compared only if they come from the same estimator and the same weights. For example, a base that was
measured on a laptop has its optical flow from OpenCV's DIS. A student must then be measured by DIS too, even on a
machine that has RAFT's weights.

So a run follows its "stored base", which is a result of an earlier run. Without a stored base, the run follows the
gates, each of which names a metric and says how much of it may be lost. If the gates leave the choice open too, the run
uses whatever weights the machine has.

There are four entry points, which do not depend on each other. The first three run before the first sample:

    with_chosen_flow     chooses the `flow`, which is the name of an estimator: RAFT, or a version of DIS
    check_weights        refuses networks that are lacking, or whose weights differ from the base's
    check_without        refuses a --without that leaves out a gated metric, so that it never turns a failure green
    keeping_cached_flow  leaves out a metric that the base lacks, if that saves computing the flow again
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, warn
from pdmd.io.console.terminal import log, show

from ..features.weights import alternative_option, fetch_command, find, missing_reason, with_size
from ..features.weights_sources import SOURCES
from ..features.without import option_against
from ..judging.align.availability import can_compare
from ..judging.align.estimators import RAFT, alternative_in, flow_of, networks_behind, networks_to_match, weights_of
from ..judging.gate_files import Gate, Gates, extended
from ..metrics.table import (
    CONTENT,
    METRICS,
    SUBJECT_MOTION,
    for_each_estimator,
    name_by_dis,
    parse_name,
    spec,
    title,
)
from ..render.result_report.paper import STAND_INS
from ..results.saved import SavedResult, read_saved
from ..samples.sample_folder import SampleFolder
from ..scoring.cache import read as read_score
from ..scoring.scorer import Scorer
from .networks import networks_of_metrics
from .request import Request, suite_in

# --- The estimator of optical flow


def with_chosen_flow(request: Request, folders: Sequence[SampleFolder], gates: Gates | None) -> Request:
    """Return the request with the version of DIS that its stored base or its `gates` call for.

    If they call for RAFT, the request stays as it is, and `check_weights` later insists on RAFT's weights. Raises
    UserError if the options, the base and the gates call for different estimators.
    """
    base = stored_base_of(request)
    # `asked_flow` is what the options ask for, and `base_flow` is what has measured the base. Either may be None.
    asked_flow = RAFT if request.dynamic_degree == "vbench" else request.flow  # VBench's dynamic degree needs RAFT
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

    # A run that generates samples logs the choice, unless it is quiet. Any run logs a choice that may surprise: another
    # DIS than the usual one, or any DIS although RAFT's weights would be fetched or are on the disk (`find`).
    logs_generation = request.models and not request.quiet
    is_unusual = flow != usual_dis
    is_worth_saying = logs_generation or is_unusual or request.fetch or find("raft", request.weights)
    if request.shard.rank == 0 and is_worth_saying:
        reason = f"as in {base.path}" if base and base_flow else "which the gates name"
        log(f"flow is measured by {flow}, {reason}")
    return replace(request, flow=flow, flow_chooser="base" if base_flow else "gates")


def stored_base_of(request: Request) -> SavedResult | None:
    """Return the base's earlier result; None if there is no base, or if this run measures the base itself."""
    file = request.base_file
    if file is None:
        return None
    measures_base_itself = request.base in request.names
    if measures_base_itself:
        return None
    if request.base and suite_in(file.parent) is None:  # the base's folder in `out` holds no readable result
        return None
    return read_saved(file)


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


def check_weights(
    request: Request, folders: Sequence[SampleFolder], networks: Mapping[str, Any], gates: Gates | None
) -> None:
    """Check the loaded `networks` of the metrics against the stored base and the gates.

    Raises UserError if a network that they call for is lacking, or has other weights than it had for the base. Also
    prints which of the metrics from the Phased DMD paper a model will lack.
    """
    wanted = networks_of_metrics(request, folders)
    lacking = [name for name in SOURCES if name in wanted and name not in networks]
    if base := stored_base_of(request):
        _check_against_base(base, networks, lacking, gates)

    user_specs = {user.name: user.spec for user in request.metrics}
    for metric in request.needed:  # the metrics with gates that are not optional
        name = user_specs.get(metric, spec(metric)).network
        if name in lacking and _is_of_paper(name) and not parse_name(metric).is_by_dis:
            raise UserError(f"there is a gate for {metric!r}, but {missing_reason(name)}; {_how_to_get([name])}")

    paper_networks = [name for name in lacking if _is_of_paper(name)]
    has_real_model = any(not domain_of(model.domain).is_world for model in request.models)  # not a built-in toy
    if paper_networks and has_real_model and not request.quiet:
        # The keys of STAND_INS are the paper's metrics.
        metrics = " and ".join(title(metric) for metric in STAND_INS if spec(metric).network in paper_networks)
        downloads = " and ".join(map(with_size, paper_networks))
        show(f"the paper's {metrics} will not run; add --fetch to download {downloads}")


def _check_against_base(
    base: SavedResult, networks: Mapping[str, Any], lacking: Sequence[str], gates: Gates | None
) -> None:
    """Compare this run's networks with those that have measured the base. `lacking` names the networks that this run
    wants but has not loaded.

    Raises UserError if a network of the paper's metrics has other weights, or if the comparison needs it and it is
    lacking. If any other network is needed and lacking, there is only a warning that its gate will fail.
    """
    to_match = networks_to_match(base, gates)  # the base's networks that the comparison needs for the student too
    _check_alternatives(base, networks, to_match.intersection(lacking))
    paper_networks = [name for name in lacking if name in to_match and _is_of_paper(name)]
    if paper_networks:
        titles = " and ".join(map(with_size, paper_networks))
        raise UserError(
            f"{base.path} was measured with {titles}, which this machine lacks; {_how_to_get(paper_networks)}"
        )
    for name, record in networks_behind(base).items():
        source = SOURCES[name]
        if name in lacking and name in to_match:
            warn(f"a gate will fail, since {base.path} was measured with {source.what}, and this run is not")
        elif _is_of_paper(name) and _has_other_weights(networks, name, record):
            file = Path(str(record.get("weights") or record.get("trunk_weights"))).name
            raise UserError(
                f"not comparable: {base.path} was measured with other {source.name} weights than {networks[name].path}"
                f"; name its {file} (sha256 {str(record['sha256'])[:8]}) with --weights {name}=PATH"
            )


def _is_of_paper(network: str) -> bool:
    """Return whether a network measures one of the Phased DMD paper's metrics. The other networks are optional."""
    return SOURCES[network].required


def _has_other_weights(networks: Mapping[str, Any], name: str, record: Mapping[str, Any]) -> bool:
    """Return whether this network is loaded, and has other weights than the base's `record` of it."""
    return name in networks and weights_of(networks[name].provenance()) != weights_of(record)


def _check_alternatives(base: SavedResult, networks: Mapping[str, Any], lacking: Collection[str]) -> None:
    """Raise UserError if the base was measured with an alternative network, and this run would not be.

    An alternative is a network that the user may choose in place of a metric's default, such as VGG-16. `lacking` are
    the networks that this run needs and has not loaded.
    """
    for name, record in networks_behind(base).items():
        alternative = alternative_in(record)
        if alternative is None:
            continue
        has_other_weights = _has_other_weights(networks, name, record)
        if name in lacking or has_other_weights:
            options = f"{alternative_option(name, alternative)} --fetch"
            raise UserError(f"not comparable: {base.path} was measured with {alternative.with_size}; use {options}")


def _how_to_get(names: Sequence[str]) -> str:
    own_files = " ".join(f"--weights {name}=PATH" for name in names)
    return f"add --fetch or {own_files}, or run: {' && '.join(map(fetch_command, names))}"


# --- Metrics that are left out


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
    """Return a file's gates, together with the suite's default gates if the file extends these."""
    return extended(gates, request.suite.name, request.suite.metrics, [metric.name for metric in request.metrics])


def _further_metrics(without: Sequence[str]) -> list[str]:
    """Return the other metrics that --without leaves out, because they share a network with a metric that it names."""
    names = []
    for name, row in METRICS.items():
        is_only_for_sets = row.network == "dinov2" and name not in CONTENT
        if name not in without and not is_only_for_sets and option_against(name, without):
            names.append(name)
    return names


def keeping_cached_flow(request: Request, folder: SampleFolder, scorer: Scorer) -> Scorer:
    """Return the scorer, usually unchanged. It loses the metric `subject_motion` if the stored base lacks that metric,
    and some of the folder's clips are cached only without it.

    Version 0.15.0 and earlier cached clips in that way. Their flow, which can take hours, should not be computed again
    for a comparison that cannot use the metric.
    """
    base = stored_base_of(request)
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
