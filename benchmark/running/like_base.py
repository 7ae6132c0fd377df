"""What is compared chooses the estimators: a stored base, or else the gates. Only if neither does, it matters which
weights a machine has. This is the one rule for `pdmd bench`, `pdmd compare` and Python. It downloads nothing."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, warn
from pdmd.io.terminal import log, show

from ..features.weights import SOURCES, absence, alternative_option, fetch_command, find, with_size
from ..judging.align.estimators import RAFT, alternative_in, flow_of, networks_behind, networks_to_match, weights_of
from ..judging.gate_files import Gates
from ..metrics.table import DIS, spec, title
from ..render.result_report.paper import STAND_INS
from ..results.saved import SavedResult, read_saved
from ..samples.sample_folder import SampleFolder
from .networks import networks_of_metrics
from .request import Request, suite_in


def with_chosen_flow(request: Request, folders: Sequence[SampleFolder], gates: Gates | None) -> Request:
    """The request with the version of DIS that its stored base or its `gates` call for; `check_weights` insists on
    RAFT. Raises UserError if the options, the base and the gates call for different estimators."""
    base, asked = _stored_base(request), RAFT if request.dynamic_degree == "vbench" else request.flow
    of_base = flow_of(base) if base else None
    if base and asked and of_base not in (None, asked):
        option = f"--flow {asked}" if request.flow else "--dynamic-degree vbench"
        problem = f"{base.path} was measured by {of_base}; leave out {option}, or measure that result again with it"
        if RAFT in (asked, of_base) or request.until_decided or not request.reports:
            raise UserError(f"not comparable: {problem}")
        warn(problem)  # pdmd compare can still measure the clips by the base's version

    flow = asked or of_base
    of_flow = [gate for gate in gates.gates if spec(gate.metric).of_flow] if gates else []
    required = [gate for gate in of_flow if not gate.optional]
    for gate in required if flow else ():
        fitting = gate.metric.removesuffix(DIS) + ("" if flow == RAFT else DIS)
        if gate.metric != fitting:
            source = f", as in {base.path}" if base and not asked else ""
            raise UserError(f"there is a gate for {gate.metric!r}, but flow is by {flow}{source}; call it {fitting!r}")

    domains = [model.domain for model in request.models] + [folder.domain for folder in folders]
    usual_dis = domain_of(domains[0] if domains else "open").flow
    if not flow and of_flow and all(gate.metric.endswith(DIS) for gate in required or of_flow):
        flow = usual_dis
    if flow in (None, RAFT, asked):
        return request
    is_news = (
        (request.models and not request.quiet) or flow != usual_dis or request.fetch or find("raft", request.weights)
    )
    if request.shard.rank == 0 and is_news:
        log(f"flow is measured by {flow}, " + (f"as in {base.path}" if base and of_base else "which the gates name"))
    return replace(request, flow=flow, flow_chooser="base" if of_base else "gates")


def check_weights(
    request: Request, folders: Sequence[SampleFolder], networks: Mapping[str, Any], gates: Gates | None
) -> None:
    """Raises UserError unless the loaded `networks` include those that the stored base and the gates call for, with
    the base's weights. Prints which of the paper's metrics a model will lack."""
    wanted = networks_of_metrics(request, folders)
    lacking = [name for name in SOURCES if name in wanted and name not in networks]
    if base := _stored_base(request):
        _check_against(base, networks, lacking, gates)
    for metric in request.needed:
        name = spec(metric).network
        if name in lacking and SOURCES[name].required and not metric.endswith(DIS):
            raise UserError(f"there is a gate for {metric!r}, but {absence(name)}; {_how_to_get([name])}")
    of_paper = [name for name in lacking if SOURCES[name].required]
    if of_paper and not request.quiet and not all(domain_of(model.domain).is_world for model in request.models):
        metrics = " and ".join(title(metric) for metric in STAND_INS if spec(metric).network in of_paper)
        show(f"the paper's {metrics} will not run; add --fetch to download {' and '.join(map(with_size, of_paper))}")


def _check_against(base: SavedResult, networks: Mapping[str, Any], lacking: Sequence[str], gates: Gates | None) -> None:
    to_match = networks_to_match(base, gates)
    _check_alternatives(base, networks, to_match.intersection(lacking))
    if required := [name for name in lacking if name in to_match and SOURCES[name].required]:
        titles = " and ".join(map(with_size, required))
        raise UserError(f"{base.path} was measured with {titles}, which this machine lacks; {_how_to_get(required)}")
    for name, record in networks_behind(base).items():
        source = SOURCES[name]
        if name in lacking and name in to_match:
            warn(f"a gate will fail, since {base.path} was measured with {source.what}, and this run is not")
        elif source.required and name in networks and weights_of(networks[name].provenance()) != weights_of(record):
            file = Path(str(record.get("weights") or record.get("trunk_weights"))).name
            raise UserError(
                f"not comparable: {base.path} was measured with other {source.name} weights than {networks[name].path}"
                f"; name its {file} (sha256 {str(record['sha256'])[:8]}) with --weights {name}=PATH"
            )


def _check_alternatives(base: SavedResult, networks: Mapping[str, Any], lacking: Collection[str]) -> None:
    """Raise UserError if the base was measured with a network's alternative, such as VGG-16, and this run would not be.
    `lacking` are the networks that this run needs and has not loaded."""
    for name, record in networks_behind(base).items():
        alternative = alternative_in(record)
        if alternative is None:
            continue
        has_other_weights = name in networks and weights_of(networks[name].provenance()) != weights_of(record)
        if name in lacking or has_other_weights:
            options = f"{alternative_option(name, alternative)} --fetch"
            raise UserError(f"not comparable: {base.path} was measured with {alternative.with_size}; use {options}")


def _how_to_get(names: Sequence[str]) -> str:
    own_files = " ".join(f"--weights {name}=PATH" for name in names)
    return f"add --fetch or {own_files}, or run: {' && '.join(map(fetch_command, names))}"


def _stored_base(request: Request) -> SavedResult | None:
    """The base, if this run does not measure it."""
    file = request.base_file
    if file is None or request.base in request.names or (request.base and suite_in(file.parent) is None):
        return None
    return read_saved(file)
