"""The keys of a gates file, and the errors for a file that is not valid. gate_files.py turns a valid file into gates.

Everything here is checked before any sample is measured, so it cannot depend on the results.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Annotated, Any, Literal

from pdmd.errors import UserError, check_known
from pdmd.io.strict import Positive, Range, read

from .. import stats
from ..artefacts.faults import MISSING, names_of_counts
from ..metrics.quality.to_base import PAIR_METRICS
from ..metrics.reserved_names import RESERVED_NAMES
from ..metrics.table import UNKNOWN_METRIC, parse_name, spec
from ..upgrade.gates import upgraded

TO_TURN_OFF = "to turn the gate off, write enabled = false"


def checked_file(content: Mapping[str, Any], where: str) -> GatesFile:
    """Return the parsed TOML of a gates file as a record. Raises UserError, which names the file `where`, if it is not
    valid."""
    _check_places(content, where)
    file = read(GatesFile, upgraded(content), f"gates {where}")
    has_a_gate = any(table.enabled for table in file.gate.values()) or file.min_speedup or file.pair_limits
    if not content or (file.extends == "none" and not has_a_gate):
        advice = "write [gate.METRIC] and a margin, or for two files and --same-seed a limit such as min_psnr = 25"
        raise UserError(f"gates {where}: there is no gate; {advice}")
    for metric, table in file.gate.items():
        if table.enabled:
            _check_gate(metric, table, where, needs_margin=file.extends == "none")
    count_names = names_of_counts()
    for name in file.allow or ():
        check_known(f"gates {where}: allow names no artefact {name!r}", name, count_names)
    for name in file.forbid:
        can_be_forbidden = [count for count in count_names if count != MISSING]
        check_known(f"gates {where}: forbid names no artefact {name!r}", name, can_be_forbidden)
    return file


@dataclass(frozen=True)
class GateTable:
    """The schema of a table [gate.METRIC]. An enabled gate needs a `margin`, unless a default gate has one."""

    enabled: bool = True
    margin: float | None = None
    require: Literal["not-worse", "non-inferior"] = "not-worse"
    optional: bool = False
    small_frames_margin: Annotated[float, Range(0, 1, without=(0, 1))] | None = None
    relative_margin: Annotated[float, Range(0, 1, without=(0, 1))] | None = None


@dataclass(frozen=True)
class GatesFile:
    """The schema of a gates file. The last three keys are the limits for --same-seed."""

    extends: Literal["default", "none"] = "default"
    gate: Mapping[str, GateTable] = field(default_factory=dict)
    level: Annotated[float, Range(0.5, 1, without=(0.5, 1))] = stats.LEVEL
    suite: str | None = None
    allow: tuple[str, ...] | None = None
    forbid: tuple[str, ...] = ()
    min_speedup: Positive | None = None
    min_psnr: Positive | None = None
    min_ssim: Annotated[float, Range(0, 1)] | None = None
    max_lpips_to_base: Positive | None = None

    @property
    def pair_limits(self) -> dict[str, float]:
        """The limits for --same-seed, such as `min_psnr`, by the name of their metric."""
        limits = {name: getattr(self, metric.gate) for name, metric in PAIR_METRICS.items()}
        return {name: limit for name, limit in limits.items() if limit is not None}


def _check_places(content: Mapping[str, Any], where: str) -> None:
    """Raise UserError for a key that is in the wrong place. TOML puts a key into the nearest table above it:

        margin = 0.1       # a key of a gate, but above every gate
        [gate]
        lpips = false      # meant to turn the gate off, but not a table
        [gate.sharpness]
        level = 0.9        # a key of the whole file, but below a gate

    The schema would only call such a key unknown or mistyped, whereas these errors say where it belongs.
    """
    for key in fields(GateTable):
        if key.name in content:
            raise UserError(f"gates {where}: {key.name} is a key of a gate; move it below a line [gate.METRIC]")
    tables = content.get("gate")
    if not isinstance(tables, Mapping):
        return
    for name, table in tables.items():
        if table is False:
            raise UserError(f"gates {where}: gate.{name} is not a table; {TO_TURN_OFF} below [gate.{name}]")
        if isinstance(table, Mapping):
            place, keys = f"[gate.{name}]", list(table)
        else:  # `name` is itself a key, directly below [gate]
            place, keys = "[gate]", [name]
        for key in fields(GatesFile):
            if key.name in keys:
                raise UserError(
                    f"gates {where}: {key.name} stands below {place}, but is a key of the whole file; move it above "
                    "the first gate"
                )


def _check_gate(metric: str, table: GateTable, where: str, needs_margin: bool) -> None:
    """Raise UserError for a gate on a metric that no gate can judge, and for a missing or bad margin."""
    if not spec(metric).by_prompt:
        raise UserError(f"gates {where}: {metric} is not a mean over prompts, and a gate can only judge such means")
    if table.margin is None and needs_margin:
        raise UserError(f"gates {where}, gate.{metric}: margin is missing")
    # A user's metric may take the name of a built-in one, unless that name is reserved. It may then have another range,
    # so only a margin of 0 or less is sure to be wrong this early.
    is_built_in = spec(metric) is not UNKNOWN_METRIC and parse_name(metric).quantity in RESERVED_NAMES
    if table.margin is not None and (is_built_in or table.margin <= 0):
        check_margin(where, metric, table.margin, spec(metric).max_margin)


def check_margin(where: str, metric: str, margin: float, max_margin: float) -> None:
    """Raise UserError unless a gate's margin lies strictly between 0 and `max_margin`."""
    allowed = Range(0, max_margin, without=(0, max_margin))
    if margin not in allowed:
        # A margin of exactly `max_margin` is meant to allow any loss. A larger one is more likely to be in per cent.
        advice = f"; {TO_TURN_OFF}" if margin == max_margin else ""
        raise UserError(f"gates {where}, gate.{metric}: margin = {margin:g} is out of range: {allowed}{advice}")
