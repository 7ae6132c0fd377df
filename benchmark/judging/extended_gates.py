"""Completes a gates file that says `extends = "default"` with the default gates of a suite.

Such a file changes only what it names. It need not name a suite, so it has no gates until `extended` is told the suite.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from pdmd.errors import UserError

from ..metrics.table import for_each_estimator
from .gate_files import Gate, Gates, check_suite, default_gates


def extended(gates: Gates, suite: str, measured: Collection[str]) -> Gates:
    """Return the suite's default gates with the changes of a file that extends them. Other gates stay as they are.

    `measured` names the metrics that the base has, or is going to have. Raises UserError if the file does not fit the
    suite, or adds a gate without a margin.
    """
    check_suite(gates, suite)
    if not gates.extends_default:
        return gates
    default = default_gates(suite)
    by_metric = {gate.metric: gate for gate in default.gates}
    for name in gates.tables:
        names = for_each_estimator(name)
        for metric in names:
            gate = _changed(by_metric.get(metric), metric, _keys_for(metric, gates), gates.source)
            # Only one estimator of the flow runs, so its two gates cannot both be required. If the base has neither
            # metric, the gate that the file names stays required.
            if len(names) > 1 and (metric not in gates.tables or any(other in measured for other in names)):
                gate = replace(gate, optional=True)
            by_metric[metric] = gate
    allow = default.allow if gates.allow is None else gates.allow
    forbid = [name for name in default.forbid if name not in (allow or ())] + list(gates.forbid)
    enabled = tuple(gate for gate in by_metric.values() if not gates.is_off(gate.metric))
    return replace(gates, gates=enabled, allow=allow, forbid=tuple(dict.fromkeys(forbid)))


def _keys_for(metric: str, gates: Gates) -> dict[str, Any]:
    """Return the keys that a file sets for a gate. A key holds for both estimators, unless each has its own."""
    keys: dict[str, Any] = {}
    for name in *for_each_estimator(metric), metric:
        keys |= gates.tables.get(name, {})
    if "margin" in keys:
        keys["margin"] = float(keys["margin"])  # TOML may have a whole number
    return keys


def _changed(default: Gate | None, metric: str, table: Mapping[str, Any], where: str) -> Gate:
    """Return a `default` gate with the keys of a file's table, or a new gate if the metric has no default gate."""
    if default is None:
        if "margin" not in table:
            raise UserError(f"gates {where}, gate.{metric}: margin is missing, and the suite has no default for it")
        return Gate(metric, **table)
    gate = replace(default, **table)
    if gate.small_frames_margin and "small_frames_margin" not in table:  # a tightened margin holds for small frames too
        gate = replace(gate, small_frames_margin=min(gate.small_frames_margin, gate.margin))
    return gate
